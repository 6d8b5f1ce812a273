//! A member is suspended while shares are being dealt to it.

use std::time::Duration;

use keyless_p2p::cosigners::memory::Fate;
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::Redealt;
use tokio::task::JoinHandle;
use tss_wallet::ShareStore;

use crate::chain::FakeChain;
use crate::fence::holding;
use crate::node::{Cluster, until};
use crate::switch::epochs;
use crate::turnover::{is_of_round, name};

const ECHO: u8 = 3;
const CERTIFICATE: u8 = 7;
const THIEF: usize = 2;

fn refresh(cluster: &Cluster, node: usize) -> JoinHandle<Result<Redealt, RpcError>> {
    let wallet = cluster.nodes[node].wallet("w");
    tokio::spawn(async move { wallet.refresh_shares().await })
}

/// A thief has begun a refresh and keeps its messages of a round back. The others show that they wait for it there.
async fn dragged_out(round: u8, state: &str) -> (Cluster, JoinHandle<Result<Redealt, RpcError>>) {
    let cluster = Cluster::with_wallet_over(FakeChain::new(), 3, |of| of.repair_shares = false).await;
    let thief = cluster.nodes[THIEF].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| {
        if *from == thief && is_of_round(round, from, to, bytes) { Fate::Hold } else { Fate::Deliver }
    });
    let begun = refresh(&cluster, THIEF);
    for node in &cluster.nodes[..THIEF] {
        let rows = || node.wallet("w").signing_sessions();
        until(state, || rows().iter().any(|row| row.state == state && row.waiting_for == [thief.to_string()])).await;
    }
    (cluster, begun)
}

/// As if the ceremony had been busy, or not yet listed, when those that run were ended.
fn suspend_and_end_nothing(cluster: &Cluster, node: usize) {
    let thief = cluster.nodes[THIEF].manager.core().unwrap().me();
    holding(cluster, node).suspend(thief, Some("stolen")).unwrap();
}

fn let_go(cluster: &Cluster) {
    cluster.hub.clear_rule();
    cluster.hub.release();
}

async fn has_failed(cluster: Cluster, begun: JoinHandle<Result<Redealt, RpcError>>) {
    let why = format!("its operator has suspended {}", name(&cluster, THIEF));
    let error = begun.await.unwrap().unwrap_err();
    assert!(error.message.contains(&name(&cluster, THIEF)) && error.message.contains("suspended"), "{error}");
    let log = cluster.nodes[0].wallet("w").audit_log(100, 0).await.unwrap();
    assert!(log.iter().any(|entry| entry.outcome == "failed" && entry.detail.contains(&why)), "{log:?}");
    let store = ShareStore::new(holding(&cluster, 0).db().clone(), cluster.nodes[0].manager.core().unwrap().me());
    assert!(store.promised().unwrap().is_empty(), "it has signed for an epoch");
    drop(store);
    assert_eq!(epochs(&cluster).await, [0, 0, 0]);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspension_ends_the_ceremony_that_waits_for_its_member() {
    let (cluster, begun) = dragged_out(ECHO, "dealing shares: comparing what all were told").await;
    cluster.nodes[0].wallet("w").suspend(&name(&cluster, THIEF), Some("stolen")).await.unwrap();
    has_failed(cluster, begun).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_epoch_is_signed_for_with_a_member_that_was_suspended_meanwhile() {
    let (cluster, begun) = dragged_out(ECHO, "dealing shares: comparing what all were told").await;
    suspend_and_end_nothing(&cluster, 0);
    let_go(&cluster);
    has_failed(cluster, begun).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_is_not_done_with_one_that_has_dealt_to_a_suspended_member() {
    let (cluster, begun) = dragged_out(CERTIFICATE, "dealing shares: signing the new keys").await;
    (0..THIEF).for_each(|node| suspend_and_end_nothing(&cluster, node));
    let wanted = refresh(&cluster, 0);
    // Nothing shows that it waits for the one under way.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let_go(&cluster);
    assert_eq!(begun.await.unwrap().unwrap().epoch, 1, "all had signed");
    let done = wanted.await.unwrap().unwrap();
    assert_eq!((done.epoch, done.absent), (2, vec![name(&cluster, THIEF)]));
    cluster.shutdown().await;
}
