//! What a start must not overlook: a rollback whose witness comes late, an old policy, a payment that came meanwhile.

use std::path::Path;

use bitcoin::{Amount, Network};
use keyless_node::events::Events;
use keyless_node::quorum::fence;
use keyless_node::quorum::wire::Message;
use keyless_node::wallets::{WalletManager, WalletOptions};
use keyless_p2p::cosigners::memory::Fate;
use keyless_rpc::wallet::backend::Wallets;

use crate::chain::FakeChain;
use crate::fence::{holding, replace, stopped};
use crate::frames::message;
use crate::guards::{funded, strict};
use crate::node::{Cluster, Node, send, until, wait_for};
use crate::ready::copy;

/// The operator of the second member sets a policy, and the first member hears its count.
async fn decides_after_a_copy(cluster: &mut Cluster, old: &Path) {
    stopped(cluster, 1, false, |dir| copy(dir, old)).await;
    cluster.nodes[1].wallet("w").set_signing_policy(strict(Vec::new())).await.unwrap();
    let second = cluster.nodes[1].manager.core().unwrap().me();
    until("the first knows", || fence::of(&holding(cluster, 0), &second).is_some_and(|mark| mark.reached.count > 0))
        .await;
}

/// The second member was set back and has signed more than before, while the first one, which alone can tell, is away.
async fn overtaken_without_its_witness() -> Cluster {
    let (mut cluster, _) = funded().await;
    let [witness, third] = [0, 2].map(|node| cluster.nodes[node].options.identity.peer_id());
    cluster.hub.detach(&third);
    let old = tempfile::tempdir().unwrap();
    decides_after_a_copy(&mut cluster, old.path()).await;
    cluster.hub.detach(&witness);
    stopped(&mut cluster, 1, false, |dir| replace(dir, old.path())).await;
    cluster.hub.attach(&third);
    for _ in 0..3 {
        wait_for("it pays", async || send(&cluster.nodes[1].wallet("w"), Amount::ONE_BTC).await.is_ok()).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_noticed_when_its_only_witness_is_back_however_much_was_signed_since() {
    let cluster = overtaken_without_its_witness().await;
    cluster.hub.attach(&cluster.nodes[0].options.identity.peer_id());
    until("it is fenced", || holding(&cluster, 1).is_fenced()).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_noticed_though_its_witness_hears_a_later_mark_before_it_is_asked() {
    let cluster = overtaken_without_its_witness().await;
    let witness = cluster.nodes[0].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::Status(_))) if *from == witness => Fate::Drop,
        _ => Fate::Deliver,
    });
    cluster.hub.attach(&witness);
    let [first, second] = [0, 1].map(|node| cluster.nodes[node].manager.core().unwrap());
    until("the witness is there", || second.is_member_online(&first.me())).await;
    assert!(!holding(&cluster, 1).is_fenced());
    fence::announce(second, &holding(&cluster, 1));
    until("it is fenced", || holding(&cluster, 1).is_fenced()).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn off_regtest_an_old_policy_comes_into_force_again_by_its_own_operators_word_alone() {
    let mut cluster = Cluster::with_wallet_over(FakeChain::on(Network::Signet), 3, |_| {}).await;
    let old = tempfile::tempdir().unwrap();
    decides_after_a_copy(&mut cluster, old.path()).await;
    stopped(&mut cluster, 1, false, |dir| replace(dir, old.path())).await;
    until("it is fenced", || holding(&cluster, 1).is_fenced()).await;
    let asked = |node: usize| cluster.nodes[node].wallet("w").pending_approvals().unwrap();
    let is_repaired_by = async |operators: &[usize]| {
        for node in operators {
            for question in asked(*node) {
                cluster.nodes[*node].wallet("w").answer_approval(&question.id, None).await.unwrap();
            }
        }
        cluster.nodes[1].manager.repair_share("w", None).await.is_ok()
    };
    for _ in 0..3 {
        assert!(!is_repaired_by(&[0, 2]).await);
    }
    assert!(asked(1)[0].text.as_ref().unwrap().contains("its policy and suspensions are the old ones"));
    wait_for("it is repaired", async || is_repaired_by(&[1]).await).await;
    assert!(!holding(&cluster, 1).is_fenced());
    cluster.shutdown().await;
}

/// Other members tell of their payments as soon as the wallet is loaded, which is before it hears of the mempool.
#[tokio::test(flavor = "multi_thread")]
async fn what_enters_the_mempool_while_a_node_starts_is_in_its_wallet() {
    let (mut cluster, _) = funded().await;
    let Node { manager, options, dir } = cluster.nodes.remove(2);
    cluster.hub.detach(&options.identity.peer_id());
    manager.shutdown().await;
    drop(manager);
    let options = WalletOptions { load: vec!["w".to_owned()], ..options };
    let manager =
        WalletManager::new(options.clone(), cluster.chain.clone(), tokio::runtime::Handle::current()).unwrap();
    let (carrier, events) = cluster.hub.member(options.identity.peer_id());
    let feed =
        tokio::task::block_in_place(|| manager.start_over(Some((std::sync::Arc::new(carrier), events)))).unwrap();
    cluster.nodes.push(Node { manager, options, dir });
    send(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    let balance = cluster.nodes[0].balance("w").await;
    assert_ne!(cluster.nodes[2].balance("w").await, balance);
    Events::default().attach_wallets(feed);
    assert_eq!(cluster.nodes[2].balance("w").await, balance);
    cluster.shutdown().await;
}
