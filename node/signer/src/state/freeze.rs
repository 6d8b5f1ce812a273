//! Whether a wallet is frozen on this member.
//!
//! The record has its own row, so no change to another member's facts lifts a freeze. A freeze takes effect even if the row
//! cannot be written; lifting one does not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use crate::error::state::StateError;
use crate::policy::enforcer::PolicyEnforcer;
use crate::schema::keys::FREEZES;
use crate::schema::rows;
use crate::wire::freeze::{Freeze, FreezeRecord, ObeyedFreeze};

struct State {
    current: FreezeRecord,
    stored: FreezeRecord,
    /// For each author, the member from which its latest freeze arrived. After a restart only the audit log has that.
    relays: BTreeMap<MemberId, MemberId>,
}

/// The freezes of one wallet on this member.
pub struct Freezes {
    enforcer: Arc<PolicyEnforcer>,
    state: Mutex<State>,
    /// Follows the current record, so that signing takes no lock.
    is_frozen: AtomicBool,
    /// This member was just restored or has just joined, and has not caught up with the others.
    is_recovering: AtomicBool,
}

impl Freezes {
    pub(crate) fn open(enforcer: &Arc<PolicyEnforcer>) -> Result<Self, StateError> {
        let stored: FreezeRecord = rows::get(&enforcer.db, "the record of freezes", FREEZES)?.unwrap_or_default();
        Ok(Self {
            enforcer: Arc::clone(enforcer),
            is_frozen: AtomicBool::new(stored.is_frozen()),
            is_recovering: AtomicBool::new(false),
            state: Mutex::new(State { current: stored.clone(), stored, relays: BTreeMap::new() }),
        })
    }

    /// Whether any freeze is in force.
    pub fn is_frozen(&self) -> bool {
        self.is_frozen.load(Ordering::SeqCst)
    }

    /// A copy of the current record, which may not be durable yet.
    pub fn record(&self) -> FreezeRecord {
        self.state.lock().current.clone()
    }

    /// Changes the record in memory. [`Self::store`] makes the change durable.
    fn change<T>(&self, change: impl FnOnce(&mut FreezeRecord) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state.current);
        self.is_frozen.store(state.current.is_frozen(), Ordering::SeqCst);
        result
    }

    /// The member from which an author's latest freeze arrived, if it did since the wallet was opened.
    pub fn relay(&self, author: &MemberId) -> Option<MemberId> {
        self.state.lock().relays.get(author).copied()
    }

    /// Puts a freeze in force. Returns false if it, or a later one of its author, is already known.
    pub fn obey(&self, author: MemberId, freeze: Freeze, relay: MemberId) -> bool {
        let is_new = self.change(|record| {
            // The co-signer drops a peer's freeze with so high a number, so the last number is a local freeze's. That must hold even
            // if an earlier version has stored the number.
            let is_new = freeze.number > record.latest(&author) || freeze.number == u64::MAX;
            if is_new {
                record.obeyed.insert(author, ObeyedFreeze { freeze, is_lifted: false });
            }
            is_new
        });
        if is_new {
            self.state.lock().relays.insert(author, relay);
        }
        is_new
    }

    /// Lets [`Self::recover_lifted`] take effect, after a restore or on joining.
    pub fn begin_recovery(&self) {
        self.is_recovering.store(true, Ordering::SeqCst);
    }

    /// Notes that this member has caught up with the others.
    pub fn end_recovery(&self) {
        self.is_recovering.store(false, Ordering::SeqCst);
    }

    /// Whether this member is still relearning which freezes it had lifted.
    pub fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::SeqCst)
    }

    /// Records a freeze that this member had lifted before it lost its disk, so that it does not obey it again. Returns false, and
    /// does nothing, outside a recovery or while a freeze of that author is in force.
    pub fn recover_lifted(&self, author: MemberId, freeze: Freeze) -> bool {
        self.change(|record| {
            let is_new = self.is_recovering()
                && freeze.number > record.latest(&author)
                && record.obeyed.get(&author).is_none_or(|known| known.is_lifted);
            if is_new {
                record.obeyed.insert(author, ObeyedFreeze { freeze, is_lifted: true });
            }
            is_new
        })
    }

    /// Keeps an author's freezes up to this number from ever taking effect. One that is in force stays so.
    pub fn ignore(&self, author: MemberId, number: u64) {
        self.change(|record| {
            let latest = record.ignored.entry(author).or_default();
            *latest = number.max(*latest);
        });
    }

    /// Merges the record of another copy of this share, which this process had open.
    pub fn merge(&self, other: FreezeRecord) {
        other.ignored.into_iter().for_each(|(author, number)| self.ignore(author, number));

        // The later freeze wins. Of two copies of one freeze, the lifted one is the later.
        let order = |obeyed: &ObeyedFreeze| (obeyed.freeze.number, obeyed.is_lifted);
        self.change(|record| {
            for (author, obeyed) in other.obeyed {
                if record.obeyed.get(&author).map(order) < Some(order(&obeyed)) {
                    record.obeyed.insert(author, obeyed);
                }
            }
        });
    }

    /// Durably lifts every freeze. Returns false if none was in force.
    pub fn lift(&self) -> Result<bool, StateError> {
        let mut state = self.state.lock();
        let mut lifted = state.current.clone();
        lifted.obeyed.values_mut().for_each(|obeyed| obeyed.is_lifted = true);
        self.write(&mut state.stored, &lifted)?;
        state.current = lifted;
        Ok(self.is_frozen.swap(false, Ordering::SeqCst))
    }

    /// Makes the record durable, if it has changed.
    pub fn store(&self) -> Result<(), StateError> {
        let State { current, stored, .. } = &mut *self.state.lock();
        self.write(stored, current)
    }

    fn write(&self, stored: &mut FreezeRecord, record: &FreezeRecord) -> Result<(), StateError> {
        if stored == record {
            return Ok(());
        }

        let mut batch = Batch::new();
        batch.put(Family::Claims, FREEZES, rows::encoded(&self.enforcer.db, record)?);
        if record.is_frozen() && !stored.is_frozen() {
            // Rollback detection then stops a copy of the disk from before the freeze.
            self.enforcer.write_counted(batch)?;
        } else {
            self.enforcer.db.write(&batch, Sync::Yes)?;
        }
        stored.clone_from(record);
        Ok(())
    }
}
