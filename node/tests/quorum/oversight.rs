//! What operators are shown: whom others have suspended, old shares that can still sign, the audit log to take away.

use bitcoin::{Amount, Network};
use keyless_node::quorum::Policy;
use keyless_node::quorum::wire::Message;
use keyless_rpc::json::Value;
use keyless_rpc::wallet::audit::{self, ExportError};
use keyless_rpc::wallet::backend::Wallets;
use tss_wallet::MemberId;
use tss_wallet::policy::Denial;

use crate::chain::FakeChain;
use crate::copies::new_machine;
use crate::frames::{Raw, spend};
use crate::guards::{funded, strict};
use crate::log::Log;
use crate::node::{Cluster, Node, send, wait_for};
use crate::one_round::{sign, with_coins};

fn name(node: &Node) -> String {
    node.options.identity.peer_id().to_string()
}

/// By whom a node shows a member suspended, and whether it has itself.
async fn suspended(node: &Node, member: &str) -> (Vec<String>, bool) {
    let quorum = node.wallet("w").quorum().await.unwrap().unwrap();
    let shown = quorum.members.into_iter().find(|shown| shown.peerid == member).unwrap();
    (shown.suspended_by, shown.suspended)
}

#[tokio::test(flavor = "multi_thread")]
async fn other_members_are_told_of_a_suspension_and_are_not_bound_by_it() {
    let (cluster, wallets) = funded().await;
    let names: Vec<String> = cluster.nodes.iter().map(name).collect();
    let only = |by: usize| vec![names[by].clone()];
    // One that is away hears of it when it is back.
    let away = cluster.nodes[2].options.identity.peer_id();
    cluster.hub.detach(&away);
    wallets[0].suspend(&names[1], Some("stolen laptop")).await.unwrap();
    assert_eq!(suspended(&cluster.nodes[0], &names[1]).await, (only(0), true));
    wait_for("told", async || suspended(&cluster.nodes[1], &names[1]).await == (only(0), false)).await;
    cluster.hub.attach(&away);
    wait_for("told late", async || suspended(&cluster.nodes[2], &names[1]).await == (only(0), false)).await;
    let listed = |known: Vec<keyless_rpc::wallet::backend::Cosigner>| -> Vec<String> {
        known.into_iter().filter(|cosigner| cosigner.suspended).map(|cosigner| cosigner.peerid).collect()
    };
    assert_eq!(listed(cluster.nodes[0].manager.cosigners().await.unwrap()), only(1));
    assert_eq!(listed(cluster.nodes[2].manager.cosigners().await.unwrap()), Vec::<String>::new());
    // The others go on with it.
    send(&wallets[1], Amount::ONE_BTC).await.unwrap();
    wallets[0].suspend(&names[1], None).await.unwrap();
    wait_for("ended", async || suspended(&cluster.nodes[2], &names[1]).await == (Vec::new(), false)).await;
    let log = wallets[0].audit_log(100, 0).await.unwrap();
    let own: Vec<&str> =
        log.iter().filter(|entry| entry.kind == "suspension").map(|entry| entry.outcome.as_str()).collect();
    assert_eq!(own, ["suspend", "resume"]);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_all_others_have_suspended_is_not_ready_and_each_log_says_what_it_tried() {
    let (cluster, coins) = with_coins(Cluster::with_wallet(3).await, 1).await;
    let wallets: Vec<_> = cluster.nodes.iter().map(|node| node.wallet("w")).collect();
    let not_ready = || tokio::task::block_in_place(|| cluster.nodes[0].manager.not_ready());
    for by in 1..3 {
        assert_eq!(not_ready(), None);
        wallets[by].suspend(&name(&cluster.nodes[0]), Some("stolen")).await.unwrap();
        wait_for("told", async || wallets[0].unready().await.unwrap().len() == by).await;
    }
    assert_eq!(not_ready().unwrap(), "wallet \"w\": 1 of 2 needed members are there and have not suspended this one");
    // The others refuse to tell their nonces, and never see the payment.
    let error = sign(&wallets[0], spend(coins[0])).await.unwrap_err();
    for (wallet, outcome) in wallets.iter().zip(["failed", "refuse", "refuse"]) {
        let last = wallet.audit_log(1, 0).await.unwrap().remove(0);
        assert!(
            last.outcome == outcome && last.detail.contains("suspended") && error.contains(&last.detail),
            "{last:?}"
        );
    }
    drop(wallets);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_suspended_member_that_calls_all_others_suspended_stops_nobody() {
    let (mut cluster, mut wallets) = funded().await;
    drop(wallets.remove(1));
    let liar = Raw::replace(&mut cluster, 1).await;
    let names: Vec<String> = cluster.nodes.iter().map(name).collect();
    let victims: Vec<MemberId> =
        cluster.nodes.iter().map(|node| MemberId(node.options.identity.public_key())).collect();
    wallets[0].suspend(&keyless_node::quorum::peer_name(&liar.me), Some("a liar")).await.unwrap();
    let say = |entries, members: &[MemberId]| {
        let message = Message::Suspensions { entries, members: members.to_vec() };
        victims.iter().for_each(|victim| liar.send(*victim, &liar.topic(), &message));
    };
    let by_liar = vec![keyless_node::quorum::peer_name(&liar.me)];
    say(7, &victims);
    for node in &cluster.nodes {
        wait_for("shown", async || suspended(node, &names[1]).await == (by_liar.clone(), false)).await;
    }
    // What was said before counts no more, nor does a list that no quorum is long enough for.
    say(6, &[]);
    say(8, &[victims[0]; 16]);
    send(&wallets[0], Amount::ONE_BTC).await.unwrap();
    assert_eq!(suspended(&cluster.nodes[0], &names[1]).await, (by_liar, false));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_was_left_out_of_a_refresh_is_shown_without_a_share_and_counts_for_nothing() {
    let cluster = Cluster::with_wallet(3).await;
    let core = cluster.nodes[2].manager.core().unwrap();
    core.set_policy(Policy { repairs_itself: false, ..core.policy() });
    let [second, sleeper] = [1, 2].map(|index| cluster.nodes[index].options.identity.peer_id());
    cluster.hub.detach(&sleeper);
    let wallet = cluster.nodes[0].wallet("w");
    wallet.refresh_shares().await.unwrap();
    cluster.hub.attach(&sleeper);
    for member in wallet.quorum().await.unwrap().unwrap().members {
        assert_eq!((member.online, member.has_share), (true, member.peerid != sleeper.to_string()));
    }
    let not_ready = || tokio::task::block_in_place(|| cluster.nodes[0].manager.not_ready());
    assert_eq!(not_ready(), None);
    wallet.suspend(&second.to_string(), Some("stolen")).await.unwrap();
    assert_eq!(not_ready().unwrap(), "wallet \"w\": 1 of 2 needed members are there and not suspended");
    wallet.suspend(&second.to_string(), None).await.unwrap();
    cluster.hub.detach(&second);
    assert_eq!(not_ready().unwrap(), "wallet \"w\": 1 of 2 needed members are online and have a share");
    let error = cluster.nodes[0].manager.delete_share("w", false).await.unwrap_err();
    assert!(error.message.contains("Do not use force"), "{error}");
    // It says so itself, by the certificate that one member shows.
    let stale = cluster.nodes[2].wallet("w");
    wait_for("it knows", async || stale.refuses().await.unwrap().is_some_and(|why| why.contains("in epoch 1"))).await;
    drop((wallet, stale));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_are_there_and_would_sign_nothing_say_why() {
    let cluster = Cluster::with_wallet(3).await;
    let wallets = [0, 1, 2].map(|index| cluster.nodes[index].wallet("w"));
    let said = async || wallets[0].unready().await.unwrap();
    assert!(said().await.is_empty());
    wallets[1].encrypt("words").await.unwrap();
    wallets[2].suspend(&name(&cluster.nodes[2]), Some("a test")).await.unwrap();
    let expected = [(1, "its share is locked"), (2, "its operator has suspended its own share")];
    let expected = expected.map(|(index, why)| (name(&cluster.nodes[index]), why.to_owned()));
    assert_eq!(said().await, expected.into());
    wallets[2].suspend(&name(&cluster.nodes[2]), None).await.unwrap();
    let (log, _) = cluster.nodes[2].manager.delete_share("w", true).await.unwrap();
    assert!(std::fs::read_to_string(log.unwrap()).unwrap().contains("\"erased\""), "its last entry is kept");
    wait_for("it is gone", async || {
        said().await.get(&name(&cluster.nodes[2])).is_some_and(|why| why == "it holds no share of this wallet")
    })
    .await;
    drop(wallets);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn off_regtest_a_member_without_a_policy_is_shown_as_one_that_signs_nothing() {
    let cluster = Cluster::with_wallet_over(FakeChain::on(Network::Signet), 3, |_| {}).await;
    let wallet = cluster.nodes[0].wallet("w");
    assert_eq!(wallet.refuses().await.unwrap(), Some(Denial::NoPolicy.to_string()));
    wallet.set_signing_policy(strict(Vec::new())).await.unwrap();
    assert_eq!(wallet.refuses().await.unwrap(), None);
    drop(wallet);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reshare_warns_once_enough_members_of_an_old_epoch_are_gone_to_sign() {
    let log = Log::listen();
    let cluster = Cluster::with_wallet(5).await;
    let names: Vec<String> = cluster.nodes.iter().map(name).collect();
    let wallet = cluster.nodes[0].wallet("w");
    // Three of five sign; they leave one by one, the first by itself while another one is away.
    cluster.hub.detach(&cluster.nodes[3].options.identity.peer_id());
    let (_, warnings) = cluster.nodes[4].manager.delete_share("w", false).await.unwrap();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with(&format!("Left out of epoch 1: {}.", names[3])), "{warnings:?}");
    assert_eq!(wallet.reshare(2, &names[..3]).await.unwrap().warnings, Vec::<String>::new());
    assert_eq!(log.count("can still sign"), 0);
    let gone = "3 members of epoch 0 are gone, and 3 of them can still sign";
    // Whoever is asked to let another node take the place of the third one reads it before.
    let newcomer = new_machine(&cluster, &cluster.nodes[2].options);
    newcomer.manager.repair_share("w", Some(&names[2])).await.unwrap_err();
    let question = wallet.pending_approvals().unwrap().remove(0).text.unwrap();
    assert!(question.contains(gone), "{question}");
    newcomer.manager.shutdown().await;
    let warnings = wallet.reshare(2, &names[..2]).await.unwrap().warnings;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with(gone), "{warnings:?}");
    assert!(names[2..].iter().all(|name| warnings[0].contains(name)), "{warnings:?}");
    assert!(log.count("can still sign") > 0);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exported_audit_log_is_checked_without_its_node() {
    let cluster = Cluster::with_wallet(3).await;
    let (wallet, other) = (cluster.nodes[0].wallet("w"), name(&cluster.nodes[1]));
    wallet.suspend(&other, Some("stolen laptop")).await.unwrap();
    wallet.suspend(&other, None).await.unwrap();
    let whole = wallet.verify_audit_log().await.unwrap();
    for (count, skip) in [(100, 0), (2, 0), (1, 1)] {
        let log = wallet.audit_log(count, skip).await.unwrap();
        // In the log it is a key; peerids are shown.
        assert!(log.iter().any(|entry| entry.member.as_ref() == Some(&other)), "{log:?}");
        let shown = Value::arr(log.iter().cloned().map(audit::value));
        let checked = audit::check(&shown.pretty(2)).unwrap();
        assert_eq!((checked.first, checked.entries), (log[0].number, log.len() as u64));
        assert_eq!(checked.head.entries + skip, whole.entries);
        let forged = shown.compact().replace("\"outcome\":\"suspend\"", "\"outcome\":\"resume\"");
        let error = audit::check(&forged).unwrap_err();
        assert!(matches!(&error, ExportError::Differs { field, .. } if field == "outcome"), "{error}");
    }
    cluster.shutdown().await;
}
