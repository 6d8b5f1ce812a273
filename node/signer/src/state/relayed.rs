//! The latest transactions that other members have relayed. A request may spend from one that this node's mempool lacks.
//!
//! They are unverified, and kept only in memory, within limits for each sender.

use std::collections::{BTreeMap, VecDeque};

use bitcoin::{Transaction, Txid};
use parking_lot::Mutex;
use tss_wallet::MemberId;

const MAX_TRANSACTIONS: usize = 256;
const MAX_BYTES: usize = 1 << 20;

struct Kept {
    txid: Txid,
    bytes: usize,
    transaction: Transaction,
}

/// One wallet's relayed transactions, by sender.
#[derive(Default)]
pub struct RelayedTransactions(Mutex<BTreeMap<MemberId, VecDeque<Kept>>>);

impl RelayedTransactions {
    /// Adds a transaction, and drops the sender's oldest ones beyond the limits.
    pub fn keep(&self, from: MemberId, transaction: Transaction) {
        let txid = transaction.compute_txid();
        let mut senders = self.0.lock();
        let all = senders.entry(from).or_default();
        all.retain(|kept| kept.txid != txid);
        all.push_back(Kept { txid, bytes: transaction.total_size(), transaction });
        while all.len() > MAX_TRANSACTIONS || all.iter().map(|kept| kept.bytes).sum::<usize>() > MAX_BYTES {
            all.pop_front();
        }
    }

    /// A transaction that this sender has relayed.
    pub fn get(&self, from: &MemberId, txid: &Txid) -> Option<Transaction> {
        self.0.lock().get(from)?.iter().find(|kept| kept.txid == *txid).map(|kept| kept.transaction.clone())
    }
}
