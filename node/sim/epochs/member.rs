//! An honest member's stored state. Each method follows the named part of the co-signer, and leaves the decisions to its functions.

use keyless_cosigner::protocol::epochs::succession::{self, EpochKeys};
use keyless_signer::state::removals::rules::{Removals, revived};
use tss_wallet::Epoch;

use crate::keys::{Keys, Member, NODES, Set};
use crate::world::Config;

pub type Shown = [(Member, Keys)];

/// Attempts are indexes into `all`, the list that the methods take.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Disk {
    pub active: Option<usize>,
    /// The attempts that it has activated.
    pub history: Set,
    /// The attempts that it has signed for, with a pending share or as a leaver.
    pub signed: Set,
    pub removals: Removals<Member>,
    /// Restored from a backup, and not yet confirmed by the others.
    pub is_unconfirmed: bool,
}

fn later(shown: &Shown, than: Epoch) -> Vec<&Keys> {
    let mut later: Vec<&Keys> = shown.iter().map(|(_, keys)| keys).filter(|keys| keys.epoch > than).collect();
    later.sort_by_key(|keys| keys.epoch);
    later
}

impl Disk {
    pub fn with_share(attempt: usize) -> Self {
        Self { active: Some(attempt), history: Set::of(&[attempt]), ..Self::default() }
    }

    pub fn epoch(&self, all: &[Keys]) -> Epoch {
        self.active.map_or(Epoch(0), |attempt| all[attempt].epoch)
    }

    /// `epochs::taken`.
    pub fn highest(&self, all: &[Keys]) -> Epoch {
        (self.history | self.signed).list().iter().map(|attempt| all[*attempt].epoch).max().unwrap_or(Epoch(0))
    }

    fn former(&self, all: &[Keys], mine: &Keys) -> Set {
        let known = self.history.list().iter().fold(Set::EMPTY, |known, attempt| known | all[*attempt].roster.members);
        known - mine.roster.members
    }

    /// `reconcile::on_ask_keys`.
    pub fn shows(&self, all: &[Keys], asker: Member, since: Epoch) -> Set {
        if self.epoch(all) <= since {
            return Set::EMPTY;
        }
        let knows = |attempt: &usize| (all[*attempt].roster.members | all[*attempt].dealers).has(asker);
        let answers = self.history.list().iter().any(knows);
        self.history.filter(|attempt| answers && all[attempt].epoch > since)
    }

    /// `reconcile::outcome_of`.
    pub fn disowns(&self, attempt: usize) -> bool {
        self.active.is_some_and(|active| active != attempt) && !self.signed.has(attempt) && !self.is_unconfirmed
    }

    /// `checks::fits` and `newcomer::unsettled`. The operator approves every change, but overrides no warning.
    pub fn accepts(&self, config: &Config, all: &[Keys], me: Member, next: &Keys) -> bool {
        let (base, participants) = (&all[next.base.unwrap()], next.participants().list());
        let mut signed = self.signed.list().iter().map(|attempt| &all[*attempt]);
        if signed.clone().any(|attempt| succession::quorum_outside(attempt, participants).is_some()) {
            return false;
        }
        let deals = next.dealers.has(me);
        let Some(mine) = self.active.map(|attempt| &all[attempt]) else { return !deals };
        if succession::check_order(mine, self.highest(all), base, next.epoch, deals).is_err() {
            return false;
        }
        let revives = || {
            let former = self.former(all, mine).list().iter().copied().collect();
            revived(&former, &base.membership(), base.is_endorsed_by(mine)).is_some()
        };
        config.has_released_rules
            || (self.removals.refused_in_change(mine.epoch, base.epoch, participants).is_none()
                && signed.all(|attempt| succession::reinstated(mine, attempt, next.members()).is_none())
                && (deals || !revives()))
    }

    /// `ShareStore::switch`.
    pub fn activate(&mut self, all: &[Keys], keys: &Keys) {
        self.active = Some(keys.attempt);
        self.history = self.history.with(keys.attempt);
        self.signed = self.signed.filter(|attempt| all[attempt].epoch > keys.epoch);
        self.is_unconfirmed = false;
        if self.removals != Removals::default() {
            self.removals.enter(&keys.membership());
        }
    }

    /// `epochs::testimony`.
    fn testimony(&self, shown: &Shown) -> Vec<(Member, Keys)> {
        let removed = self.removals.removed();
        shown.iter().copied().filter(|(from, _)| !removed.contains_key(from)).collect()
    }

    /// `removal::learn`. Returns the proven successor. Every node stays on every allow-list.
    pub fn learn(&mut self, config: &Config, all: &[Keys], me: Member, shown: &Shown) -> Option<Keys> {
        let mine = &all[self.active?];
        let former = if config.has_released_rules { Set::EMPTY } else { self.former(all, mine) };
        let testimony = self.testimony(shown);
        let reports = Vec::from_iter(testimony.iter().copied().filter(|(from, _)| !former.has(*from)));
        let proven = succession::later_epoch(mine, &Vec::from_iter(0..NODES), &later(shown, mine.epoch), &reports)?;
        if !config.has_released_rules {
            self.removals.learn(me, &mine.membership(), &proven.membership(), succession::is_live(&testimony, proven));
        }
        Some(*proven)
    }

    /// `reconcile::reconcile_with` and `reconcile_join`. Returns the keys to activate.
    pub fn reconcile(&mut self, all: &[Keys], me: Member, shown: &Shown) -> Option<Keys> {
        let signed = self.signed.list().iter().map(|attempt| all[*attempt]);
        let (promised, leaving): (Vec<Keys>, Vec<Keys>) = signed.partition(|keys| keys.holders.has(me));
        let later = later(shown, self.epoch(all));
        if let Some(keys) = succession::to_activate(&promised, &later) {
            return Some(*keys);
        }
        if succession::to_leave(&me, &all[self.active?], (&promised, &leaving), &later, &self.testimony(shown))
            .is_some()
        {
            *self = Self { history: self.history, ..Self::default() };
        }
        None
    }
}
