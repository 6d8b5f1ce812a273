//! Where the ledger and the UTXO set disagree, and when the two must be compared.

use std::collections::BTreeMap;

use bitcoin::{OutPoint, Txid};
use serde::{Deserialize, Serialize};

use super::Gaps;
use crate::wallet::Wallet;
use crate::wallet::coverage::REORG_MARGIN;
use crate::wallet::ledger::order::height_of;
use crate::wallet::record::{TxRecord, TxState};
use crate::wallet::storage::StorageError;

/// How much of the ledger to compare with the UTXO set. Each includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Check {
    /// The transactions given to [`Wallet::suspect`].
    Suspects,
    /// Every unspent coin.
    Coins,
    /// Every unconfirmed transaction, and the coins that the ledger may lack.
    Everything,
}

/// A disagreement between the ledger and the UTXO set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The UTXO set has this coin of the wallet, and the ledger has not confirmed it.
    Unlisted(OutPoint),
    /// The ledger has this confirmed coin, and the UTXO set does not.
    Spent(OutPoint),
    /// This inactive transaction may have been mined, or double-spent by a block.
    Stranded(Txid),
    /// The same, but it holds coins of the wallet, and the blocks that would tell are pruned.
    Freezing(Txid),
}

/// Each doubt with the lowest block that can resolve it.
pub type Doubts = BTreeMap<Doubt, u32>;

/// A comparison that has yet to finish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DueCheck {
    check: Check,
    /// The widest one that was required after this one began.
    next: Option<Check>,
}

impl Gaps {
    pub(in crate::wallet) fn require_check(&mut self, check: Check) {
        let due = self.due_check.get_or_insert(DueCheck { check, next: None });
        (due.check, due.next) = (due.check.max(check), due.next.max(Some(check)));
        if self.stored.check < Some(check) {
            self.edit().check = Some(check);
        }
    }

    /// The comparison that has yet to finish.
    pub fn due_check(&self) -> Option<Check> {
        self.due_check.map(|due| due.check)
    }

    pub fn is_suspect(&self, txid: &Txid) -> bool {
        self.stored.suspects.contains(txid)
    }
}

impl Wallet {
    /// Notes that a block may have double-spent a transaction before the ledger had it.
    pub fn suspect(&mut self, txid: Txid) -> Result<(), StorageError> {
        self.gaps.edit().suspects.insert(txid);
        self.gaps.require_check(Check::Suspects);
        self.store_gaps()
    }

    /// The lowest block that can confirm or double-spend a transaction, if its place in a shared history tells.
    pub fn lowest_height_of(&self, record: &TxRecord) -> Option<u32> {
        let birth_height = self.sharing.as_ref()?.birth_height;
        let height = height_of(record.order).saturating_sub(REORG_MARGIN);
        // Another member has chosen the place of a suspect.
        if self.gaps.is_suspect(&record.txid) { Some(height.max(birth_height)) } else { (height > 0).then_some(height) }
    }

    /// Begins the comparison that is due. It stays due until [`Self::finish_check`].
    pub fn begin_check(&mut self) -> Option<Check> {
        let due = self.gaps.due_check.as_mut()?;
        due.next = None;
        Some(due.check)
    }

    pub fn add_doubts(&mut self, doubts: Doubts) {
        self.gaps.doubts.extend(doubts);
    }

    /// Ends a comparison. While any doubt remains, each load repeats it.
    pub fn finish_check(&mut self, remaining: Doubts) -> Result<(), StorageError> {
        self.gaps.doubts = remaining;
        self.gaps.due_check = self.gaps.due_check.and_then(|due| due.next).map(|check| DueCheck { check, next: None });
        self.drop_resolved_doubts();
        self.store_gaps()
    }

    /// The doubts that the ledger has not resolved.
    pub fn doubts(&self) -> impl Iterator<Item = (Doubt, u32)> {
        self.gaps.doubts.iter().map(|(doubt, height)| (*doubt, *height)).filter(|(doubt, _)| !self.resolves(*doubt))
    }

    /// Forgets doubts up to the first unresolved one. Returns whether there is one.
    pub fn drop_resolved_doubts(&mut self) -> bool {
        while let Some((doubt, _)) = self.gaps.doubts.first_key_value() {
            if !self.resolves(*doubt) {
                return true;
            }
            self.gaps.doubts.pop_first();
        }
        if self.gaps.due_check.is_none() && self.gaps.stored.check.is_some() {
            let stored = self.gaps.edit();
            (stored.check, stored.suspects) = Default::default();
        }
        false
    }

    /// Whether the ledger no longer says what a doubt holds against it.
    pub fn resolves(&self, doubt: Doubt) -> bool {
        let state = |txid: Txid| self.ledger.find(&txid).map(|record| record.state);
        let is_confirmed = |coin: OutPoint| matches!(state(coin.txid), Some(TxState::Confirmed(_)));
        match doubt {
            Doubt::Unlisted(coin) => is_confirmed(coin) && self.ledger.own_output(coin).is_some(),
            Doubt::Spent(coin) => !is_confirmed(coin) || self.ledger.spenders(coin).any(TxRecord::is_confirmed),
            Doubt::Stranded(txid) => !matches!(state(txid), Some(TxState::Inactive { .. })),
            Doubt::Freezing(txid) => self.ledger.find(&txid).is_none_or(|record| {
                // A parent that arrives later may show that the stranger's coin is the wallet's.
                let is_all_own = record.spent_coins().all(|coin| self.ledger.own_output(coin).is_some());
                is_all_own || record.state != TxState::Inactive { abandoned: false }
            }),
        }
    }
}
