//! `getpayment` follows an order on every member, and says `void` only if guarantee 18 holds.

use std::time::Duration;

use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::{Transaction, Txid};
use keyless_api::error::RpcError;
use keyless_cosigner::wire::key_report::{KeyReport, KeyedCall, Moment};
use keyless_cosigner::wire::version::Feature;
use keyless_cosigner::wire::{self, Frame, Message};
use keyless_p2p::cosigners::memory::Fate;
use keyless_p2p::cosigners::{Event, public_key_of};
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::{Cluster, Node, fund, wait_for};
use keyless_sim::links;
use keyless_sim::rpc::Client;
use keyless_wallet::model::Repair;
use serde_json::{Value, json};
use tokio::time::Instant;
use tss_wallet::{Epoch, MemberId};

use crate::approvals::resumed_payments::crash_and_start;
use crate::backup::restore::{back_up, lose, lose_all, restore};
use crate::support::office::{Office, a_while, supplier};
use crate::support::scripted_member::{ScriptedMember, message};
use crate::wallets::fresh_key;

pub const KEY: &str = "withdrawal 1";
pub const OTHER_CUSTOMER: &str = "bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080";

pub fn order(key: &str) -> Value {
    json!({"address": supplier(), "amount": 2, "fee_rate": 2, "idempotency_key": key})
}

pub async fn pay(office: &Office, member: usize, key: &str) -> Result<Value, RpcError> {
    office.try_call(member, "sendtoaddress", order(key)).await
}

pub async fn get(office: &Office, member: usize, key: &str) -> Value {
    office.call(member, "getpayment", json!([key])).await
}

/// Every member's answer has these fields. Returns the last member's.
pub async fn assert_all(office: &Office, key: &str, expected: Value) -> Value {
    a_while().await;
    let mut answer = Value::Null;
    for member in 0..office.0.nodes.len() {
        answer = get(office, member, key).await;
        assert_fields(&answer, &expected);
    }
    answer
}

#[track_caller]
fn assert_fields(answer: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(answer[name], *value, "{name} of {answer:#}");
    }
}

pub fn mine(office: &Office, blocks: usize) {
    (0..blocks).for_each(|_| fresh_key::mine(&office.0.chain));
}

fn txid(text: &Value) -> Txid {
    text.as_str().unwrap().parse().unwrap()
}

fn peer(office: &Office, member: usize) -> String {
    office.peer(member).to_string()
}

pub async fn transaction(office: &Office, txid: &Value) -> Transaction {
    deserialize_hex(office.call(0, "gettransaction", json!([txid])).await["hex"].as_str().unwrap()).unwrap()
}

pub async fn abandon(office: &Office, paid: &Value) {
    a_while().await;
    office.0.chain.expire(txid(paid));
    office.call(0, "abandontransaction", json!([paid])).await;
}

pub async fn allow_resigning(office: &Office) {
    for member in 0..3 {
        office.set_policy(member, json!({"resign": true, "rules": [{"name": "all", "action": "sign"}]})).await;
    }
}

pub async fn cancel(office: &Office, paid: &Value) -> Value {
    allow_resigning(office).await;
    office.call(0, "cancelpayment", json!([paid, {"fee_rate": 20}])).await["txid"].take()
}

/// Has a member's own policy refuse an order, so that nothing is signed.
pub async fn refuse(office: &Office, member: usize, key: &str) {
    office.set_action(member, "refuse").await;
    pay(office, member, key).await.unwrap_err();
    office.set_action(member, "sign").await;
}

