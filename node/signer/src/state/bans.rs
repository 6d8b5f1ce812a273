//! Pair bans: the members that this one does not run DKLs23 with.
//!
//! A ban outlasts the epoch in which it was made, until this member's operator lifts it. Even then the pairwise state
//! that failed stays unusable, because sessions of its epoch may still be open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tss_wallet::store::{Ban, Batch};
use tss_wallet::{Epoch, MemberId, ShareStore};

use crate::error::state::StateError;
use crate::policy::enforcer::PolicyEnforcer;

#[derive(Default)]
pub(crate) struct Bans {
    members: BTreeSet<MemberId>,
    /// For each member that was ever banned, the last epoch whose pairwise state failed a check.
    last_failure: BTreeMap<MemberId, Epoch>,
}

impl Bans {
    /// Combines the bans in force with the epochs of those that were lifted.
    pub fn of(stored: BTreeMap<MemberId, Ban>, ended: BTreeMap<MemberId, Epoch>) -> Self {
        let mut bans = Self { last_failure: ended, ..Self::default() };
        stored.into_values().for_each(|ban| bans.add(ban.member, ban.epoch));
        bans
    }

    fn add(&mut self, member: MemberId, epoch: Epoch) {
        self.members.insert(member);
        let last_failure = self.last_failure.entry(member).or_insert(epoch);
        *last_failure = epoch.max(*last_failure);
    }

    fn holds(&self, member: &MemberId, epoch: Epoch) -> bool {
        self.members.contains(member)
            || self.last_failure.get(member).is_some_and(|last_failure| epoch <= *last_failure)
    }
}

/// The pair bans of one wallet, and the locks of its pairs.
pub struct PairBans {
    store: ShareStore,
    enforcer: Arc<PolicyEnforcer>,
    bans: Mutex<Bans>,
    /// The bans that are in force but that the disk did not take.
    unwritten: Mutex<BTreeMap<MemberId, Ban>>,
    pairs: PairLocks,
}

impl PairBans {
    pub(crate) fn open(store: &ShareStore, enforcer: &Arc<PolicyEnforcer>) -> Result<Self, StateError> {
        let bans = Mutex::new(Bans::of(store.bans()?, store.ended_bans()?));
        Ok(Self {
            store: store.clone(),
            enforcer: Arc::clone(enforcer),
            bans,
            unwritten: Mutex::default(),
            pairs: PairLocks::default(),
        })
    }

    /// Whether the pair with this member must not be used in this epoch.
    pub(crate) fn applies(&self, member: &MemberId, epoch: Epoch) -> bool {
        self.bans.lock().holds(member, epoch)
    }

    /// The locks that serialize access to each pair's state.
    pub(crate) fn pair_locks(&self) -> &PairLocks {
        &self.pairs
    }

    /// Applies and stores a ban for a failure in a given epoch, such as one reported by the other member of the pair.
    pub fn keep_ban(&self, ban: Ban) -> Result<(), StateError> {
        self.bans.lock().add(ban.member, ban.epoch);
        self.unwritten.lock().entry(ban.member).or_insert(ban);
        self.store_unwritten()
    }

    /// The bans that are in force, but that a restart would lose.
    pub fn unwritten(&self) -> Vec<Ban> {
        self.unwritten.lock().values().cloned().collect()
    }

    /// Stores the bans that are only in memory.
    pub fn store_unwritten(&self) -> Result<(), StateError> {
        let mut unwritten = self.unwritten.lock();
        while let Some(ban) = unwritten.first_entry() {
            self.store.ban(ban.get())?;

            // The signing counter covers the ban, so that a rollback cannot silently undo it.
            self.enforcer.write_counted(Batch::new())?;
            ban.remove();
        }
        Ok(())
    }

    /// Whether a check with `member` is known to have failed in `epoch` or later, even if the ban was lifted.
    pub fn knows_failure(&self, member: &MemberId, epoch: Epoch) -> bool {
        self.bans.lock().last_failure.get(member).is_some_and(|last_failure| *last_failure >= epoch)
    }

    /// Durably lifts a ban.
    pub fn end_ban(&self, member: &MemberId) -> Result<(), StateError> {
        self.store_unwritten()?;
        self.store.lift_ban(member)?;
        self.bans.lock().members.remove(member);
        Ok(())
    }
}

pub(crate) type PairLock = Arc<Mutex<()>>;

/// One lock per peer, shared by all epochs of a wallet.
#[derive(Default)]
pub(crate) struct PairLocks(Mutex<BTreeMap<MemberId, PairLock>>);

impl PairLocks {
    pub(crate) fn of(&self, member: MemberId) -> PairLock {
        Arc::clone(self.0.lock().entry(member).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_that_failed_stays_unusable_when_its_ban_has_ended() {
        let (member, mut bans) = (MemberId([2; 32]), Bans::default());
        let held = |bans: &Bans| [0, 1, 2].map(|epoch| bans.holds(&member, Epoch(epoch)));
        assert_eq!(held(&bans), [false; 3]);
        bans.add(member, Epoch(1));
        bans.add(member, Epoch(0));
        assert_eq!(held(&bans), [true; 3]);
        bans.members.remove(&member);
        assert_eq!(held(&bans), [true, true, false]);
    }
}
