//! The history of a wallet's rosters. A departed member keeps its shares of old epochs until it erases them, which no
//! other member can enforce. Once a threshold of one epoch's members has left, those members can still sign together.

use std::fmt;

use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Epoch, Family, MemberId, PublicKeys, Roster, WalletDb};

use crate::error::peer_name;
use crate::holding::{Holding, HoldingError};
use crate::rows::{self, UnreadableRow};

/// Key prefix of stored rosters, keyed by the epoch in which this member first held a share under each.
const ROSTER_PREFIX: &[u8] = b"roster/";

/// Departed members that are numerous enough to sign with their shares of an old epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departed {
    pub epoch: Epoch,
    pub threshold: u8,
    pub members: Vec<MemberId>,
}

impl fmt::Display for Departed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<String> = self.members.iter().map(peer_name).collect();
        write!(
            f,
            "{} members of epoch {} are gone, and {} of them can still sign with their old shares: move the coins to \
             another wallet ({})",
            members.len(),
            self.epoch,
            self.threshold,
            members.join(", ")
        )
    }
}

/// Finds the latest old epoch whose departed members reach its threshold.
fn departed(old: impl DoubleEndedIterator<Item = (Epoch, Roster)>, now: &Roster) -> Option<Departed> {
    old.rev().find_map(|(epoch, roster)| {
        let is_gone = |member: &&MemberId| now.index_of(member).is_none();
        let members: Vec<MemberId> = roster.members().iter().filter(is_gone).copied().collect();
        let threshold = roster.threshold();
        (members.len() >= usize::from(threshold)).then_some(Departed { epoch, threshold, members })
    })
}

fn rosters(db: &WalletDb) -> Result<Vec<(Epoch, Roster)>, HoldingError> {
    const WHAT: &str = "an old roster";
    let row = |(key, roster): (Vec<u8>, Roster)| {
        let epoch = key[ROSTER_PREFIX.len()..].try_into().map_err(|_| UnreadableRow::new(db, WHAT, &key))?;
        Ok((Epoch(u32::from_be_bytes(epoch)), roster))
    };
    rows::all(db, WHAT, ROSTER_PREFIX)?.into_iter().map(row).collect()
}

impl Holding {
    /// Records the roster of an epoch in which this member holds a share, if it differs from the last one recorded.
    pub(super) fn note_roster(db: &WalletDb, keys: &PublicKeys) -> Result<(), HoldingError> {
        let damaged = |what| HoldingError::Damaged(db.path().to_owned(), what);
        let known = rosters(db)?;
        if known.last().is_some_and(|(_, roster)| *roster == keys.roster) {
            return Ok(());
        }
        let roster = postcard::to_allocvec(&keys.roster).map_err(|_| damaged("a roster cannot be written"))?;
        let mut batch = Batch::new();
        batch.put(Family::Claims, [ROSTER_PREFIX, &keys.epoch.0.to_be_bytes()].concat(), roster);
        Ok(db.write(&batch, Sync::Yes)?)
    }

    /// Returns the departed members that could still sign without any member of the given roster. Covers only epochs in
    /// which this member held a share.
    pub fn departed(&self, now: &Roster) -> Result<Option<Departed>, HoldingError> {
        Ok(departed(rosters(&self.db)?.into_iter(), now))
    }

    /// Logs a warning if a membership change leaves departed members able to sign.
    pub(super) fn warn_of_departed(&self, now: &Roster) {
        if *now == self.public.roster {
            return;
        }
        match self.departed(now) {
            Ok(None) => {}
            Ok(Some(departed)) => tracing::warn!(wallet = self.name, "{departed}"),
            Err(error) => tracing::warn!(wallet = self.name, %error, "it is not known who could still sign"),
        }
    }
}

#[cfg(test)]
mod tests {
    use tss_wallet::Split;

    use super::*;

    fn roster(threshold: u8, members: &[u8]) -> Roster {
        Roster::new(threshold, members.iter().map(|one| MemberId([*one; 32])).collect(), Split::Accepted).unwrap()
    }

    #[test]
    fn whoever_left_one_by_one_counts_by_the_epoch_that_they_shared() {
        let old = [(Epoch(0), roster(3, &[1, 2, 3, 4, 5])), (Epoch(2), roster(3, &[2, 3, 4, 5, 6]))];
        let gone = |now: &[u8]| {
            let departed = departed(old.clone().into_iter(), &roster(2, now))?;
            Some((departed.epoch.0, departed.members.iter().map(|member| member.0[0]).collect::<Vec<u8>>()))
        };
        assert_eq!(gone(&[3, 4, 5, 6]), None);
        assert_eq!(gone(&[4, 5, 6, 7]), Some((0, vec![1, 2, 3])));
        assert_eq!(gone(&[1, 5, 6, 7]), Some((2, vec![2, 3, 4])));
        assert_eq!(gone(&[1, 2, 3, 6]), None);
    }
}
