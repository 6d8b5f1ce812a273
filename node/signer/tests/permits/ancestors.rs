//! Coins of transactions that this node's mempool lacks.

use bitcoin::OutPoint;
use bitcoin::consensus::serialize;
use keyless_signer::validate::checked::Checked;
use keyless_signer::wire::blob::Blob;
use keyless_signer::wire::facts::Topic;
use tss_wallet::wallet::keychain::AddressType;

use crate::member::{FEE, member_ids, transaction, wallet};

#[test]
fn a_false_transaction_report_does_not_hide_a_true_one() {
    let [member] = wallet();
    let [_, honest, liar] = member_ids();
    let mut payment = member.payment(AddressType::Bech32);
    member.chain.coins.lock().insert(payment.outpoint(), payment.coin.clone());
    let parent = transaction(payment.outpoint(), payment.coin.clone());
    let txid = parent.compute_txid();
    payment.tx.input[0].previous_output = OutPoint::new(txid, 0);

    let report = |author, bytes| member.replica.publish(author, Topic::TRANSACTION, txid.as_ref(), &Blob(bytes));
    let proven_fee = || {
        let checked = Checked::new(&member.chain, &member.signer, honest, &payment.subject(), None).unwrap();
        checked.spend.as_ref().unwrap().fee
    };
    report(liar, serialize(&payment.tx));
    assert_eq!(proven_fee(), None);

    report(honest, serialize(&parent));
    for false_report in [serialize(&payment.tx), b"no transaction".to_vec()] {
        report(liar, false_report);
        assert_eq!(proven_fee(), Some(FEE));
    }
}
