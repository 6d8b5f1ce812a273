//! Takes over the transactions, address book and coin locks that another wallet program recorded for the same scripts.
//!
//! Adoption only adds: nothing that this wallet has recorded is lost, so it can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::{OutPoint, ScriptBuf, Txid};

use super::Wallet;
use super::labels::AddressEntry;
use super::outbox::{Change, Origin, notes_of};
use super::record::{TxRecord, TxState};
use super::storage::{Durability, StorageError, Write};

/// The records of another wallet.
#[derive(Debug, Clone, Default)]
pub struct ForeignRecords {
    /// Oldest first; their `order` fields are ignored. Every block that a state names is in the active chain.
    pub transactions: Vec<TxRecord>,
    pub addresses: BTreeMap<ScriptBuf, AddressEntry>,
    pub locked_coins: Vec<OutPoint>,
}

impl Wallet {
    /// Adds another wallet's records, in one durable write. Import its descriptors first, and afterwards rescan the
    /// blocks that it had not seen.
    pub fn adopt(&mut self, records: ForeignRecords) -> Result<(), StorageError> {
        let oldest = records.transactions.iter().map(TxRecord::time).min();
        self.meta.birth_time = self.meta.birth_time.min(oldest.unwrap_or(u64::MAX));
        let txids: Vec<Txid> = records.transactions.iter().map(|record| record.txid).collect();
        self.adopt_transactions(records.transactions);
        let mut writes = self.adopt_addresses(records.addresses)?;
        let notes: Vec<Change> = txids.iter().filter_map(|txid| self.ledger.get(txid)).flat_map(notes_of).collect();
        for change in notes {
            writes.extend(self.share(Origin::Observed, change)?);
        }
        for coin in records.locked_coins {
            if !self.ledger.is_spent(coin) {
                self.locks.lock(coin, true);
                writes.extend(self.lock_rows(coin)?);
            }
        }
        writes.push(self.meta_row()?);
        self.ledger.changed();
        self.store_changes(writes, Durability::Promise)
    }

    fn adopt_transactions(&mut self, foreign: Vec<TxRecord>) {
        // The foreign order applies to the transactions that the other wallet saw first.
        let mut placed = Vec::new();
        for mut record in foreign {
            let Some(own) = self.ledger.get(&record.txid) else {
                placed.push(record);
                continue;
            };
            let mut merged = own.clone();
            complete(&mut merged, &mut record);
            if record.time_received < merged.time_received {
                placed.push(TxRecord { time_received: record.time_received, time_smart: record.time_smart, ..merged });
            } else if merged != *own {
                self.ledger.force_state(merged.txid, merged.state);
                self.ledger.edit(&record.txid, |own| *own = merged);
            }
        }
        let Some(earliest) = placed.iter().map(TxRecord::time).min() else { return };
        let moved: BTreeSet<Txid> = placed.iter().map(|record| record.txid).collect();
        let others = self.ledger.ordered().filter(|record| !moved.contains(&record.txid));
        let later: Vec<TxRecord> = others.skip_while(|record| record.time() <= earliest).cloned().collect();
        for txid in moved.iter().chain(later.iter().map(|record| &record.txid)) {
            self.ledger.remove(txid);
        }
        let next_order = self.ledger.ordered().next_back().map_or(0, |last| last.order + 1);
        for (order, record) in (next_order..).zip(merge_by_time(later, placed)) {
            let txid = record.txid;
            self.ledger.insert(TxRecord { order, ..record }, &mut self.keys);
            // Marks the record as changed.
            self.ledger.edit(&txid, |_| ());
        }
    }

    /// A label that is set here and not empty stays.
    fn adopt_addresses(&mut self, addresses: BTreeMap<ScriptBuf, AddressEntry>) -> Result<Vec<Write>, StorageError> {
        let mut writes = Vec::with_capacity(addresses.len());
        for (script, entry) in addresses {
            if let Some(label) = entry.label.filter(|_| self.book.label(&script).is_none_or(str::is_empty)) {
                self.book.set(&script, &label, entry.purpose);
            }
            if entry.spent {
                self.book.set_spent(&script, true);
            }
            writes.extend(self.label_rows(&script, Origin::Observed)?);
        }
        Ok(writes)
    }
}

/// Fills in what a record lacks from the other wallet's record of the same transaction.
fn complete(own: &mut TxRecord, foreign: &mut TxRecord) {
    own.comment = own.comment.take().or(foreign.comment.take());
    own.comment_to = own.comment_to.take().or(foreign.comment_to.take());
    own.replaces = own.replaces.or(foreign.replaces);
    own.replaced_by = own.replaced_by.or(foreign.replaced_by);
    if own.state == (TxState::Inactive { abandoned: false }) || (own.is_inactive() && foreign.is_confirmed()) {
        own.state = foreign.state;
    }
}

/// Interleaves two lists by time, and keeps the order within each.
fn merge_by_time(own: Vec<TxRecord>, foreign: Vec<TxRecord>) -> Vec<TxRecord> {
    let mut merged = Vec::with_capacity(own.len() + foreign.len());
    let mut own = own.into_iter().peekable();
    for record in foreign {
        merged.extend(std::iter::from_fn(|| own.next_if(|own| own.time() <= record.time())));
        merged.push(record);
    }
    merged.extend(own);
    merged
}
