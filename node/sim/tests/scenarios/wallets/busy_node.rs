//! Periodic work on a node whose chain events never pause.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::Hash;
use bitcoin::{Amount, Txid};
use keyless_cosigner::env::sleep;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Node, send};
use keyless_wallet::FeedEvent;

#[keyless_sim::test]
async fn a_payment_is_rebroadcast_amid_ten_mempool_events_a_second() {
    let chain = Arc::new(FakeChain::new());
    let node = Node::funded(&chain).await;
    let txid = send(&node.wallet("w"), Amount::ONE_BTC).await.unwrap();
    chain.jump_clock(Duration::from_secs(60 * 60));
    chain.mine_only(&[]);
    sleep(Duration::from_secs(3)).await;
    chain.take_submissions();

    chain.jump_clock(Duration::from_secs(2 * 24 * 60 * 60));
    for _ in 0..30 {
        node.manager.feed().notify(FeedEvent::MempoolRemoved { txid: Txid::all_zeros(), reason: "expiry".to_owned() });
        sleep(Duration::from_millis(100)).await;
    }
    let sent: Vec<_> = chain.take_submissions().iter().map(|sent| (sent.tx.compute_txid(), sent.relay)).collect();
    assert_eq!(sent, [(txid, true)]);
    node.manager.shutdown().await;
}
