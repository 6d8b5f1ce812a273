//! Loading a wallet while the node connects its blocks again.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::{Amount, Block};
use keyless_cosigner::env::{Chain, sleep};
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Node, send, until};
use keyless_sim::rpc::Client;
use keyless_wallet::ChainView;
use serde_json::json;

use crate::idempotency::orders::{KEY, order};
use crate::replication::answers::stranger;
use crate::wallets::scan_gaps::warning;

/// Unloads the wallet, and empties the chain as a reindex does. Returns the blocks.
pub async fn begin_reindex(node: &Node, chain: &FakeChain) -> Vec<Block> {
    chain.flush_chainstate();
    node.wallet("w").synced().await.unwrap();
    node.manager.directory().unload("w", None).await.unwrap();
    let blocks: Vec<_> =
        (1..=chain.tip().height).map(|height| chain.read_block(&chain.active_hash(height).unwrap()).unwrap()).collect();
    chain.expire_all();
    blocks.iter().for_each(|_| chain.disconnect_tip(false));
    chain.set_downloading(true);
    blocks
}

async fn funded() -> (Arc<FakeChain>, Node) {
    let chain = Arc::new(FakeChain::new());
    let node = Node::funded(&chain).await;
    (chain, node)
}

/// Runs on threads: the load blocks in a chain call.
#[keyless_sim::test(threads)]
async fn coins_in_blocks_that_are_reconnected_during_the_load_stay_confirmed() {
    let (chain, node) = funded().await;
    let balance = node.balance("w").await;
    let mut blocks = begin_reindex(&node, &chain).await.into_iter();
    node.manager.directory().load("w", None).await.unwrap();
    // The stored restart point must have moved back with the confirmations.
    node.manager.directory().unload("w", None).await.unwrap();
    blocks.by_ref().take(2).for_each(|block| chain.reconnect(block));

    chain.hold_blocks(true);
    let manager = Arc::clone(&node.manager);
    let load = tokio::spawn(async move { manager.directory().load("w", None).await });
    until("the wallet has begun to catch up", || chain.held() > 0).await;
    blocks.for_each(|block| chain.reconnect(block));
    chain.hold_blocks(false);
    load.await.unwrap().unwrap();
    assert_eq!((node.balance("w").await, warning(&node)), (balance, None));
    node.manager.shutdown().await;
}

#[keyless_sim::test]
async fn a_reindex_warns_and_resubmits_only_what_was_never_mined() {
    let (chain, node) = funded().await;
    send(&node.wallet("w"), Amount::ONE_BTC).await.unwrap();
    chain.mine(&stranger(1));
    node.wallet("w").synced().await.unwrap();
    let pending = send(&node.wallet("w"), Amount::ONE_BTC).await.unwrap();
    let balance = node.balance("w").await;
    let mut blocks = begin_reindex(&node, &chain).await;
    let last = blocks.pop().unwrap();
    blocks.into_iter().for_each(|block| chain.reconnect(block));
    chain.take_submissions();
    let warnings = node.manager.directory().load("w", None).await.unwrap().warnings;
    assert!(warnings.concat().contains("back at height 105"), "{warnings:?}");
    chain.reconnect(last);
    until("the pending payment is back", || chain.mempool_transaction(&pending).is_some()).await;
    assert_eq!(chain.take_submissions().len(), 1);
    assert_eq!((node.balance("w").await, warning(&node)), (balance, None));
    node.manager.shutdown().await;
}

/// Pays an order from a coinbase and confirms it. The node then loses its latest `count` blocks.
async fn order_stays_paid_without_blocks(count: usize) {
    let (chain, node) = funded().await;
    let client = Client::new(&node.manager, &chain, "operator");
    let txid = client.call("sendtoaddress", order(KEY)).await.unwrap();
    chain.mine(&stranger(1));
    let height = chain.tip().height;
    let mut blocks = begin_reindex(&node, &chain).await;
    let missing = blocks.split_off(blocks.len().saturating_sub(count));
    blocks.into_iter().for_each(|block| chain.reconnect(block));
    node.manager.directory().load("w", None).await.unwrap();

    assert_eq!(client.call("sendtoaddress", order(KEY)).await.unwrap(), txid);
    let answer = client.call("getpayment", json!([KEY])).await.unwrap();
    let message = answer["message"].as_str().unwrap();
    assert_eq!((&answer["txid"], answer["needs"].as_str()), (&txid, Some("block")), "{answer}");
    assert!(message.contains(&format!("back at height {height}")) && !message.contains("cancel"), "{answer}");

    missing.into_iter().for_each(|block| chain.reconnect(block));
    assert_eq!(client.call("getpayment", json!([KEY])).await.unwrap()["state"], "confirmed");
    node.manager.shutdown().await;
}

#[keyless_sim::test]
async fn nobody_is_advised_to_cancel_an_order_whose_block_is_not_back_yet() {
    order_stays_paid_without_blocks(1).await;
}

#[keyless_sim::test]
async fn an_order_is_not_abandoned_while_its_coinbase_is_not_back_yet() {
    order_stays_paid_without_blocks(usize::MAX).await;
}

#[keyless_sim::test]
async fn the_wait_for_lost_blocks_ends_when_the_chain_stays_shorter() {
    let (chain, node) = funded().await;
    let mut blocks = begin_reindex(&node, &chain).await;
    blocks.pop();
    node.manager.directory().load("w", None).await.unwrap();
    blocks.into_iter().for_each(|block| chain.reconnect(block));
    let holds = || node.manager.loaded("w").unwrap().holds_notices();
    sleep(Duration::from_secs(120)).await;
    assert!(holds() && warning(&node).is_some(), "the node still expects blocks");

    chain.set_downloading(false);
    sleep(Duration::from_secs(25)).await;
    assert!(holds());
    sleep(Duration::from_secs(10)).await;
    assert_eq!((holds(), warning(&node)), (false, None));
    node.manager.shutdown().await;
}
