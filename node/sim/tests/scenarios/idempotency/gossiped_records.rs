//! Gossiped idempotency records survive the loss of a signer's disk and the departure of the signers.

use std::collections::BTreeSet;
use std::time::Duration;

use bitcoin::{Amount, OutPoint, Txid};
use keyless_cosigner::EpochState;
use keyless_cosigner::env::Chain;
use keyless_cosigner::protocol::gossip::payments;
use keyless_cosigner::protocol::idempotency;
use keyless_cosigner::wire::{Message, SessionHeader};
use keyless_p2p::cosigners::memory::Fate;
use keyless_signer::wire::idempotency::{GossipedPayment, digest};
use keyless_sim::assert_cause;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Cluster, fund, until};
use keyless_sim::rpc::Client;
use keyless_wallet::errors::SendError;
use keyless_wallet::model::Repair;
use serde_json::json;
use tokio::time::Instant;
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::wallet::coins::CoinFilter;
use tss_wallet::{Family, MemberId, SessionId};

use crate::idempotency::idempotent_payments::{grant_all_idempotency_keys, pay};
use crate::policy::enforcement::funded;
use crate::reshare::missed_membership_change::{name, three_of_four};
use crate::reshare::share_lifecycle::lose_a_disk;
use crate::rollback::detection::{share_state, stopped};
use crate::support::scripted_member::{ScriptedMember, message};

const IDEMPOTENCY_KEY: &str = "invoice 7";

/// The first node pays with the third as co-signer. The second node never learns the idempotency key.
async fn paid_without_the_second(cluster: &Cluster) -> Txid {
    let second = cluster.nodes[1].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::Sign(_) | Message::GossipedPayments(_))) if *to == second => Fate::Drop,
        _ => Fate::Deliver,
    });
    let txid = pay(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    cluster.hub.clear_rule();
    assert_eq!(share_state(cluster, 1).payments().payment(IDEMPOTENCY_KEY).unwrap(), None);
    txid
}

async fn wait_for_gossip(cluster: &Cluster, node: usize, name: &str) {
    until("it has the wallet", || cluster.nodes[node].manager.list() == ["w"]).await;
    until("it has heard of the name", || !coins_of(&share_state(cluster, node), name).is_empty()).await;
}

fn coins_of(share_state: &EpochState, name: &str) -> BTreeSet<OutPoint> {
    payments::coins_of(share_state, &digest(name))
}

fn coin(vout: u32) -> OutPoint {
    OutPoint { vout, ..OutPoint::null() }
}

async fn assert_not_paid_again(cluster: &Cluster, node: usize, txid: Txid) {
    let wallet = cluster.nodes[node].wallet("w");
    wallet.synced().await.unwrap();
    let error = pay(&wallet, Amount::ONE_BTC).await.unwrap_err();
    assert_cause!(error, SendError::OnlyGossiped { key, txid: told } if key == IDEMPOTENCY_KEY && *told == txid);
    assert_eq!(cluster.chain.mempool_len(), 1);
}

#[keyless_sim::test]
async fn key_pays_once_when_one_signer_lost_its_disk_and_the_other_is_offline() {
    let (mut cluster, wallets) = funded().await;
    drop(wallets);
    let txid = paid_without_the_second(&cluster).await;
    // The repaired member attempts the payment before it has received any gossip.
    let third = cluster.nodes[2].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::GossipedPayments(_))) if *to == third => Fate::Drop,
        _ => Fate::Deliver,
    });
    let node = lose_a_disk(&mut cluster).await;
    node.manager.shares().repair_share("w", Repair::default()).await.unwrap();
    cluster.nodes.push(node);
    wait_for_gossip(&cluster, 1, IDEMPOTENCY_KEY).await;
    cluster.hub.detach(&cluster.nodes[0].options.identity.peer_id());
    until("it has the wallet", || cluster.nodes[2].manager.list() == ["w"]).await;
    assert_eq!(coins_of(&share_state(&cluster, 2), IDEMPOTENCY_KEY), [].into());
    for node in [1, 2] {
        assert_not_paid_again(&cluster, node, txid).await;
    }
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn key_pays_once_after_all_its_signers_have_left() {
    let cluster = three_of_four(FakeChain::new()).await;
    fund(&cluster.chain, &cluster.nodes[0].wallet("w")).await;
    let txid = paid_without_the_second(&cluster).await;
    cluster.nodes[0].wallet("w").membership().reshare(2, &[name(&cluster, 1), name(&cluster, 3)]).await.unwrap();
    for node in [1, 3] {
        wait_for_gossip(&cluster, node, IDEMPOTENCY_KEY).await;
        let client = Client::new(&cluster.nodes[node].manager, &cluster.chain, "script");
        let order = client.call("getpayment", json!([IDEMPOTENCY_KEY])).await.unwrap();
        assert_eq!([&order["state"], &order["txids"]], [&json!("undecided"), &json!([txid])], "{order}");
        assert_not_paid_again(&cluster, node, txid).await;
    }
    cluster.shutdown().await;
}

