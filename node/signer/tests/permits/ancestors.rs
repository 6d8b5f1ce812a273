//! Coins of transactions that this node's mempool lacks.

use bitcoin::consensus::serialize;
use bitcoin::{Amount, OutPoint, Transaction};
use keyless_signer::validate::checked::Checked;
use keyless_signer::wire::blob::Blob;
use keyless_signer::wire::facts::Topic;
use tss_wallet::MemberId;
use tss_wallet::wallet::keychain::AddressType;

use crate::member::{FEE, Member, Payment, member_ids, transaction, wallet};

/// A payment and its parent. The member knows only the coin that the parent spends.
fn payment_with_parent(member: &Member) -> (Payment, Transaction) {
    let mut payment = member.payment(AddressType::Bech32);
    member.chain.coins.lock().insert(payment.outpoint(), payment.coin.clone());
    let parent = transaction(payment.outpoint(), payment.coin.clone());
    payment.tx.input[0].previous_output = OutPoint::new(parent.compute_txid(), 0);
    (payment, parent)
}

fn proven_fee(member: &Member, coordinator: MemberId, payment: &Payment) -> Option<Amount> {
    let checked = Checked::new(&member.chain, &member.signer, coordinator, &payment.subject(), None).unwrap();
    checked.spend.as_ref().unwrap().fee
}

#[test]
fn a_false_transaction_report_does_not_hide_a_true_one() {
    let [member] = &wallet();
    let [_, honest, liar] = member_ids();
    let (payment, parent) = payment_with_parent(member);
    let txid = parent.compute_txid();
    let report = |author, bytes| member.replica.publish(author, Topic::TRANSACTION, txid.as_ref(), &Blob(bytes));

    report(liar, serialize(&payment.tx));
    assert_eq!(proven_fee(member, honest, &payment), None);

    report(honest, serialize(&parent));
    for false_report in [serialize(&payment.tx), b"no transaction".to_vec()] {
        report(liar, false_report);
        assert_eq!(proven_fee(member, honest, &payment), Some(FEE));
    }
}

#[test]
fn a_relayed_parent_serves_only_its_senders_requests() {
    let [member] = &wallet();
    let [_, sender, third] = member_ids();
    let (payment, parent) = payment_with_parent(member);

    member.signer.relayed().keep(sender, parent);
    assert_eq!(proven_fee(member, sender, &payment), Some(FEE));
    assert_eq!(proven_fee(member, third, &payment), None);
}
