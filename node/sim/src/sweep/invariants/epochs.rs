//! The invariants on shares: what refreshes, reshares and repairs may change, and what they must keep.

use std::collections::BTreeMap;

use tss_wallet::Epoch;

use super::{Checked, require};
use crate::sweep::plan::{Plan, Quorum};
use crate::sweep::stored::{EpochKeys, Shares};
use crate::sweep::trace::Event;

pub struct Epochs {
    /// What each node holds. `None` until its disk has been read.
    shares: Vec<Option<Shares>>,
    /// Every epoch whose complete certificate a member has held.
    certified: BTreeMap<Epoch, EpochKeys>,
    /// The first quorum, and those that calls have asked for so far.
    requested: Vec<Quorum>,
}

impl Epochs {
    pub fn new(plan: &Plan) -> Self {
        let first = plan.first_quorum();
        Self {
            shares: (0..plan.nodes).map(|node| (!first.members.contains(&node)).then(Shares::default)).collect(),
            certified: BTreeMap::new(),
            requested: vec![first.clone()],
        }
    }

    pub fn reshare_requested(&mut self, quorum: Quorum) {
        self.requested.push(quorum);
    }

    /// A reshare to `quorum` has returned this epoch.
    pub fn reshare_returned(&self, quorum: &Quorum, epoch: Epoch) -> Checked {
        let found = self.shares.iter().flatten().flat_map(Shares::held).chain(self.certified.values());
        let found: Vec<&Quorum> = found.filter(|keys| keys.epoch == epoch).map(|keys| &keys.quorum).collect();
        require(found.contains(&quorum), "a reshare returns its own epoch", || {
            format!("epoch {epoch} was returned for {quorum:?}, and the disks have {found:?}")
        })
    }

    /// The threshold of the epoch in which a member has released a partial signature.
    pub fn threshold_for_signer(&self, member: usize, epoch: Epoch) -> Checked<usize> {
        let keys = self.certified.get(&epoch).filter(|keys| keys.holders.contains(&member));
        require(keys.is_some(), "only an epoch's holders sign in it", || {
            format!("member {member} signed in epoch {epoch}")
        })?;
        Ok(keys.unwrap().quorum.threshold)
    }

    /// Whether the latest certified epoch has this quorum.
    pub fn has_reached(&self, quorum: &Quorum) -> bool {
        self.certified.values().next_back().is_some_and(|latest| latest.quorum == *quorum)
    }

    /// Whether every member of the latest epoch has its share of it, and has erased its earlier one.
    pub fn is_settled(&self) -> bool {
        let latest = self.certified.values().next_back().unwrap();
        let is_current = |shares: &Shares| shares.active.as_ref() == Some(latest) && shares.previous.is_none();
        latest.quorum.members.iter().all(|member| self.shares[*member].as_ref().is_some_and(is_current))
    }

    /// Takes the shares that are now on a member's disk. Returns what has changed for it.
    pub fn stored(&mut self, member: usize, shares: Shares) -> Checked<Vec<Event>> {
        for keys in shares.certified() {
            let known = self.certified.entry(keys.epoch).or_insert_with(|| keys.clone());
            require(known.statement == keys.statement, "an epoch has one certificate", || {
                format!("member {member} holds a second one of epoch {}", keys.epoch)
            })?;
        }
        shares.held().try_for_each(|keys| self.check_dealt(member, keys))?;
        let now = shares.active.clone();
        let before = self.shares[member].replace(shares);
        self.check_enough_holders(member)?;
        before.map_or(Ok(Vec::new()), |before| self.switched(member, before.active.as_ref(), now.as_ref()))
    }

    fn check_dealt(&self, member: usize, keys: &EpochKeys) -> Checked {
        let EpochKeys { epoch, quorum, group_keys, .. } = keys;
        let is_same = self.certified.values().next().is_some_and(|first| first.group_keys == *group_keys);
        require(is_same, "the group keys never change", || format!("member {member} has others in epoch {epoch}"))?;
        require(self.requested.contains(quorum), "every quorum was asked for", || {
            format!("member {member} has a share of {quorum:?} in epoch {epoch}")
        })
    }

    fn check_enough_holders(&self, writer: usize) -> Checked {
        // Judge only once every disk has been read.
        let Some(all) = self.shares.iter().map(Option::as_ref).collect::<Option<Vec<_>>>() else { return Ok(()) };
        // A pending share counts once any member holds its epoch's certificate.
        let can_sign = |keys: &EpochKeys| {
            all.iter().filter(|shares| shares.held().any(|held| held == keys)).count() >= keys.quorum.threshold
        };
        require(all.iter().flat_map(|shares| shares.certified()).any(can_sign), "no share is lost", || {
            format!("after a write of member {writer}, no epoch has as many shares as its threshold")
        })
    }

    /// Checks the step from one active share of a member to the next.
    fn switched(&self, member: usize, before: Option<&EpochKeys>, now: Option<&EpochKeys>) -> Checked<Vec<Event>> {
        match (before, now) {
            (None, Some(_)) => Ok(vec![Event::MemberJoined]),
            (Some(before), None) => {
                let mut later = self.certified.range(before.epoch..).map(|(_, keys)| &keys.quorum);
                let is_removed = later.any(|quorum| !quorum.members.contains(&member));
                require(is_removed, "only a removed member gives up its share", || {
                    format!("member {member} no longer has that of epoch {}", before.epoch)
                })?;
                Ok(vec![Event::MemberLeft])
            }
            (Some(before), Some(now)) if before != now => {
                require(now.epoch > before.epoch, "a member's epoch only grows", || {
                    format!("member {member} went from epoch {} to {}", before.epoch, now.epoch)
                })?;
                let threshold = (before.quorum.threshold != now.quorum.threshold).then_some(Event::NewThreshold);
                Ok([Event::NewEpoch].into_iter().chain(threshold).collect())
            }
            _ => Ok(Vec::new()),
        }
    }
}
