//! A memo stays with its payment while that waits for approval and when it is sped up.

use serde_json::{Value, json};

use crate::support::office::{Office, a_while, supplier};

async fn coins(office: &Office, native_segwit: bool) -> Vec<Value> {
    let mut coins = office.list(0, "listunspent").await;
    coins.retain(|coin| coin["address"].as_str().unwrap().starts_with("bcrt1") == native_segwit);
    coins
}

#[keyless_sim::test]
async fn every_member_books_each_payment_under_its_own_memo() {
    let office = Office::new(["sign", "ask", "ask"]).await;
    let [a, b, ..] = &coins(&office, true).await[..] else { panic!() };
    let stray = json!([office.draft(&[a], 2).await, {"notes": {"nobody": "Invoice 0"}}]);
    assert!(office.try_call(0, "sendpsbt", stray).await.unwrap_err().message.contains("does not pay this address"));

    let mut txid = Value::Null;
    for (coin, is_bump, memo) in [(a, false, "Invoice 1"), (b, false, "Invoice 2"), (b, true, "Invoice 2")] {
        let psbt = office.draft(&[coin], if is_bump { 10 } else { 2 }).await;
        let mut options = if is_bump { json!({"replaces": txid}) } else { json!({"notes": {supplier(): memo}}) };
        options["wait"] = json!(false);
        txid = office.call(0, "reviewpsbt", json!([psbt])).await["txid"].take();
        office.call(0, "sendpsbt", json!([psbt, options])).await;
        a_while().await;
        assert!(!office.call(0, "exportlabels", json!([])).await.to_string().contains(txid.as_str().unwrap()));
        office.approve(1).await;
        a_while().await;
        for member in 0..3 {
            let notes = office.call(member, "getnotes", json!([txid])).await;
            assert!(notes[0]["text"] == memo && notes[0]["vout"].is_number() && notes[1].is_null(), "{notes}");
        }
    }
}

#[keyless_sim::test]
async fn a_memo_joins_the_comment_if_signing_changes_the_txid() {
    let office = Office::new(["sign"; 3]).await;
    let psbt = office.draft(&[&coins(&office, false).await[0]], 2).await;
    let sent = office.call(0, "sendpsbt", json!([psbt, {"comment": "May", "notes": {supplier(): "Invoice 3"}}])).await;
    let notes = office.call(0, "getnotes", json!([sent["txid"]])).await;
    assert_eq!(notes[0]["text"], format!("May; {}: Invoice 3", supplier()));
}
