//! Names of payments outlive the disks and the membership of those who signed.

use bitcoin::{Amount, OutPoint, Txid};
use keyless_node::quorum::hearsay::{self, NamedPayment};
use keyless_node::quorum::names;
use keyless_node::quorum::wire::Message;
use keyless_node::wallets::ChainView;
use keyless_p2p::cosigners::memory::Fate;
use keyless_rpc::wallet::backend::Wallets;

use crate::chain::FakeChain;
use crate::fence::holding;
use crate::frames::{Raw, message};
use crate::guards::funded;
use crate::lifecycle::lose_a_disk;
use crate::names::pay;
use crate::node::{Cluster, fund, until};
use crate::turnover::{name, three_of_four};

const NAME: &str = "invoice 7";

/// The first node pays with the third; the second one hears nothing of the name.
async fn paid_without_the_second(cluster: &Cluster) -> Txid {
    let second = cluster.nodes[1].options.identity.peer_id();
    cluster.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::Sign(_) | Message::NamedPayments(_))) if *to == second => Fate::Drop,
        _ => Fate::Deliver,
    });
    let txid = pay(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    cluster.hub.clear_rule();
    assert_eq!(holding(cluster, 1).payment(NAME), None);
    txid
}

async fn has_heard(cluster: &Cluster, node: usize, name: &str) {
    until("it has the wallet", || cluster.nodes[node].manager.list() == ["w"]).await;
    until("it has heard of the name", || !hearsay::coins_of(&holding(cluster, node), name).unwrap().is_empty()).await;
}

async fn is_not_paid_again(cluster: &Cluster, node: usize, txid: Txid) {
    let wallet = cluster.nodes[node].wallet("w");
    wallet.synced().await.unwrap();
    let error = pay(&wallet, Amount::ONE_BTC).await.unwrap_err();
    assert!(error.message.contains(&format!("took {txid} for the payment of idempotency_key \"{NAME}\"")), "{error}");
    assert_eq!(cluster.chain.mempool_len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_pays_once_though_one_signer_has_lost_its_disk_and_the_other_is_away() {
    let (mut cluster, wallets) = funded().await;
    drop(wallets);
    let txid = paid_without_the_second(&cluster).await;
    let node = lose_a_disk(&mut cluster).await;
    node.manager.repair_share("w", None).await.unwrap();
    cluster.nodes.push(node);
    cluster.hub.detach(&cluster.nodes[0].options.identity.peer_id());
    for node in [1, 2] {
        has_heard(&cluster, node, NAME).await;
        is_not_paid_again(&cluster, node, txid).await;
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_pays_once_though_all_its_signers_have_left() {
    let cluster = three_of_four(FakeChain::new()).await;
    fund(&cluster.chain, &cluster.nodes[0].wallet("w")).await;
    let txid = paid_without_the_second(&cluster).await;
    cluster.nodes[0].wallet("w").reshare(2, &[name(&cluster, 1), name(&cluster, 3)]).await.unwrap();
    for node in [1, 3] {
        has_heard(&cluster, node, NAME).await;
        is_not_paid_again(&cluster, node, txid).await;
    }
    cluster.shutdown().await;
}

/// It may be a lie, or a payment that is withheld: the one that is made now excludes it.
#[tokio::test(flavor = "multi_thread")]
async fn hearsay_of_a_payment_that_nobody_has_seen_chooses_one_coin_and_stops_nothing() {
    let (mut cluster, wallets) = funded().await;
    let mut coins: Vec<OutPoint> = Vec::new();
    wallets[0]
        .read(&mut |wallet| coins = wallet.unspent(&Default::default()).iter().map(|coin| coin.outpoint).collect());
    drop(wallets);
    let raw = Raw::replace(&mut cluster, 2).await;
    let told = |name: &str, input| NamedPayment { name: names::digest(name), input };
    let to = cluster.nodes[0].manager.core().unwrap().me();
    // What it says later takes nothing back.
    for (name, coins) in [(NAME, &coins[..2]), ("another", &coins[2..])] {
        raw.send(to, &raw.topic(), &Message::NamedPayments(coins.iter().map(|coin| told(name, *coin)).collect()));
        has_heard(&cluster, 0, name).await;
    }
    assert_eq!(hearsay::coins_of(&holding(&cluster, 0), NAME).unwrap(), [coins[0]].into());
    let txid = pay(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    let made = cluster.chain.mempool_transaction(&txid).unwrap();
    assert_eq!(made.input.iter().map(|input| input.previous_output).collect::<Vec<_>>(), coins[..1]);
    cluster.shutdown().await;
}
