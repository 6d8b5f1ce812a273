//! Frames that are lost while everyone is connected: no ceremony may wait for ever, nor for its deadline.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use keyless_node::quorum::refusal::Refusal;
use keyless_node::quorum::wire::Message;
use keyless_p2p::cosigners::PeerId;
use keyless_p2p::cosigners::memory::Fate;
use keyless_rpc::wallet::backend::Wallets;

use crate::lifecycle::with_a_lost_disk;
use crate::node::{Cluster, until, wait_for};
use crate::switch::read;

/// Above the time after which members repeat themselves, and well below what a ceremony of three waits for a silent member. What
/// they compute comes in addition.
const MENDED: Duration = Duration::from_secs(5);

/// The first frame of a round from each member to the next one, around the circle: then each waits for a member that does not
/// wait for it.
fn lose_a_circle(cluster: &Cluster, round: u8) {
    let peers: Vec<_> = cluster.nodes.iter().map(|node| node.options.identity.peer_id()).collect();
    let mut lost = BTreeSet::new();
    cluster.hub.set_rule(move |from, to, bytes| {
        let place = |peer| peers.iter().position(|other| other == peer);
        let (Some(from_place), Some(to_place)) = (place(from), place(to)) else { return Fate::Deliver };
        if (from_place + 1) % peers.len() != to_place || lost.contains(&from_place) {
            return Fate::Deliver;
        }
        match read(from, to, bytes) {
            Some((_, Message::Protocol(bodies))) if bodies.iter().any(|body| body.0.first() == Some(&round)) => {
                lost.insert(from_place);
                Fate::Drop
            }
            _ => Fate::Deliver,
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_wait_for_each_other_in_a_circle_find_out() {
    let cluster = Cluster::new(3);
    let started = Instant::now();
    cluster.nodes[0].create("undisturbed").await.unwrap();
    // The machine may have more to do the next time.
    let most = started.elapsed() * 3 + MENDED;
    for round in [1, 4] {
        lose_a_circle(&cluster, round);
        let started = Instant::now();
        cluster.nodes[0].create(&format!("w{round}")).await.unwrap();
        assert!(started.elapsed() < most, "key generation, round {round}: {:?}", started.elapsed());
    }
    let wallet = cluster.nodes[0].wallet("w1");
    for (epoch, round) in [(1, 1), (2, 3), (3, 5)] {
        lose_a_circle(&cluster, round);
        let started = Instant::now();
        assert_eq!(wallet.refresh_shares().await.unwrap().epoch, epoch);
        assert!(started.elapsed() < most, "refresh, round {round}: {:?}", started.elapsed());
    }
    drop(wallet);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_a_refresh_in_silence_has_a_share_again_in_seconds() {
    let cluster = Cluster::with_wallet(3).await;
    let missed = cluster.nodes[2].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, _| if [from, to].contains(&&missed) { Fate::Drop } else { Fate::Deliver });
    let started = Instant::now();
    assert_eq!(cluster.nodes[0].wallet("w").refresh_shares().await.unwrap().epoch, 1);
    // A repair deals to one member more. Members look after their shares every 3 s, and compare epochs every 30 s.
    let most = started.elapsed() * 3 + Duration::from_secs(2 * 3 + 2);
    cluster.hub.clear_rule();
    let healed = Instant::now();
    let epoch = async || cluster.nodes[2].wallet("w").quorum().await.unwrap().unwrap().epoch;
    wait_for("it has a share again", async || epoch().await > 1).await;
    assert!(healed.elapsed() < most, "{:?}", healed.elapsed());
    cluster.shutdown().await;
}

/// From the proposal on nothing comes through to the member or from it, until its helper has told it that the repair failed.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_missed_why_its_repair_failed_asks_again() {
    let (cluster, node) = with_a_lost_disk().await;
    let lost = node.options.identity.peer_id();
    let (parted, told) = (AtomicBool::new(false), Arc::new(OnceLock::new()));
    let has_told = Arc::clone(&told);
    cluster.hub.set_rule(move |from, to, bytes| {
        if ![from, to].contains(&&lost) || told.get().is_some() {
            return Fate::Deliver;
        }
        match read(from, to, bytes) {
            Some((_, Message::Redeal(_))) => parted.store(true, Ordering::Relaxed),
            Some((_, Message::Refuse(Refusal::Failed(why)))) if *to == lost => drop(told.set(why)),
            _ => {}
        }
        if parted.load(Ordering::Relaxed) { Fate::Drop } else { Fate::Deliver }
    });
    let repair = {
        let manager = Arc::clone(&node.manager);
        tokio::spawn(async move { manager.repair_share("w", None).await })
    };
    until("the repair has failed", || has_told.get().is_some()).await;
    assert!(!has_told.get().unwrap().contains("not dealt again"), "each member would say so once more: {has_told:?}");
    let failed = Instant::now();
    assert_eq!(repair.await.unwrap().unwrap().epoch, 1);
    // It asks every 3 s, and another one deals.
    assert!(failed.elapsed() < Duration::from_secs(20), "{:?}", failed.elapsed());
    node.manager.shutdown().await;
    cluster.shutdown().await;
}

/// The others are not asked for a second repair, which would leave out the helper that has just gone.
#[tokio::test(flavor = "multi_thread")]
async fn a_helper_that_goes_when_the_share_has_come_has_done_its_work() {
    let (cluster, node) = with_a_lost_disk().await;
    let lost = node.options.identity.peer_id();
    let asked: Arc<Mutex<BTreeSet<PeerId>>> = Arc::default();
    let helpers = Arc::clone(&asked);
    cluster.hub.set_rule(move |from, to, bytes| {
        match read(from, to, bytes) {
            Some((_, Message::AskRepair { .. })) => {
                asked.lock().unwrap().insert(*to);
            }
            // It goes before it has said that it is done.
            Some((_, Message::Keys(Some(_)))) if asked.lock().unwrap().contains(from) => return Fate::Drop,
            _ => {}
        }
        Fate::Deliver
    });
    let repair = {
        let manager = Arc::clone(&node.manager);
        tokio::spawn(async move { manager.repair_share("w", None).await })
    };
    let core = Arc::clone(node.manager.core().unwrap());
    let has_share = || core.holding_named("w").is_some() && core.sessions().iter().all(|row| !row.kind.is_ceremony());
    until("the share has come", has_share).await;
    let helper = *helpers.lock().unwrap().first().unwrap();
    cluster.hub.cut(&helper, &lost);
    assert_eq!(repair.await.unwrap().unwrap().epoch, 1);
    assert_eq!(*helpers.lock().unwrap(), BTreeSet::from([helper]));
    node.manager.shutdown().await;
    cluster.shutdown().await;
}