/// The record may be false, or describe a withheld payment. Either way, the new payment conflicts with the recorded
/// one.
#[keyless_sim::test]
async fn gossip_about_an_unseen_payment_pins_one_coin_and_does_not_block() {
    let (mut cluster, wallets) = funded().await;
    let confirmed = CoinFilter { min_depth: 1, ..CoinFilter::default() };
    let coins: Vec<OutPoint> = wallets[0].wallet().unspent(&confirmed).iter().map(|coin| coin.outpoint).collect();
    drop(wallets);
    let raw = ScriptedMember::replace(&mut cluster, 2).await;
    let told = |name: &str, input| GossipedPayment { key_digest: digest(name), input };
    let to = cluster.nodes[0].manager.cosigner().unwrap().me();
    // Later gossip from the same member does not retract earlier records.
    for (name, coins) in [(IDEMPOTENCY_KEY, &coins[..2]), ("another", &coins[2..])] {
        raw.send(to, &raw.header(), &Message::GossipedPayments(coins.iter().map(|coin| told(name, *coin)).collect()));
        wait_for_gossip(&cluster, 0, name).await;
    }
    assert_eq!(coins_of(&share_state(&cluster, 0), IDEMPOTENCY_KEY), [coins[0]].into());
    let txid = pay(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    let made = cluster.chain.mempool_transaction(&txid).unwrap();
    assert_eq!(made.input.iter().map(|input| input.previous_output).collect::<Vec<_>>(), coins[..1]);
    cluster.shutdown().await;
}

/// Returns whether the first node stores a gossiped record for the payment with this number.
fn is_kept(cluster: &Cluster, teller: MemberId, number: u32) -> bool {
    let (share_state, name) = (share_state(cluster, 0), number.to_string());
    let header =
        SessionHeader { wallet: share_state.wallet(), epoch: share_state.epoch(), session: SessionId([0; 32]) };
    let payments = vec![GossipedPayment { key_digest: digest(&name), input: coin(number) }];
    payments::on_payments(
        cluster.nodes[0].manager.cosigner().unwrap().limits(),
        cluster.nodes[0].manager.cosigner().unwrap().shares(),
        teller,
        &header,
        payments,
    );
    !coins_of(&share_state, &name).is_empty()
}

#[keyless_sim::test]
async fn gossip_is_stored_only_from_unsuspended_members() {
    let cluster = Cluster::with_wallet(3).await;
    let [second, third] = [1, 2].map(|node| cluster.nodes[node].manager.cosigner().unwrap().me());
    cluster.nodes[0].wallet("w").membership().suspend(&name(&cluster, 2), Some("stolen")).await.unwrap();
    assert!(!is_kept(&cluster, MemberId([7; 32]), 0), "a stranger's");
    assert!(!is_kept(&cluster, third, 1), "a suspended member's");
    assert!(is_kept(&cluster, second, 2));
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn gossip_flood_is_rate_limited() {
    let cluster = Cluster::with_wallet(3).await;
    let (teller, started) = (cluster.nodes[1].manager.cosigner().unwrap().me(), Instant::now());
    let kept = (0..1_000).filter(|number| is_kept(&cluster, teller, *number)).count() as u64;
    assert!((200..=257 + started.elapsed().as_secs()).contains(&kept), "{kept}");
    cluster.shutdown().await;
}

/// Each reported coin would have to be spent, or could cast doubt on the idempotency key.
#[keyless_sim::test]
async fn response_with_more_gossiped_coins_than_max_members_is_ignored() {
    for (said, counted) in [(15, MAX_MEMBERS), (16, 0)] {
        let mut cluster = Cluster::with_wallet(3).await;
        let raw = ScriptedMember::replace(&mut cluster, 2).await;
        let (cosigner, liar) = (cluster.nodes[0].manager.cosigner().unwrap(), raw.me);
        grant_all_idempotency_keys(raw, (0..said).map(coin).collect());
        until("the liar is there", || cosigner.is_member_online(&liar)).await;
        let lease = async || {
            idempotency::lease(
                cosigner.key_leases(),
                &share_state(&cluster, 0),
                IDEMPOTENCY_KEY,
                &[],
                Duration::ZERO,
                &|| false,
            )
            .await
            .unwrap()
            .gossiped_coins()
        };
        assert_eq!(lease().await.len(), counted);
        cluster.shutdown().await;
    }
}

/// A response that listed more coins than that would be ignored.
#[keyless_sim::test]
async fn member_with_gossip_from_more_than_max_members_still_grants_the_key() {
    let mut cluster = Cluster::with_wallet(2).await;
    let mut batch = Batch::new();
    for teller in 0..20_u8 {
        let told = vec![GossipedPayment { key_digest: digest(IDEMPOTENCY_KEY), input: coin(teller.into()) }];
        batch.put(Family::Claims, [b"hearsay/", &[teller; 32][..]].concat(), postcard::to_vec(&told).unwrap());
    }
    let first = cluster.nodes[0].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::GossipedPayments(_))) if *to == first => Fate::Drop,
        _ => Fate::Deliver,
    });
    share_state(&cluster, 1).db().write(&batch, Sync::Yes).unwrap();
    stopped(&mut cluster, 1, true, |_| {}).await;
    let [cosigner, other] = [0, 1].map(|node| cluster.nodes[node].manager.cosigner().unwrap());
    until("it is back", || cosigner.is_member_online(&other.me())).await;
    let lease = async || {
        idempotency::lease(
            cosigner.key_leases(),
            &share_state(&cluster, 0),
            IDEMPOTENCY_KEY,
            &[],
            Duration::ZERO,
            &|| false,
        )
        .await
        .unwrap()
        .gossiped_coins()
    };
    assert_eq!(lease().await.len(), MAX_MEMBERS);
    cluster.shutdown().await;
}
