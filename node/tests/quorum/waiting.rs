//! Payments that wait for an operator, and what is paid meanwhile.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcoin::consensus::deserialize;
use bitcoin::hashes::Hash;
use bitcoin::hex::FromHex;
use bitcoin::{Amount, OutPoint, ScriptBuf, Transaction, TxIn, TxOut, Txid, absolute, transaction};
use keyless_node::quorum::approvals::MAX_OPEN_PER_ASKER;
use keyless_node::quorum::coins::TakenCoins;
use keyless_node::quorum::refusal::Refusal;
use keyless_node::quorum::wire::Message;
use keyless_node::wallets::ChainView;
use keyless_rpc::wallet::backend::{
    BumpRequest, FeeChoice, FeeRate, PendingApproval, UnspentFilter, WalletHandle, Wallets,
};
use tss_wallet::policy::{Action, Policy};
use tss_wallet::wallet::keychain::AddressType;

use crate::chain::FakeChain;
use crate::fence::holding;
use crate::frames::{Raw, spend, spend_all};
use crate::guards::{funded, rule, strict, wait_for_question};
use crate::liars::answer_by;
use crate::node::{Cluster, fund, payment, send, until};
use crate::one_round::{sign, with_coins};
use crate::refusals::Asker;

const SMALL: Amount = Amount::from_sat(50_000_000);

fn nobody() -> ScriptBuf {
    ScriptBuf::new_p2wsh(&ScriptBuf::new().wscript_hash())
}

/// Four coins of 50, and two members that ask their operators about all but small payments.
async fn asking() -> (Cluster, Vec<Arc<dyn WalletHandle>>) {
    let (cluster, wallets) = funded().await;
    let rules = || vec![rule("small", Some(SMALL), Action::Sign), rule("all", None, Action::Ask)];
    for wallet in &wallets[1..] {
        // The test's mempool takes no replacement on trial.
        let policy = Policy { test_acceptance: false, ..strict(rules()) };
        wallet.set_signing_policy(policy).await.unwrap();
    }
    (cluster, wallets)
}

async fn approve(wallet: &Arc<dyn WalletHandle>) {
    let pending = wait_for_question(wallet).await;
    wallet.answer_approval(&pending.id, None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn coins_that_an_operator_is_asked_about_are_in_no_other_payment() {
    let (cluster, wallets) = asking().await;
    let mut coins: Vec<OutPoint> = Vec::new();
    let filter = UnspentFilter { skip_claimed: true, ..UnspentFilter::default() };
    wallets[0].read(&mut |ledger| coins = ledger.unspent(&filter).iter().map(|coin| coin.outpoint).collect());
    assert_eq!(coins.len(), 4);
    let swept = Transaction {
        version: transaction::Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input: coins[1..].iter().map(|coin| TxIn { previous_output: *coin, ..TxIn::default() }).collect(),
        output: vec![TxOut { value: Amount::from_sat(14_999_900_000), script_pubkey: nobody() }],
    };
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { sender.send_built(swept).await });
    wait_for_question(&wallets[1]).await;
    let mut left = 0;
    wallets[0].read(&mut |ledger| left = ledger.unspent(&filter).len());
    assert_eq!(left, 1, "sendall takes these alone");
    for _ in 0..3 {
        let txid = send(&wallets[0], SMALL / 10).await.unwrap();
        let paid = cluster.chain.mempool_transaction(&txid).unwrap();
        assert!(paid.input.iter().all(|input| !coins[1..].contains(&input.previous_output)));
    }
    approve(&wallets[1]).await;
    let txid = task.await.unwrap().unwrap();
    assert!(cluster.chain.mempool_transaction(&txid).is_some());
    cluster.shutdown().await;
}

/// As bitcoind's callers wait for its wallet.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_funded_beside_a_payment_with_all_coins_gets_its_change() {
    let (cluster, wallets) = asking().await;
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { send(&sender, Amount::from_int_btc(199)).await });
    let pending = wait_for_question(&wallets[1]).await;
    let dust = send(&wallets[0], Amount::from_sat(1)).await.unwrap_err();
    assert_eq!((dust.code, dust.message.as_str()), (-6, "Transaction amount too small"), "no coin helps");
    let funder = Arc::clone(&wallets[0]);
    let mut funding = tokio::spawn(async move { funder.fund(&payment(nobody(), SMALL)).await });
    let early = tokio::time::timeout(Duration::from_millis(500), &mut funding).await;
    assert!(early.is_err(), "{early:?}");
    wallets[1].answer_approval(&pending.id, None).await.unwrap();
    let txid = task.await.unwrap().unwrap();
    assert_eq!(funding.await.unwrap().unwrap().tx.input[0].previous_output.txid, txid);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_that_waits_undoes_no_payment_with_the_change() {
    let (cluster, wallets) = asking().await;
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { send(&sender, Amount::from_int_btc(199)).await });
    approve(&wallets[1]).await;
    let txid = task.await.unwrap().unwrap();
    let rate = FeeRate { sat_per_kvb: 50_000 };
    let fee = FeeChoice::Rate { rate, override_min: false };
    let bump = BumpRequest { txid, fee, rbf: true, outputs: Vec::new(), change_index: None };
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { sender.bump(&bump, false).await });
    let pending = wait_for_question(&wallets[1]).await;
    let filter = UnspentFilter { min_conf: 0, skip_claimed: true, ..UnspentFilter::default() };
    let mut left = 1;
    wallets[0].read(&mut |ledger| left = ledger.unspent(&filter).len());
    assert_eq!(left, 0, "there was its change alone");
    // Another member does not know, and has the change.
    wallets[1].synced().await.unwrap();
    let with_change = send(&wallets[1], SMALL).await.unwrap();
    wallets[0].synced().await.unwrap();
    wallets[1].answer_approval(&pending.id, None).await.unwrap();
    let refused = task.await.unwrap().unwrap_err();
    assert!(refused.message.contains("Transaction has descendants"), "{refused}");
    assert!([txid, with_change].iter().all(|txid| cluster.chain.mempool_transaction(txid).is_some()));
    cluster.shutdown().await;
}

