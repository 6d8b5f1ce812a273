//! What other members have published about requests.

use bitcoin::{Amount, ScriptBuf};
use keyless_signer::records::record::{self, Record};
use keyless_signer::records::rejections;
use keyless_signer::wire::request_facts::{ANSWER, Ask, OperatorAnswer, PAYMENT, RequestKind};
use tss_wallet::invoice::Invoice;
use tss_wallet::roster::MAX_MEMBERS;

use crate::fakes::NOW;
use crate::member::{FEE, Member, member_ids, new_outpoint, wallet};

const REQUEST: [u8; 32] = [7; 32];

fn rows(recipient: u8) -> Vec<(ScriptBuf, Amount)> {
    vec![(vec![recipient].into(), Amount::ONE_BTC)]
}

/// The record of another member's payment to recipient 1.
fn published_payment(member: &Member, operators: usize) -> Record {
    let [_, asker, _] = member_ids();
    let kind = RequestKind::Payment { txid: new_outpoint().txid, recipients: rows(1), fee: Some(FEE) };
    let ask =
        Ask { kind, asked: NOW, expires: NOW + 60, is_stored: false, operators: vec![asker; operators], ending: None };
    member.learn(asker, PAYMENT, &REQUEST, &ask);
    record::payment_of(&member.signer, &REQUEST, &asker).unwrap()
}

#[test]
fn a_record_lists_at_most_the_operators_of_two_full_rosters() {
    let [member] = &wallet();
    assert_eq!(published_payment(member, 3 * MAX_MEMBERS).operators.len(), 2 * MAX_MEMBERS);
}

#[test]
fn an_earlier_rejection_is_found_by_its_transaction_or_by_its_invoice() {
    let [member] = &wallet();
    let before = [published_payment(member, 1)];
    member.learn(member.id(), ANSWER, &REQUEST, &OperatorAnswer { rejection: Some("no".to_owned()) });

    let (same_txid, _) = before[0].payment().unwrap();
    let other_txid = new_outpoint().txid;
    for (txid, recipient, count) in [(same_txid, 2, 1), (other_txid, 1, 1), (other_txid, 2, 0)] {
        let invoice = Invoice::paid(&rows(recipient), Some(FEE));
        assert_eq!(rejections::earlier(&member.signer, &before, txid, &invoice, NOW).len(), count);
    }
}
