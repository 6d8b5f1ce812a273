//! Other members' transactions that this node's mempool cannot accept yet because its chain is behind.
//!
//! They are kept only in memory and not for long, with limits on number and size for each sender. The replicated
//! facts bring back one that is lost here.

use std::collections::BTreeMap;

use bitcoin::{Transaction, Txid};
use tss_wallet::MemberId;

use crate::error::reject_code::RejectCode;

/// The maximum number and total size of the transactions kept per sender.
const MAX_PAYMENTS: usize = 1_000;
const MAX_BYTES: usize = 2 << 20;

#[derive(Default)]
pub struct DeferredTransactions(BTreeMap<MemberId, Payments>);

#[derive(Default)]
struct Payments {
    all: BTreeMap<Txid, Transaction>,
    bytes: usize,
}

impl DeferredTransactions {
    /// Keeps a transaction if its rejection may be temporary and its sender is within its limits.
    pub fn keep(&mut self, from: MemberId, transaction: Transaction, refusal: &str) {
        if !RejectCode::of(refusal).may_pass_later() {
            return;
        }
        let (txid, bytes) = (transaction.compute_txid(), transaction.total_size());
        let Payments { all, bytes: sum } = self.0.entry(from).or_default();
        let fits = all.len() < MAX_PAYMENTS && sum.saturating_add(bytes) <= MAX_BYTES;
        if fits && !all.contains_key(&txid) {
            *sum += bytes;
            all.insert(txid, transaction);
        }
    }

    /// Removes and returns all transactions with their senders, to be retried.
    pub fn take(&mut self) -> Vec<(MemberId, Transaction)> {
        let of_each = std::mem::take(&mut self.0).into_iter();
        of_each.flat_map(|(from, payments)| payments.all.into_values().map(move |payment| (from, payment))).collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use bitcoin::absolute::LockTime;
    use bitcoin::transaction::Version;
    use bitcoin::{Amount, ScriptBuf, TxOut};

    use super::*;

    const LIAR: MemberId = MemberId([2; 32]);
    const HONEST: MemberId = MemberId([3; 32]);
    const MISSING: &str = "bad-txns-inputs-missingorspent";

    fn transaction(number: u32, bytes: usize) -> Transaction {
        let script_pubkey = ScriptBuf::from_bytes(vec![0x6a; bytes]);
        Transaction {
            version: Version::TWO,
            lock_time: LockTime::from_consensus(number),
            input: Vec::new(),
            output: vec![TxOut { value: Amount::ZERO, script_pubkey }],
        }
    }

    #[test]
    fn only_what_time_may_cure_is_kept_and_not_without_end() {
        let mut deferred = DeferredTransactions::default();
        deferred.keep(LIAR, transaction(1, 0), "insufficient fee, rejecting replacement");
        assert!(deferred.take().is_empty());
        for number in 0..2_000 {
            deferred.keep(LIAR, transaction(number, 0), MISSING);
        }
        assert_eq!(deferred.take().len(), MAX_PAYMENTS);
        assert!(deferred.take().is_empty());
    }

    #[test]
    fn large_payments_of_one_sender_take_no_more_than_its_bytes_and_nothing_of_another() {
        let mut deferred = DeferredTransactions::default();
        for number in 0..100 {
            deferred.keep(LIAR, transaction(number, 200_000), MISSING);
        }
        deferred.keep(LIAR, transaction(0, 200_000), MISSING);
        deferred.keep(HONEST, transaction(0, 200_000), MISSING);
        let kept = deferred.take();
        let of = |member| kept.iter().filter(move |(from, _)| *from == member).map(|(_, payment)| payment.total_size());
        assert!(of(LIAR).sum::<usize>() <= MAX_BYTES && of(LIAR).count() == 10);
        assert_eq!(of(HONEST).count(), 1);
    }
}
