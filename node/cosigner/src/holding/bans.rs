//! Pair bans: the members that this one does not run DKLs23 with.
//!
//! A ban outlasts the epoch in which it was made, until this member's operator lifts it. Even then the pairwise state
//! that failed stays unusable, because sessions of its epoch may still be open.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::MutexGuard;
use tss_wallet::store::{Ban, Batch};
use tss_wallet::{Epoch, MemberId, PartyIndex};

use crate::holding::{Holding, HoldingError};
use crate::pairs::PairLocks;

#[derive(Default)]
pub(super) struct Bans {
    members: BTreeSet<MemberId>,
    /// For each member that was ever banned, the last epoch whose pairwise state failed a check.
    spoilt: BTreeMap<MemberId, Epoch>,
}

impl Bans {
    pub fn of(stored: BTreeMap<MemberId, Ban>, ended: BTreeMap<MemberId, Epoch>) -> Self {
        let mut bans = Self { spoilt: ended, ..Self::default() };
        stored.into_values().for_each(|ban| bans.add(ban.member, ban.epoch));
        bans
    }

    fn add(&mut self, member: MemberId, epoch: Epoch) {
        self.members.insert(member);
        let spoilt = self.spoilt.entry(member).or_insert(epoch);
        *spoilt = epoch.max(*spoilt);
    }

    fn holds(&self, member: &MemberId, epoch: Epoch) -> bool {
        self.members.contains(member) || self.spoilt.get(member).is_some_and(|spoilt| epoch <= *spoilt)
    }
}

impl Holding {
    fn banned(&self) -> MutexGuard<'_, Bans> {
        self.bans.lock()
    }

    /// The locks that serialize access to each pair's state.
    pub(crate) fn pair_locks(&self) -> &PairLocks {
        &self.pairs
    }

    /// Members of this epoch that this one does not sign ECDSA with.
    pub fn bans(&self) -> BTreeSet<PartyIndex> {
        let (bans, epoch) = (self.banned(), self.epoch());
        let banned = self.members().iter().filter(|member| bans.holds(member, epoch));
        banned.filter_map(|member| self.index_of(member)).collect()
    }

    /// Bans a member until the pairwise state is set up again and the operator lifts the ban. The ban takes effect even
    /// if it could not be stored.
    pub fn ban(&self, party: PartyIndex, reason: String, now: u64) -> Result<(), HoldingError> {
        let member = self.public().roster.member(party).copied();
        let member = member.ok_or_else(|| HoldingError::Damaged(self.dir.clone(), "a ban of no member"))?;
        self.keep_ban(Ban { member, epoch: self.epoch(), time_seconds: now, reason })
    }

    /// Applies and stores a ban for a failure in a given epoch, such as one reported by the other member of the pair.
    pub(crate) fn keep_ban(&self, ban: Ban) -> Result<(), HoldingError> {
        self.banned().add(ban.member, ban.epoch);
        self.store.ban(&ban)?;
        self.guard().write_counted(Batch::new())
    }

    /// Whether a check with `member` is known to have failed in `epoch` or later, even if the ban was lifted.
    pub(crate) fn knows_failure(&self, member: &MemberId, epoch: Epoch) -> bool {
        self.banned().spoilt.get(member).is_some_and(|spoilt| *spoilt >= epoch)
    }

    /// Durably lifts a ban.
    pub(crate) fn end_ban(&self, member: &MemberId) -> Result<(), HoldingError> {
        self.store.lift_ban(member)?;
        self.banned().members.remove(member);
        Ok(())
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
