//! Members suspended by operators. Only the local operator's suspensions are enforced. Those reported by other members
//! are for display only, because a malicious member could otherwise use them to stop everyone.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::MutexGuard;
use tss_wallet::store::{Batch, StoreError};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::holding::{Holding, HoldingError};

const SUSPENDED_PREFIX: &[u8] = b"suspended/";

/// The suspensions reported by another member.
#[derive(Default)]
struct Told {
    /// The length of the reporter's audit log at the time. Reports with a smaller length are stale and ignored.
    entries: u64,
    members: BTreeSet<MemberId>,
}

#[derive(Default)]
pub(super) struct Suspensions {
    /// The members suspended by the local operator, each with the reason.
    own: BTreeMap<MemberId, String>,
    told: BTreeMap<MemberId, Told>,
}

impl Suspensions {
    /// Loads the local suspensions; `None` if a row is unreadable. Other members resend their reports when they
    /// connect.
    pub(super) fn open(db: &WalletDb) -> Result<Option<Self>, StoreError> {
        let row = |(key, reason): (Vec<u8>, Vec<u8>)| {
            let member = <[u8; 32]>::try_from(key.strip_prefix(SUSPENDED_PREFIX)?).ok()?;
            Some((MemberId(member), String::from_utf8_lossy(&reason).into_owned()))
        };
        let rows = db.rows_with_prefix(Family::Claims, SUSPENDED_PREFIX)?;
        let own: Option<_> = rows.into_iter().map(row).collect();
        Ok(own.map(|own| Self { own, told: BTreeMap::new() }))
    }
}

impl Holding {
    fn suspensions(&self) -> MutexGuard<'_, Suspensions> {
        self.suspensions.lock()
    }

    /// Returns the members suspended by the local operator. This member joins no session with them; if it is suspended
    /// itself, its own share is not used.
    pub fn suspended(&self) -> BTreeSet<MemberId> {
        self.suspensions().own.keys().copied().collect()
    }

    /// Suspends a member for the given reason, or lifts the suspension if the reason is `None`. Durable on return.
    pub fn suspend(&self, member: MemberId, reason: Option<&str>) -> Result<(), HoldingError> {
        let mut suspensions = self.suspensions();
        let key = [SUSPENDED_PREFIX, member.as_bytes().as_slice()].concat();
        let mut batch = Batch::new();
        match reason {
            Some(reason) => {
                batch.put(Family::Claims, key, reason.as_bytes());
                self.guard().write_counted(batch)?;
                suspensions.own.insert(member, reason.to_owned());
                let mine = self.index_of(&member) == Some(self.me);
                if mine {
                    self.nonces.clear()
                } else {
                    self.nonces.forget(&member)
                }
                drop(suspensions);
                self.failures.forget();
                self.forget_words()?;
            }
            None => {
                batch.delete(Family::Claims, key);
                self.guard().write_counted(batch)?;
                suspensions.own.remove(&member);
            }
        }
        Ok(())
    }

    /// Records the suspensions reported by another member. Returns each member whose status changed, and whether it is
    /// now suspended.
    pub fn told_suspended(&self, by: MemberId, entries: u64, members: &[MemberId]) -> Vec<(MemberId, bool)> {
        let members: BTreeSet<MemberId> =
            members.iter().copied().filter(|member| self.index_of(member).is_some()).collect();
        let mut suspensions = self.suspensions();
        // Drop the reports of former members, so that the map is bounded by the current roster.
        suspensions.told.retain(|teller, _| self.index_of(teller).is_some());
        let told = suspensions.told.entry(by).or_default();
        if entries < told.entries {
            return Vec::new();
        }
        let news = told.members.symmetric_difference(&members).map(|member| (*member, members.contains(member)));
        let news = news.collect();
        *told = Told { entries, members };
        news
    }

    /// Returns the members, including the local one, that report having suspended `member`.
    pub fn suspended_by(&self, member: &MemberId) -> Vec<MemberId> {
        let suspensions = self.suspensions();
        let says = |teller: &&MemberId| {
            if self.index_of(teller) == Some(self.me) {
                suspensions.own.contains_key(member)
            } else {
                suspensions.told.get(teller).is_some_and(|told| told.members.contains(member))
            }
        };
        self.members().iter().filter(says).copied().collect()
    }
}