/// What went on after its wallet was closed would be paid again by whoever looks for it in vain.
#[tokio::test(flavor = "multi_thread")]
async fn a_payment_that_waits_for_an_operator_ends_with_its_wallet() {
    let (cluster, mut wallets) = asking().await;
    let sender = wallets.remove(0);
    let task = tokio::spawn(async move { send(&sender, Amount::from_int_btc(2)).await });
    let pending = wait_for_question(&wallets[0]).await;
    let manager = &cluster.nodes[0].manager;
    manager.unload("w", None).await.unwrap();
    manager.load("w", None).await.unwrap();
    task.await.unwrap().unwrap_err();
    wallets[0].answer_approval(&pending.id, None).await.unwrap();
    let mut open = 0;
    cluster.nodes[0].wallet("w").read(&mut |ledger| open = ledger.unspent(&UnspentFilter::default()).len());
    assert_eq!((open, cluster.chain.mempool_len()), (4, 0));
    cluster.shutdown().await;
}

/// Loaded again, the wallet would spend the coins of a payment that still goes on.
#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_is_closed_when_its_payments_have_ended_however_long_they_take() {
    let timeout = Duration::from_secs(2);
    let cluster = Cluster::with_wallet_over(FakeChain::new(), 3, |options| options.signing_timeout = timeout).await;
    let (wallet, manager) = (cluster.nodes[0].wallet("w"), Arc::clone(&cluster.nodes[0].manager));
    fund(&cluster.chain, &wallet).await;
    // Its signature is there, and is not looked at yet.
    cluster.chain.hold_blocks(true);
    let task = tokio::spawn(async move { send(&wallet, Amount::ONE_BTC).await });
    let core = Arc::clone(manager.core().unwrap());
    until("it is being signed", || core.sessions().iter().any(|session| session.txid.is_some())).await;
    let mut unload = tokio::spawn(async move { manager.unload("w", None).await });
    let early = tokio::time::timeout(timeout + Duration::from_secs(4), &mut unload).await;
    assert!(early.is_err(), "a payment is under way");
    cluster.chain.hold_blocks(false);
    unload.await.unwrap().unwrap();
    let txid = task.await.unwrap().unwrap();
    assert!(cluster.chain.mempool_transaction(&txid).is_some());
    drop(core);
    cluster.shutdown().await;
}

/// An operator may have been wrong, and so may a policy.
#[tokio::test(flavor = "multi_thread")]
async fn whoever_said_no_is_asked_again_while_another_operator_is_waited_for() {
    let (cluster, wallets) = asking().await;
    let core = cluster.nodes[0].manager.core().unwrap().clone();
    let third = cluster.nodes[2].manager.core().unwrap().me();
    for is_policy in [false, true] {
        if is_policy {
            wallets[1].set_signing_policy(strict(Vec::new())).await.unwrap();
        }
        let sender = Arc::clone(&wallets[0]);
        let task = tokio::spawn(async move { send(&sender, SMALL * 2).await });
        let id = wait_for_question(&wallets[2]).await.id;
        if !is_policy {
            wait_for_question(&wallets[1]).await;
            assert_eq!(wallets[1].answer_approval(&id, Some("a mistake")).await.unwrap(), [""; 0]);
        }
        let waits_for_the_third = || core.sessions().iter().any(|row| row.waiting_for == [third]);
        until("the other one alone is waited for", waits_for_the_third).await;
        if is_policy {
            wallets[1].set_signing_policy(strict(vec![rule("all", None, Action::Sign)])).await.unwrap();
        } else {
            wallets[1].answer_approval(&id, None).await.unwrap();
        }
        task.await.unwrap().unwrap();
        wallets[0].synced().await.unwrap();
    }
    drop((wallets, core));
    cluster.shutdown().await;
}

