//! Which blocks the wallets keep a pruning node from deleting.

use std::sync::Arc;
use std::time::Duration;

use keyless_cosigner::env::{Chain, sleep};
use keyless_rpc::wallet::backend::Wallets;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Node, fund, until};
use keyless_wallet::{ChainView, WalletManager, WalletOptions};

async fn funded() -> (Arc<FakeChain>, Node) {
    let chain = Arc::new(FakeChain::pruning());
    let node = Node::embedded(&chain).await;
    assert_eq!(chain.lowest_locked(), None);
    node.create("w").await.unwrap();
    fund(&chain, &node.wallet("w")).await;
    (chain, node)
}

#[keyless_sim::test]
async fn the_lock_follows_the_stored_block_and_ends_with_the_unload() {
    let (chain, node) = funded().await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(chain.lowest_locked(), Some(0), "after a crash the wallet would need every block");
    chain.flush_chainstate();
    until("the lock is at the tip", || chain.lowest_locked() == Some(chain.tip().height)).await;
    node.manager.unload("w", None).await.unwrap();
    assert_eq!(chain.lowest_locked(), None);
    node.manager.shutdown().await;
}

#[keyless_sim::test]
async fn all_blocks_are_kept_while_the_node_stops_and_starts() {
    let (chain, node) = funded().await;
    let (_dir, options) = node.stop(None).await;
    assert_eq!(chain.lowest_locked(), Some(0));

    // Core's locks end with the process.
    chain.set_prune_lock("wallets", None);
    let options = WalletOptions { load: vec!["w".to_owned()], ..options };
    let manager = WalletManager::new(options, chain.clone(), keyless_sim::runtime::environment()).unwrap();
    assert_eq!(chain.lowest_locked(), Some(0));
    manager.start_over(None).await.unwrap();
    assert_eq!(chain.lowest_locked(), Some(chain.tip().height));
    manager.shutdown().await;
}

/// Runs on threads: the rescan blocks in a chain call.
#[keyless_sim::test(threads)]
async fn a_rescan_keeps_its_blocks_until_it_ends() {
    let (chain, node) = funded().await;
    let locked = async || {
        node.manager.prepare_pruning().await;
        chain.lowest_locked()
    };
    assert_eq!(locked().await, Some(chain.tip().height));
    chain.hold_blocks(true);
    let wallet = node.wallet("w");
    let rescan = tokio::spawn(async move { wallet.rescan(7, None).await });
    until("the rescan has begun", || chain.held() > 0).await;
    let during = (chain.lowest_locked(), locked().await);
    chain.hold_blocks(false);
    assert_eq!(during, (Some(7), Some(7)));
    rescan.await.unwrap().unwrap();
    until("the lock is at the tip", || chain.lowest_locked() == Some(chain.tip().height)).await;
    node.manager.shutdown().await;
}