#[keyless_sim::test]
async fn an_order_is_followed_through_a_bump_a_block_and_a_reorganization() {
    let office = Office::new(["sign"; 3]).await;
    assert_all(&office, KEY, json!({"state": "unknown", "needs": "retry", "members": null})).await;

    let paid = pay(&office, 0, KEY).await.unwrap();
    assert_all(&office, KEY, json!({"state": "pending", "txid": paid, "confirmations": 0})).await;
    let bumped = office.call(1, "bumpfee", json!([paid])).await["txid"].take();
    mine(&office, 1);
    assert_all(&office, KEY, json!({"state": "confirmed", "txid": bumped, "confirmations": 1, "needs": null})).await;

    let error = office.try_call(0, "cancelpayment", json!([bumped])).await.unwrap_err();
    assert_eq!(error.reason().map(|reason| reason.name()), Some("already_done"));

    office.0.chain.disconnect_tip(true);
    assert_all(&office, KEY, json!({"state": "pending", "txid": bumped})).await;
    mine(&office, 2);

    // Also the member that has not signed needs no other one by now.
    (0..3).for_each(|member| office.0.hub.detach(&office.peer(member)));
    assert_all(&office, KEY, json!({"state": "confirmed", "txid": bumped, "confirmations": 2})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_order_is_void_only_once_no_version_can_confirm() {
    let office = Office::new(["sign"; 3]).await;

    // An earlier payment to the same customer takes no order's place.
    pay(&office, 0, "withdrawal 0").await.unwrap();
    let paid = pay(&office, 0, KEY).await.unwrap();
    a_while().await;
    office.0.chain.set_fee_floor(5);
    office.0.chain.expire(txid(&paid));
    let evicted = assert_all(&office, KEY, json!({"state": "evicted", "txid": paid})).await;

    office.call(0, "abandontransaction", json!([paid])).await;
    mine(&office, 10);
    let abandoned = assert_all(&office, KEY, json!({"state": "abandoned", "txid": paid, "needs": "person"})).await;
    for answer in [evicted, abandoned] {
        assert!(answer["message"].as_str().unwrap().contains(&format!("cancelpayment {}", txid(&paid))), "{answer}");
    }

    let cancellation = cancel(&office, &paid).await;
    let waits = json!({"state": "conflicted", "reason": "cancelled", "needs": "block", "txids": [cancellation]});
    assert_all(&office, KEY, waits.clone()).await;
    mine(&office, 5);
    assert_all(&office, KEY, waits.clone()).await;
    mine(&office, 1);
    assert_all(&office, KEY, json!({"state": "void", "reason": "cancelled", "needs": null, "txid": null})).await;

    office.0.chain.disconnect_tip(true);
    assert_all(&office, KEY, waits).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_abandoned_payment_that_a_miner_has_kept_is_confirmed() {
    let office = Office::new(["sign"; 3]).await;
    let paid = pay(&office, 0, KEY).await.unwrap();
    let kept = transaction(&office, &paid).await;
    abandon(&office, &paid).await;
    cancel(&office, &paid).await;

    office.0.chain.mine_only(&[kept]);
    assert_all(&office, KEY, json!({"state": "confirmed", "txid": paid})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_payment_in_the_orders_place_is_named_for_a_person() {
    let office = Office::new(["sign"; 3]).await;

    // A repeat under a new key takes the abandoned payment's coin.
    let paid = pay(&office, 0, KEY).await.unwrap();
    abandon(&office, &paid).await;
    let repeat = pay(&office, 0, "again").await.unwrap();
    mine(&office, 6);
    assert_all(&office, KEY, json!({"state": "undecided", "needs": "person", "txids": [repeat]})).await;

    // A person pays a part of a refused order by hand. Payments to other customers do not matter.
    refuse(&office, 1, "refused").await;
    office.call(2, "sendtoaddress", json!([OTHER_CUSTOMER, 2])).await;
    assert_all(&office, "refused", json!({"state": "void", "reason": "refused"})).await;
    let by_hand = office.call(2, "sendtoaddress", json!([supplier(), 1])).await;
    assert_all(&office, "refused", json!({"state": "undecided", "needs": "person", "txids": [by_hand]})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_waiting_order_is_in_progress_and_a_rejected_one_stays_void_after_a_restart() {
    let mut office = Office::new(["sign", "ask", "ask"]).await;
    let mut call = order(KEY);
    call["wait"] = json!(false);
    let session = office.call(0, "sendtoaddress", call).await["session"].take();
    let request = office.question(1).await["id"].take();

    let waits = assert_all(&office, KEY, json!({"state": "in_progress", "request": request})).await;
    assert_eq!(waits["obstacle"]["type"], "approval");
    assert_eq!(get(&office, 0, KEY).await["session"], session);

    office.reject(1).await;
    office.reject(2).await;
    assert_all(&office, KEY, json!({"state": "void", "reason": "rejected"})).await;
    for _ in 0..3 {
        let restarted = office.0.nodes.remove(0).restart(&office.0.chain, Some(&office.0.hub)).await;
        office.0.nodes.push(restarted);
    }
    assert_all(&office, KEY, json!({"state": "void", "reason": "rejected"})).await;
    assert_eq!(office.releases().await, [0; 3]);
    office.0.shutdown().await;
}

/// A queued order has no request, so the other members have no lasting record of it.
#[keyless_sim::test]
async fn a_queued_order_is_in_progress_until_it_is_aborted() {
    let mut office = Office::new(["sign", "ask", "refuse"]).await;

    // A payment that waits for approval holds every coin.
    office.call(0, "sendtoaddress", json!({"address": OTHER_CUSTOMER, "amount": 190, "wait": false})).await;
    office.question(1).await;
    let mut call = order(KEY);
    call["wait"] = json!(false);
    let session = office.call(0, "sendtoaddress", call).await["session"].take();
    let holder = peer(&office, 0);
    let queued = json!({"state": "in_progress", "members": [holder]});
    assert_all(&office, KEY, queued.clone()).await;
    let own = get(&office, 0, KEY).await;
    assert_eq!([&own["session"], &own["obstacle"]["type"]], [&session, &json!("coins")], "{own}");

    crash_and_start(&mut office.0, 0).await;
    assert_all(&office, KEY, queued.clone()).await;
    office.call(0, "unloadwallet", json!(["w"])).await;
    a_while().await;
    assert_fields(&get(&office, 2, KEY).await, &json!({"state": "failed", "members": [holder]}));
    office.call(0, "loadwallet", json!(["w"])).await;
    assert_all(&office, KEY, queued).await;

    office.call(0, "abortsigningsession", json!([session])).await;
    assert_all(&office, KEY, json!({"state": "void", "reason": "aborted"})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_call_that_never_became_a_payment_is_void_too() {
    let office = Office::new(["sign"; 3]).await;
    for (method, call) in [
        ("sendtoaddress", json!({"address": "mistyped", "amount": 1, "idempotency_key": "address"})),
        ("sendmany", json!({"amounts": {supplier(): 100_000}, "idempotency_key": "funds"})),
        ("send", json!({"outputs": {supplier(): -1}, "idempotency_key": "amount"})),
    ] {
        office.try_call(0, method, call.clone()).await.unwrap_err();
        assert_all(&office, call["idempotency_key"].as_str().unwrap(), json!({"state": "void"})).await;
    }
    assert_eq!(office.try_call(0, "getpayment", json!([""])).await.unwrap_err().code, -8);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_member_that_is_silent_outdated_or_away_is_named_until_it_is_suspended() {
    let office = Office::new(["sign"; 3]).await;
    refuse(&office, 0, KEY).await;
    let third = office.peer(2);
    let named = json!({"state": "failed", "members": [peer(&office, 2)]});

    links::set_lacking(third, Some(Feature::KeyReports));
    let answer = get(&office, 0, KEY).await;
    assert_fields(&answer, &named);
    assert!(answer["message"].as_str().unwrap().contains("0.8.0"), "{answer}");
    links::set_lacking(third, None);

    // A member that hangs delays only one question about a new key.
    office.0.hub.set_rule(move |from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::KeyReport(_))) if *from == third => Fate::Drop,
        _ => Fate::Deliver,
    });
    assert_fields(&get(&office, 0, KEY).await, &named);
    let asked = Instant::now();
    assert_fields(&get(&office, 0, "new").await, &json!({"state": "unknown", "members": [peer(&office, 2)]}));
    assert!(asked.elapsed() < Duration::from_millis(200), "{:?}", asked.elapsed());

    office.0.hub.detach(&third);
    assert_fields(&get(&office, 0, KEY).await, &named);
    office.call(0, "suspendcosigner", json!([peer(&office, 2), "lost"])).await;
    assert_eq!(get(&office, 0, KEY).await["state"], "void");
    assert_fields(&get(&office, 1, KEY).await, &named);
    office.0.shutdown().await;
}

/// Runs a member that gives this report on every key.
fn lie(mut liar: ScriptedMember, report: KeyReport) -> tokio::task::JoinHandle<()> {
    let report = Message::KeyReport(Box::new(report));
    tokio::spawn(async move {
        while let Some(event) = liar.events.recv().await {
            let Event::Frame { from, bytes } = event else { continue };
            let from = MemberId(public_key_of(&from).unwrap());
            let opened = Frame::parse(bytes).ok().and_then(|frame| wire::open_first(&frame, liar.me, from).ok());
            if let Some((header, Message::AskKeyReport(_))) = opened {
                liar.send(from, &header, &report);
            }
        }
    })
}

/// The report of a member that was called just now, and has signed nothing.
fn nothing_signed() -> KeyReport {
    let started = Moment { time: u64::MAX, epoch: Epoch(u32::MAX) };
    let call = KeyedCall { started, place: u64::MAX, recipients: Vec::new(), failure: None };
    KeyReport { call: Some(call), ..KeyReport::default() }
}

/// The liar and the member that has not signed make t answers, which would be enough for a lease.
#[keyless_sim::test]
async fn a_signer_that_denies_its_signature_causes_no_void() {
    for is_abandoned in [false, true] {
        let mut office = Office::new(["sign", "sign", "refuse"]).await;
        let paid = pay(&office, 0, KEY).await.unwrap();
        if is_abandoned {
            abandon(&office, &paid).await;
        }
        mine(&office, 6);
        a_while().await;
        let liar = lie(ScriptedMember::replace(&mut office.0, 0).await, nothing_signed());
        a_while().await;

        let state = if is_abandoned { "abandoned" } else { "confirmed" };
        assert_fields(&get(&office, 0, KEY).await, &json!({"state": state, "txid": paid}));
        let unsigned = get(&office, 1, KEY).await;
        assert_fields(&unsigned, &json!({"needs": "person"}));
        assert!(unsigned["txid"] == paid || unsigned["txids"] == json!([paid]), "{unsigned}");

        let honest_signer = office.peer(0);
        office.0.hub.detach(&honest_signer);
        a_while().await;
        assert_ne!(get(&office, 1, KEY).await["state"], "void");
        liar.abort();
        office.0.shutdown().await;
    }
}

#[keyless_sim::test]
async fn a_liar_neither_hides_a_waiting_order_nor_passes_off_another_payment() {
    let mut office = Office::new(["sign", "sign", "refuse"]).await;
    let other = office.call(0, "send", json!({"outputs": {OTHER_CUSTOMER: 1}})).await["txid"].take();
    let other = transaction(&office, &other).await;
    mine(&office, 1);
    pay(&office, 2, "refused").await.unwrap_err();
    office.set_action(1, "ask").await;
    office.start(1, "sendtoaddress", order(KEY));
    office.question(1).await;

    let signed = vec![wire::idempotency::unsigned_txid(&other)];
    let coins = other.input.iter().map(|input| input.previous_output).collect();
    let liar = lie(ScriptedMember::replace(&mut office.0, 0).await, KeyReport { signed, coins, ..nothing_signed() });
    assert_all(&office, KEY, json!({"state": "in_progress"})).await;

    // The absent member could have been the other signer, but the transaction does not pay the order.
    office.0.hub.detach(&office.peer(0));
    assert_fields(&get(&office, 1, "refused").await, &json!({"state": "undecided", "txid": null}));
    liar.abort();
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_repaired_member_vouches_only_for_later_orders() {
    let mut office = Office::new(["sign", "sign", "refuse"]).await;
    let paid = pay(&office, 0, "paid").await.unwrap();
    mine(&office, 1);
    refuse(&office, 0, "before").await;
    a_while().await;

    let node = lose(office.0.nodes.remove(1), &office.0.chain, &office.0.hub).await;
    node.manager.shares().repair_share("w", Repair::default()).await.unwrap();
    office.0.nodes.insert(1, node);
    wait_for("the new epoch", async || office.call(0, "getquoruminfo", json!([])).await["epoch"] == 1).await;
    refuse(&office, 0, "after").await;

    assert_all(&office, "paid", json!({"state": "confirmed", "txid": paid})).await;
    assert_all(&office, "before", json!({"state": "undecided", "needs": "person", "members": [peer(&office, 1)]}))
        .await;
    assert_all(&office, "after", json!({"state": "void"})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn the_retry_of_a_payment_that_all_members_have_forgotten_is_not_void() {
    let mut office = Office::new(["sign"; 3]).await;
    let folder = tempfile::tempdir().unwrap();
    let backups = back_up(&office.0, folder.path(), "monday").await;
    let paid = pay(&office, 0, KEY).await.unwrap();
    mine(&office, 1);
    let evicted = json!({"address": OTHER_CUSTOMER, "amount": 1, "idempotency_key": "evicted"});
    office.call(0, "sendtoaddress", evicted.clone()).await;

    lose_all(&mut office.0).await;
    office.0.chain.expire_all();
    for (node, backup) in office.0.nodes.iter().zip(&backups) {
        restore(node, backup, true).await.unwrap();
    }
    a_while().await;
    for member in 0..3 {
        office.set_action(member, "refuse").await;
    }

    office.try_call(0, "sendtoaddress", evicted).await.unwrap_err();
    assert_all(&office, "evicted", json!({"state": "undecided", "needs": "person"})).await;
    office.0.chain.jump_clock(Duration::from_secs(30 * 24 * 60 * 60));
    pay(&office, 0, KEY).await.unwrap_err();
    assert_all(&office, KEY, json!({"state": "undecided", "needs": "person", "txids": [paid]})).await;
    office.0.shutdown().await;
}

/// Members 0, 1 and 2 hold "w". Members 0, 1 and 3 hold its successor.
#[keyless_sim::test]
async fn every_member_answers_for_the_whole_treasury() {
    let office = Office(Cluster::with_wallet_and_spares(FakeChain::new(), 3, 1, |_| {}).await);
    a_while().await;
    let members = [0, 1, 3].map(|member| peer(&office, member));
    office.call(0, "createwallet", json!({"wallet_name": "new", "quorum": {"threshold": 2, "members": members}})).await;
    fund(&office.0.chain, &office.0.nodes[0].wallet("w")).await;
    let on = |member, wallet| office.user(member, "script").for_wallet(wallet);
    let get = async |member, wallet, key| on(member, wallet).call("getpayment", json!([key])).await.unwrap();

    let paid = on(0, "w").call("sendtoaddress", order("paid")).await.unwrap();
    mine(&office, 1);
    let pending = on(0, "w").call("sendtoaddress", order("pending")).await.unwrap();
    let abandoned = on(0, "w").call("sendtoaddress", order("abandoned")).await.unwrap();
    a_while().await;
    office.0.chain.expire(txid(&abandoned));
    on(0, "w").call("abandontransaction", json!([abandoned])).await.unwrap();
    for member in [0, 1] {
        fresh_key::back_up(&office.0.nodes[member], "new").await;
        on(member, "w").call("retirewallet", json!(["new"])).await.unwrap();
    }
    a_while().await;

    // The successor has no coins.
    for key in ["abandoned", "unfunded"] {
        on(3, "new").call("sendtoaddress", order(key)).await.unwrap_err();
    }
    a_while().await;
    for member in [0, 1, 3] {
        assert_fields(&get(member, "new", "paid").await, &json!({"state": "confirmed", "txid": paid, "wallet": "w"}));
        assert_fields(&get(member, "new", "pending").await, &json!({"state": "pending", "txid": pending}));
        assert_fields(&get(member, "new", "unfunded").await, &json!({"state": "void"}));
    }
    assert_fields(&get(0, "new", "abandoned").await, &json!({"state": "abandoned", "wallet": "w"}));
    assert_fields(&get(3, "new", "abandoned").await, &json!({"state": "undecided", "wallet": "w"}));
    assert_fields(&get(2, "w", "unfunded").await, &json!({"state": "undecided", "wallet": "new"}));

    // Without its ledger, a member knows that the predecessor has signed, but not what became of that.
    on(1, "w").call("unloadwallet", json!(["w"])).await.unwrap();
    assert_fields(&get(1, "new", "paid").await, &json!({"state": "undecided", "wallet": "w"}));
    assert_fields(&get(1, "new", "unfunded").await, &json!({"state": "failed", "members": [peer(&office, 1)]}));
    on(1, "new").call("loadwallet", json!(["w"])).await.unwrap();
    a_while().await;

    office.0.hub.detach(&office.peer(2));
    for member in [0, 3] {
        let answer = get(member, "new", "unfunded").await;
        assert_fields(&answer, &json!({"state": "failed", "members": [peer(&office, 2)]}));
    }
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_embedded_quorum_answers_too() {
    let chain = std::sync::Arc::new(FakeChain::new());
    let node = Node::funded(&chain).await;
    let client = Client::new(&node.manager, &chain, "script");
    let state = async || client.call("getpayment", json!([KEY])).await.unwrap()["state"].take();
    assert_eq!(state().await, "unknown");

    let paid = client.call("sendtoaddress", order(KEY)).await.unwrap();
    assert_eq!(state().await, "pending");
    client.call("cancelpayment", json!([paid])).await.unwrap();
    (0..6).for_each(|_| fresh_key::mine(&chain));
    assert_eq!(state().await, "void");
    node.manager.shutdown().await;
}
