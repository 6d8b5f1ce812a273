//! Other members' transactions that cannot go to the mempool yet, because this member's chain or facts are behind.
//!
//! They are kept only in memory and not for long, with limits on number and size for each sender. The replicated
//! facts bring back one that is lost here. Every retry passes the broadcast gate again.

use std::collections::BTreeMap;

use bitcoin::Transaction;
use tss_wallet::{MemberId, WalletId};

/// The maximum number and total size of the transactions kept per sender.
const MAX_PAYMENTS: usize = 1_000;
const MAX_BYTES: usize = 2 << 20;

/// What a deferred transaction waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    Block,
    Facts,
}

/// A transaction that a member has sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Relayed {
    pub from: MemberId,
    pub wallet: WalletId,
    pub transaction: Transaction,
}

#[derive(Default)]
pub struct DeferredTransactions(BTreeMap<MemberId, Payments>);

#[derive(Default)]
struct Payments {
    /// In order of arrival, which puts parents first.
    all: Vec<(Relayed, Awaited)>,
    bytes: usize,
}

impl DeferredTransactions {
    /// Keeps a transaction if its sender is within its limits.
    pub(crate) fn keep(&mut self, relayed: Relayed, awaited: Awaited) {
        let bytes = relayed.transaction.total_size();
        let Payments { all, bytes: sum } = self.0.entry(relayed.from).or_default();
        let fits = all.len() < MAX_PAYMENTS && sum.saturating_add(bytes) <= MAX_BYTES;
        if fits && all.iter().all(|(kept, _)| *kept != relayed) {
            *sum += bytes;
            all.push((relayed, awaited));
        }
    }

    /// Removes and returns the transactions that are to be retried.
    pub(crate) fn take(&mut self, is_due: impl Fn(WalletId, Awaited) -> bool) -> Vec<Relayed> {
        let mut due = Vec::new();
        for Payments { all, bytes } in self.0.values_mut() {
            for (relayed, _) in all.extract_if(.., |(relayed, awaited)| is_due(relayed.wallet, *awaited)) {
                *bytes -= relayed.transaction.total_size();
                due.push(relayed);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::absolute::LockTime;
    use bitcoin::transaction::Version;
    use bitcoin::{Amount, ScriptBuf, TxOut};

    use super::*;

    const LIAR: MemberId = MemberId([2; 32]);
    const HONEST: MemberId = MemberId([3; 32]);

    fn relayed(from: MemberId, number: u32, bytes: usize) -> Relayed {
        let script_pubkey = ScriptBuf::from_bytes(vec![0x6a; bytes]);
        let transaction = Transaction {
            version: Version::TWO,
            lock_time: LockTime::from_consensus(number),
            input: Vec::new(),
            output: vec![TxOut { value: Amount::ZERO, script_pubkey }],
        };
        Relayed { from, wallet: WalletId([1; 32]), transaction }
    }

    #[test]
    fn a_limited_number_is_kept_once_each_and_in_order_until_due() {
        let mut deferred = DeferredTransactions::default();
        for number in 0..4_000 {
            deferred.keep(relayed(LIAR, number / 2, 0), Awaited::Block);
        }
        assert!(deferred.take(|_, awaited| awaited == Awaited::Facts).is_empty());
        let expected: Vec<_> = (0..).take(MAX_PAYMENTS).map(|number| relayed(LIAR, number, 0)).collect();
        assert_eq!(deferred.take(|_, _| true), expected);
        assert!(deferred.take(|_, _| true).is_empty());
    }

    #[test]
    fn large_payments_of_one_sender_take_no_more_than_its_bytes_and_nothing_of_another() {
        let mut deferred = DeferredTransactions::default();
        for _ in 0..2 {
            for number in 0..100 {
                deferred.keep(relayed(LIAR, number, 200_000), Awaited::Block);
            }
            deferred.keep(relayed(HONEST, 0, 200_000), Awaited::Block);
            let kept = deferred.take(|_, _| true);
            assert_eq!([LIAR, HONEST].map(|member| kept.iter().filter(|kept| kept.from == member).count()), [10, 1]);
        }
    }
}
