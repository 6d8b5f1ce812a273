//! Notes follow a payment through its versions, and no further.

use bitcoin::{Amount, OutPoint, Transaction, TxIn, TxOut, Witness};
use keyless_sim::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::office::{Office, a_while};
use crate::support::transactions::{address, foreign_coin, spend, stranger};

/// The output that pays the supplier.
fn vout(tx: &Transaction) -> usize {
    tx.output.iter().position(|output| output.script_pubkey == stranger(0)).unwrap()
}

/// A wallet with one coin, and its unconfirmed payment of 1 BTC with both kinds of note.
async fn noted_payment() -> (Office, Transaction) {
    let office = Office(Cluster::with_wallet(3).await);
    office.deposit(&[500_000_000]).await;
    let payment = json!({"address": address(&stranger(0)), "amount": 1, "comment": "May", "fee_rate": 2});
    let txid = office.call(0, "sendtoaddress", payment).await;
    let tx = office.transaction(0, &txid).await;
    office.call(0, "setnote", json!([txid, "Invoice 7", vout(&tx)])).await;
    a_while().await;
    (office, tx)
}

async fn bump(office: &Office, member: usize, tx: &Transaction) -> Transaction {
    let bumped = office.call(member, "bumpfee", json!([tx.compute_txid()])).await;
    a_while().await;
    office.transaction(member, &bumped["txid"]).await
}

async fn note_in_statement(office: &Office, tx: &Transaction) -> String {
    a_while().await;
    office.booked(tx).await[0].split(',').nth(3).unwrap().trim_matches('"').to_owned()
}

async fn found(office: &Office, word: &str) -> Value {
    let mut listed = office.call(2, "listhistory", json!([{"search": word, "grouped": true}])).await;
    assert_eq!(listed["transactions"].as_array().unwrap().len(), 1, "{listed}");
    listed["transactions"][0].take()
}

#[keyless_sim::test]
async fn a_note_follows_bumps_by_other_members_into_the_archive_and_can_be_changed_there() {
    let (mut office, first) = noted_payment().await;
    let last = bump(&office, 2, &bump(&office, 1, &first).await).await;
    let txid = last.compute_txid();
    let change = OutPoint::new(txid, 1 - vout(&last) as u32);
    office.0.chain.mine_only(&[last.clone(), spend(&[change], &[(&stranger(1), 1_000)])]);
    office.restart_last().await;
    assert_eq!(note_in_statement(&office, &last).await, "May / Invoice 7");
    let row = found(&office, "invoice").await;
    assert!(row["txid"] == json!(txid) && row["details"][0]["note"] == "Invoice 7", "{row}");
    let written = office.call(0, "getnotes", json!([first.compute_txid()])).await;
    let shown = office.call(2, "getnotes", json!([txid])).await;
    assert!(shown[1]["author"].is_string() && shown[1]["author"] == written[1]["author"], "{shown}");
    let labels = office.call(1, "exportlabels", json!([])).await;
    assert!(labels.as_str().unwrap().contains(&format!(r#"{txid}:{}","label":"Invoice 7""#, vout(&last))), "{labels}");

    for (version, text, of_output, expected) in [
        (&last, "Invoice 8", true, "May / Invoice 8"),
        (&first, "Invoice 9", true, "May / Invoice 9"),
        (&first, "June", false, "June / Invoice 9"),
        (&last, "", true, "June"),
        (&last, "", false, ""),
    ] {
        office.call(1, "setnote", json!([version.compute_txid(), text, of_output.then(|| vout(version))])).await;
        assert_eq!(note_in_statement(&office, &last).await, expected);
    }
}

#[keyless_sim::test]
async fn an_original_that_confirms_after_all_has_the_note_of_its_bump() {
    let (office, first) = noted_payment().await;
    let bumped = bump(&office, 1, &first).await;
    office.call(2, "setnote", json!([bumped.compute_txid(), "Invoice 8", vout(&bumped)])).await;
    office.0.chain.mine_only(std::slice::from_ref(&first));
    assert_eq!(note_in_statement(&office, &first).await, "May / Invoice 8");
}

#[keyless_sim::test]
async fn only_a_version_of_the_payment_takes_its_notes() {
    let (office, first) = noted_payment().await;
    let [mut cheaper, mut payjoin] = [first.clone(), first.clone()];
    cheaper.output[vout(&first)].value -= Amount::from_sat(900);
    cheaper.output.reverse();
    payjoin.input.push(TxIn { previous_output: foreign_coin(0), ..TxIn::default() });
    payjoin.output[vout(&first)].value += Amount::ONE_BTC;
    payjoin.output.push(TxOut { value: Amount::ONE_BTC, script_pubkey: stranger(1) });
    let (coin, change) = (first.input[0].previous_output, office.own_script().await);
    let next_invoice = spend(&[coin], &[(&stranger(0), 200_000_000), (&change, 299_000_000)]);
    for (tx, note) in [(cheaper, "May / Invoice 7"), (payjoin, "May / Invoice 7"), (next_invoice, "")] {
        office.0.chain.mine_only(std::slice::from_ref(&tx));
        assert_eq!(note_in_statement(&office, &tx).await, note);
        assert!(office.booked(&tx).await[0].contains(&address(&stranger(0))));
        office.0.chain.disconnect_tip(false);
    }
}

#[keyless_sim::test]
async fn notes_follow_a_deposit_that_its_sender_speeds_up() {
    let office = Office(Cluster::with_wallet(3).await);
    let (own, coin) =
        (office.own_script().await, OutPoint::new(office.0.chain.mine(&stranger(0))[0].compute_txid(), 0));
    let mut slow = spend(&[coin], &[(&own, 7_000), (&stranger(1), 9_000)]);
    slow.input[0].witness = Witness::from_slice(&[[1]]);
    office.0.chain.send_raw(&slow).unwrap();
    office.call(0, "setnote", json!([slow.compute_txid(), "Refund"])).await;
    office.call(1, "setnote", json!([slow.compute_txid(), "Order 3", 0])).await;
    let fast = spend(&[coin], &[(&stranger(2), 8_000), (&own, 7_000)]);
    office.0.chain.mine_only(std::slice::from_ref(&fast));
    assert_eq!(note_in_statement(&office, &fast).await, "Refund / Order 3");
    assert_eq!(found(&office, "refund").await["txid"], json!(fast.compute_txid()));
    assert_eq!(office.call(2, "listcoins", json!([])).await["coins"][0]["note"], "Order 3");
}
