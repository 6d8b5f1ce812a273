//! The conditions of guarantee 18, one at a time: each keeps an order from being `void` until it holds.

use std::time::Duration;

use bitcoin::{Address, OutPoint};
use keyless_cosigner::wire::Message;
use keyless_p2p::cosigners::memory::Fate;
use serde_json::{Value, json};
use tss_wallet::wallet::gaps::Scripts;

use crate::backup::restore::{back_up, lose, restore};
use crate::idempotency::orders::{
    KEY, OTHER_CUSTOMER, abandon, allow_resigning, assert_all, cancel, get, mine, order, pay, refuse, transaction,
};
use crate::support::office::{Office, a_while, supplier};
use crate::support::scripted_member::message;

/// Members release their partial signatures, and the coordinator gets none. Returns the coin that `getpayment` advises spending.
async fn half_sign(office: &Office) -> OutPoint {
    // Only a taproot input's partial signature has a message of its own.
    let coins = office.list(0, "listunspent").await;
    let taproot = coins.iter().find(|coin| coin["address"].as_str().unwrap().starts_with("bcrt1p")).unwrap();
    let inputs = json!([{"txid": taproot["txid"], "vout": taproot["vout"]}]);
    let call = json!({"outputs": {supplier(): 2}, "fee_rate": 2, "inputs": inputs, "idempotency_key": KEY});

    office.0.hub.set_rule(|from, to, bytes| match message(from, to, bytes) {
        Some((_, Message::Share { .. })) => Fate::Drop,
        _ => Fate::Deliver,
    });
    office.try_call(0, "send", call).await.unwrap_err();
    office.0.hub.clear_rule();

    mine(office, 10);
    assert_all(office, KEY, json!({"state": "failed", "txid": null})).await;
    let advice = get(office, 0, KEY).await["message"].take();
    advice.as_str().unwrap().split(' ').find_map(|word| word.parse().ok()).unwrap()
}

async fn spend(office: &Office, coin: OutPoint, address: &str) -> Value {
    allow_resigning(office).await;
    let inputs = json!([{"txid": coin.txid, "vout": coin.vout}]);
    let call = json!({"recipients": [address], "fee_rate": 20, "options": {"inputs": inputs}});
    office.call(0, "sendall", call).await["txid"].take()
}

/// The order is `conflicted` until `by` has six confirmations, and `void` from then on.
async fn assert_void_once_buried(office: &Office, by: &Value, reason: &str) {
    let waits = json!({"state": "conflicted", "reason": reason, "needs": "block", "txids": [by]});
    assert_all(office, KEY, waits.clone()).await;
    mine(office, 5);
    assert_all(office, KEY, waits).await;
    mine(office, 1);
    assert_all(office, KEY, json!({"state": "void", "reason": reason, "txids": [by]})).await;
}

#[keyless_sim::test]
async fn a_half_signed_order_is_void_once_its_coin_has_gone_back_to_the_wallet() {
    let office = Office::new(["sign"; 3]).await;
    let coin = half_sign(&office).await;

    let change = office.call(0, "getrawchangeaddress", json!([])).await;
    let back = spend(&office, coin, change.as_str().unwrap()).await;
    assert_void_once_buried(&office, &back, "cancelled").await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_half_signed_order_is_void_once_its_coin_has_paid_another_customer() {
    let office = Office::new(["sign"; 3]).await;
    let coin = half_sign(&office).await;

    let other = spend(&office, coin, OTHER_CUSTOMER).await;
    assert_void_once_buried(&office, &other, "conflicted").await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_half_signed_order_whose_coin_has_paid_its_recipient_is_left_to_a_person() {
    let office = Office::new(["sign"; 3]).await;
    let coin = half_sign(&office).await;

    let by_hand = spend(&office, coin, &supplier()).await;
    let undecided = json!({"state": "undecided", "needs": "person", "txids": [by_hand]});
    assert_all(&office, KEY, undecided.clone()).await;
    mine(&office, 6);
    assert_all(&office, KEY, undecided).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_abandoned_payment_whose_coin_has_paid_another_customer_is_conflicted_and_not_cancelled() {
    let office = Office::new(["sign"; 3]).await;
    let paid = pay(&office, 0, KEY).await.unwrap();
    let coin = transaction(&office, &paid).await.input[0].previous_output;
    abandon(&office, &paid).await;

    let other = spend(&office, coin, OTHER_CUSTOMER).await;
    assert_void_once_buried(&office, &other, "conflicted").await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_later_payment_takes_the_orders_place_only_while_it_can_confirm() {
    let office = Office::new(["sign"; 3]).await;
    refuse(&office, 0, KEY).await;
    let by_hand = office.call(0, "sendtoaddress", json!({"address": supplier(), "amount": 1, "fee_rate": 2})).await;
    cancel(&office, &by_hand).await;

    mine(&office, 5);
    assert_all(&office, KEY, json!({"state": "undecided", "txids": [by_hand]})).await;
    mine(&office, 1);
    assert_all(&office, KEY, json!({"state": "void"})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_order_to_a_deposit_address_is_paid_by_the_wallet_and_not_by_a_deposit() {
    let office = Office::new(["refuse", "sign", "sign"]).await;
    let address = office.call(0, "getnewaddress", json!([])).await;
    let mut call = order(KEY);
    call["address"] = address.clone();
    office.try_call(0, "sendtoaddress", call).await.unwrap_err();

    let deposit_address = address.as_str().unwrap().parse::<Address<_>>().unwrap().assume_checked();
    office.0.chain.mine(&deposit_address.script_pubkey());
    assert_all(&office, KEY, json!({"state": "void"})).await;

    let by_hand = office.call(1, "sendtoaddress", json!([address, 2])).await;
    assert_all(&office, KEY, json!({"state": "undecided", "txids": [by_hand]})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn after_a_restore_of_t_members_only_an_order_of_two_weeks_later_is_void() {
    const DAY: Duration = Duration::from_hours(24);
    let mut office = Office::new(["sign"; 3]).await;
    let folder = tempfile::tempdir().unwrap();
    let backups = back_up(&office.0, folder.path(), "monday").await;
    for member in [0, 1] {
        let node = lose(office.0.nodes.remove(member), &office.0.chain, &office.0.hub).await;
        restore(&node, &backups[member], true).await.unwrap();
        office.0.nodes.insert(member, node);
    }
    a_while().await;

    office.0.chain.jump_clock(13 * DAY);
    refuse(&office, 2, "early").await;
    assert_all(&office, "early", json!({"state": "undecided", "needs": "person"})).await;

    office.0.chain.jump_clock(2 * DAY);
    refuse(&office, 2, "late").await;
    assert_all(&office, "late", json!({"state": "void"})).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_member_that_has_blocks_to_scan_says_void_only_after_the_scan() {
    let office = Office::new(["sign"; 3]).await;
    refuse(&office, 0, KEY).await;
    {
        let loaded = office.0.nodes[1].manager.loaded("w").unwrap();
        let mut wallet = loaded.wallet();
        wallet.require_rescan(1, Scripts::All).unwrap();
        wallet.pause_scan(true);
    }

    let answer = get(&office, 1, KEY).await;
    assert_eq!([&answer["state"], &answer["reason"]], ["failed", "catching_up"], "{answer}");
    office.call(1, "rescanblockchain", json!([])).await;
    assert_all(&office, KEY, json!({"state": "void"})).await;
    office.0.shutdown().await;
}
