//! Loading a wallet while the node connects its blocks again.

use std::sync::Arc;

use keyless_cosigner::env::Chain;
use keyless_rpc::wallet::backend::Wallets;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Node, fund, until};
use keyless_wallet::{ChainView, FeedEvent};

/// Runs on threads: the load blocks in a chain call.
#[keyless_sim::test(threads)]
async fn coins_in_blocks_that_are_reconnected_during_the_load_stay_confirmed() {
    let chain = Arc::new(FakeChain::new());
    let node = Node::embedded(&chain).await;
    node.create("w").await.unwrap();
    fund(&chain, &node.wallet("w")).await;
    let tip = chain.tip();
    node.manager.feed().notify(FeedEvent::ChainStateFlushed { best: tip.hash });
    let balance = node.balance("w").await;
    node.manager.unload("w", None).await.unwrap();
    let blocks: Vec<_> = (1..=tip.height).map(|height| chain.read_block(&chain.active_hash(height).unwrap())).collect();
    blocks.iter().for_each(|_| chain.disconnect_tip(false));

    chain.hold_blocks(true);
    let manager = Arc::clone(&node.manager);
    let load = tokio::spawn(async move { manager.load("w", None).await });
    until("the wallet has begun to rewind", || chain.held() > 0).await;
    blocks.into_iter().for_each(|block| chain.reconnect(block.unwrap()));
    chain.hold_blocks(false);
    load.await.unwrap().unwrap();
    assert_eq!(node.balance("w").await, balance);
    node.manager.shutdown().await;
}