/// A question that nobody asks any more would be listed for a minute, and again after each start.
const SOON: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn what_was_signed_is_asked_no_more_and_a_no_comes_too_late() {
    let (cluster, wallets) = asking().await;
    cluster.chain.take_signed();
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { send(&sender, SMALL * 2).await });
    let id = wait_for_question(&wallets[2]).await.id;
    approve(&wallets[1]).await;
    task.await.unwrap().unwrap();
    let started = Instant::now();
    until("it is asked no more", || wallets[2].pending_approvals().unwrap().is_empty()).await;
    assert!(started.elapsed() < SOON, "{:?}", started.elapsed());
    let warnings = wallets[1].answer_approval(&id, Some("too late")).await.unwrap();
    assert!(warnings[0].contains("has given its part of the signature"), "{warnings:?}");
    cluster.shutdown().await;
}

/// The third member is a liar that is always busy, while the operator of the second is asked about a coin of this kind. Gives
/// how long the payment takes after a yes.
async fn approved_beside_one_that_is_busy(kind: AddressType) -> Duration {
    let (mut cluster, mut wallets) = asking().await;
    let script = wallets[0].new_address("", kind).await.unwrap().script_pubkey();
    let coin = OutPoint::new(cluster.chain.mine(&script)[0].compute_txid(), 0);
    wallets.pop();
    answer_by(Raw::replace(&mut cluster, 2).await, |_| Some(Message::Refuse(Refusal::Busy)));
    let sender = Arc::clone(&wallets[0]);
    sender.synced().await.unwrap();
    let task = tokio::spawn(async move { sign(&sender, spend(coin)).await });
    approve(&wallets[1]).await;
    let approved = Instant::now();
    task.await.unwrap().unwrap();
    let took = approved.elapsed();
    drop(wallets);
    cluster.shutdown().await;
    took
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_always_busy_holds_up_no_payment_that_an_operator_has_approved() {
    for kind in [AddressType::Bech32, AddressType::Bech32m] {
        let took = approved_beside_one_that_is_busy(kind).await;
        assert!(took < Duration::from_secs(9), "{kind}: {took:?}");
    }
}

/// Less than a silent member is waited for.
const SHORT: Duration = Duration::from_millis(1_300);

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_uses_up_the_time_of_a_signature_takes_none_from_an_operator() {
    let cluster = Cluster::with_wallet_over(FakeChain::new(), 3, |options| options.signing_timeout = SHORT).await;
    let (mut cluster, coins) = with_coins(cluster, 1).await;
    // All are equally fast, so that the highest name is asked last.
    let last = (1..3).max_by_key(|index| cluster.nodes[*index].options.identity.public_key()).unwrap();
    answer_by(Raw::replace(&mut cluster, last).await, |_| None);
    let [sender, asked] = [0, 1].map(|index| cluster.nodes[index].wallet("w"));
    let policy = Policy { test_acceptance: false, ..strict(vec![rule("all", None, Action::Ask)]) };
    asked.set_signing_policy(policy).await.unwrap();
    let task = tokio::spawn(async move { sign(&sender, spend(coins[0])).await });
    wait_for_question(&asked).await;
    tokio::time::sleep(SHORT * 2).await;
    approve(&asked).await;
    task.await.unwrap().unwrap();
    drop(asked);
    cluster.shutdown().await;
}

/// The third member has the coins in a payment of its own, for as long as the result is kept.
async fn taken_at_the_third(cluster: &Cluster, coins: &[OutPoint]) -> TakenCoins {
    let (third, mut taken) = (cluster.nodes[2].manager.core().unwrap().me(), None);
    until("no attempt has them", || {
        taken = holding(cluster, 2).take_coins(third, Txid::all_zeros(), coins).ok();
        taken.is_some()
    })
    .await;
    taken.unwrap()
}

fn coins_of(question: &PendingApproval) -> Vec<OutPoint> {
    let tx: Transaction = deserialize(&question.transaction).unwrap();
    tx.input.iter().map(|input| input.previous_output).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_is_not_asked_anew_for_a_word_that_another_payment_wants_the_coin() {
    let (cluster, wallets) = asking().await;
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { send(&sender, SMALL * 2).await });
    let question = wait_for_question(&wallets[1]).await;
    wait_for_question(&wallets[2]).await;
    let taken = taken_at_the_third(&cluster, &coins_of(&question)).await;
    let log = holding(&cluster, 2);
    until("it has said so", || log.guard().entries(1, 0).unwrap()[0].2.outcome == "refuse").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    wallets[1].answer_approval(&question.id, None).await.unwrap();
    let paid = tokio::time::timeout(SOON, task).await.expect("nothing else is asked").unwrap().unwrap();
    let paid = cluster.chain.mempool_transaction(&paid).unwrap();
    assert_eq!(Vec::from_iter(paid.input.iter().map(|input| input.previous_output)), coins_of(&question));
    drop((taken, log));
    cluster.shutdown().await;
}

/// Another transaction with the coins of a question is in the mempool.
fn spend_otherwise(cluster: &Cluster, question: &PendingApproval) {
    let mut rival = spend_all(&coins_of(question), SMALL).unsigned_tx;
    rival.input.iter_mut().for_each(|input| input.witness.push([1_u8]));
    cluster.chain.submit(&rival, true).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_says_for_ever_that_its_operator_is_asked_keeps_no_payment_to_a_spent_coin() {
    let (mut cluster, mut wallets) = asking().await;
    wallets.pop();
    answer_by(Raw::replace(&mut cluster, 2).await, |_| Some(Message::Refuse(Refusal::NeedsApproval)));
    let (sender, core) = (Arc::clone(&wallets[0]), Arc::clone(cluster.nodes[0].manager.core().unwrap()));
    let task = tokio::spawn(async move { send(&sender, SMALL * 2).await });
    let first = wait_for_question(&wallets[1]).await;
    until("both are waited for", || core.sessions().iter().any(|row| row.waiting_for.len() == 2)).await;
    spend_otherwise(&cluster, &first);
    let is_another = || wallets[1].pending_approvals().unwrap().first().is_some_and(|row| row.id != first.id);
    until("another one is asked about", is_another).await;
    approve(&wallets[1]).await;
    task.await.unwrap().unwrap();
    drop((wallets, core));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_that_waits_takes_other_coins_once_its_own_are_spent_and_withdraws_its_question() {
    let (cluster, wallets) = asking().await;
    let sender = Arc::clone(&wallets[0]);
    let task = tokio::spawn(async move { send(&sender, SMALL * 2).await });
    let first = wait_for_question(&wallets[1]).await;
    wait_for_question(&wallets[2]).await;
    spend_otherwise(&cluster, &first);
    let began = Instant::now();
    for wallet in &wallets[1..] {
        let ids = || Vec::from_iter(wallet.pending_approvals().unwrap().into_iter().map(|row| row.id));
        until("another one alone is asked about", || matches!(&ids()[..], [id] if *id != first.id)).await;
    }
    assert!(began.elapsed() < SOON, "{:?}", began.elapsed());
    wallets[1].answer_approval(&first.id, None).await.unwrap_err();
    approve(&wallets[1]).await;
    task.await.unwrap().unwrap();
    cluster.shutdown().await;
}

/// The liar has heard of the payment first, and asks for it as for its own.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_withdraws_the_question_of_another_member_or_makes_room_for_more_by_that() {
    let mut asker = Asker::new(AddressType::Bech32).await;
    let (asked, honest) = (asker.wallet(), asker.cluster.nodes[1].wallet("w"));
    asked.set_signing_policy(strict(vec![rule("all", None, Action::Ask)])).await.unwrap();
    let withdraw = |asker: &Asker, id: &str| {
        asker.raw.send(asker.victim, &asker.raw.topic(), &Message::Withdrawn(FromHex::from_hex(id).unwrap()));
    };
    for number in 0..MAX_OPEN_PER_ASKER {
        let key = Some(number.to_string()).filter(|_| number > 0);
        assert_eq!(asker.refused(|request| request.idempotency_key = key).await, Refusal::NeedsApproval);
        withdraw(&asker, &asked.pending_approvals().unwrap()[0].id);
        until("it is not listed", || asked.pending_approvals().unwrap().is_empty()).await;
    }
    let another = asker.refused(|request| request.idempotency_key = Some("another".to_owned())).await;
    assert_eq!(another, Refusal::TooManyQuestions);

    until("nothing of it is left", || asker.core().bytes_of(&asker.raw.me) == 0).await;
    honest.synced().await.unwrap();
    let coin = asker.coin;
    let task = tokio::spawn(async move { sign(&honest, spend(coin)).await });
    let id = wait_for_question(&asked).await.id;
    withdraw(&asker, &id);
    // What came before this is under way by the answer.
    asker.raw.ask(asker.victim, &Message::Probe).await;
    until("all is over", || asker.core().bytes_of(&asker.raw.me) == 0).await;
    asked.answer_approval(&id, None).await.unwrap();
    task.await.unwrap().unwrap();
    drop(asked);
    asker.cluster.shutdown().await;
}
