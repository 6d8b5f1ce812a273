//! The durable record of members that were removed in an epoch of which this member has no share.

pub mod rules;

use std::sync::Arc;

use parking_lot::Mutex;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, PublicKeys, WalletDb};

use crate::error::state::StateError;
use crate::schema::keys::REMOVED;
use crate::schema::rows;
use crate::state::removals::rules::{EpochMembers, Removals};

impl From<&PublicKeys> for EpochMembers<MemberId> {
    fn from(keys: &PublicKeys) -> Self {
        Self {
            epoch: keys.epoch,
            members: keys.roster.members().iter().copied().collect(),
            holders: keys.holders().filter_map(|party| keys.roster.member(party).copied()).collect(),
        }
    }
}

struct State {
    in_force: Removals<MemberId>,
    /// Differs from `in_force` after a failed write.
    stored: Removals<MemberId>,
}

/// One wallet's [`Removals`], in memory and on the disk.
pub struct RemovalStore {
    db: Arc<WalletDb>,
    state: Mutex<State>,
}

impl RemovalStore {
    pub(crate) fn open(db: &Arc<WalletDb>) -> Result<Self, StateError> {
        let stored: Removals<MemberId> = rows::get(db, "the list of removed members", REMOVED)?.unwrap_or_default();
        Ok(Self { db: Arc::clone(db), state: Mutex::new(State { in_force: stored.clone(), stored }) })
    }

    /// The removals that apply to a share of these keys.
    pub fn for_share(&self, own: &PublicKeys) -> Removals<MemberId> {
        let mut removals = self.state.lock().in_force.clone();
        if !removals.is_empty() {
            removals.enter(&own.into());
        }
        removals
    }

    /// Changes the record durably. If the write fails, the change still applies, and the next call stores it.
    pub fn update(&self, change: impl FnOnce(&mut Removals<MemberId>)) -> Result<(), StateError> {
        let state = &mut *self.state.lock();
        change(&mut state.in_force);
        if state.in_force != state.stored {
            self.write(&state.in_force)?;
            state.stored.clone_from(&state.in_force);
        }
        Ok(())
    }

    /// Stores a change whose write has failed.
    pub fn retry_write(&self) {
        if let Err(error) = self.update(|_| {}) {
            tracing::debug!(%error, "the list of removed members is still not stored");
        }
    }

    /// Overrides a removal, unless the write fails.
    pub fn readmit(&self, member: &MemberId) -> Result<(), StateError> {
        let mut state = self.state.lock();
        let mut next = state.in_force.clone();
        if next.readmit(member) {
            self.write(&next)?;
            *state = State { in_force: next.clone(), stored: next };
        }
        Ok(())
    }

    fn write(&self, removals: &Removals<MemberId>) -> Result<(), StateError> {
        let mut batch = Batch::new();
        if removals.is_empty() {
            batch.delete(Family::Claims, REMOVED);
        } else {
            batch.put(Family::Claims, REMOVED, rows::encoded(&self.db, removals)?);
        }
        Ok(self.db.write(&batch, Sync::Yes)?)
    }
}
