//! The state of all members, and the effect of each step.

use crate::keys::{Keys, Member, NODES, Roster, Set};
use crate::member::{Disk, Shown};

/// The bounds of one search.
#[derive(Clone, Copy)]
pub struct Config {
    /// The wallet starts with the first. A change may lead to any.
    pub rosters: &'static [Roster],
    pub attempts: usize,
    /// Signs anything, keeps every share, and shows any certificate or none. It also stands for a copy of a member's disk.
    pub malicious: Set,
    /// The honest members that a change may leave out.
    pub may_be_absent: Set,
    /// Assumes that any two changes from one epoch have an honest dealer in common, which stays a member.
    pub has_common_dealer: bool,
    /// Whether a ceremony can end before all have switched.
    pub has_interruptions: bool,
    /// Once, one of these loses its disk, is set back, or is restored from a backup.
    pub may_forget: Set,
    /// This member is off at first. With `true`, it starts with `-standby`.
    pub sleeper: Option<(Member, bool)>,
    /// The rules of release 044eb94, which has no checks for removed members.
    pub has_released_rules: bool,
    /// The rule of release 0.3.0: a standby does not wait for members that a certificate has removed.
    pub standby_skips_removed: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// A refresh, reshare or repair. Crashes, lost messages and withheld signatures decide which honest members sign the
    /// certificate, and which of those receive it complete.
    Change {
        keys: Keys,
        signers: Set,
        switchers: Set,
    },
    /// A member asks for the others' keys, and gets these answers.
    Reconcile(Member, Vec<(Member, Keys)>),
    /// A newcomer erases its pending shares, because enough dealers disown them.
    GiveUp(Member),
    LoseDisk(Member),
    /// A member returns to the moment at which it activated an attempt.
    SetBack {
        member: Member,
        attempt: usize,
        is_backup: bool,
    },
    ConfirmBackup(Member),
    Start(Member),
    EndStandby,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    pub attempts: Vec<Keys>,
    /// The attempts whose complete certificate the malicious member can have.
    pub certified: Set,
    pub disks: [Disk; NODES],
    pub off: Set,
    /// Held by `-standby`.
    pub held: Set,
    pub has_forgotten: bool,
    pub record: Record,
}

/// What only the properties read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// The attempts that an honest member has activated.
    pub activated: Set,
    /// For each member, the attempts whose removals it must respect.
    pub binding: [Set; NODES],
    /// Whether a member has signed for a change with one that it had to refuse.
    pub has_dealt_with_removed: bool,
}

impl Config {
    pub fn honest(&self) -> Set {
        Set::of(&[0, 1, 2, 3]) - self.malicious
    }
}

impl World {
    pub fn new(config: &Config) -> Self {
        let first = Keys::first(config.rosters[0]);
        let holders = first.holders - config.malicious;
        Self {
            attempts: vec![first],
            certified: Set::EMPTY,
            disks: std::array::from_fn(|node| if holders.has(node) { Disk::with_share(0) } else { Disk::default() }),
            off: config.sleeper.map_or(Set::EMPTY, |(member, _)| Set::of(&[member])),
            held: Set::EMPTY,
            has_forgotten: false,
            record: Record::default(),
        }
    }

    /// The honest members whose active share is of these keys.
    pub fn active_in(&self, keys: &Keys) -> Set {
        keys.holders.filter(|member| self.disks[member].active == Some(keys.attempt))
    }

    /// Those of them that would sign or deal with it now.
    pub fn ready_in(&self, keys: &Keys) -> Set {
        (self.active_in(keys) - self.off - self.held).filter(|member| !self.disks[member].is_unconfirmed)
    }

    /// Whether `keys` is the attempt `ancestor`, or was dealt from it in any number of steps.
    pub fn descends(&self, keys: &Keys, ancestor: usize) -> bool {
        keys.attempt == ancestor || keys.base.is_some_and(|base| self.descends(&self.attempts[base], ancestor))
    }

    /// Those with whom a member must not use shares of `keys`. Only a quorum that has removed a member may add it again.
    pub fn barred(&self, member: Member, keys: &Keys) -> Set {
        let removed =
            self.record.binding[member].list().iter().map(|attempt| self.removed_by(&self.attempts[*attempt]));
        removed.fold(Set::EMPTY, |all, some| all | some) - self.removed_before(keys).with(member)
    }

    fn removed_before(&self, keys: &Keys) -> Set {
        let base = keys.base.map(|base| &self.attempts[base]);
        base.map_or(Set::EMPTY, |base| self.removed_by(base) | self.removed_before(base))
    }

    fn removed_by(&self, keys: &Keys) -> Set {
        self.attempts[0].roster.members - keys.roster.members
    }

    /// The roster of `keys` has the last word on the members that its ancestors have removed.
    fn bind(&mut self, member: Member, keys: &Keys) {
        let made = self.removed_before(keys);
        let others =
            self.record.binding[member].filter(|attempt| self.removed_by(&self.attempts[attempt]) - made != Set::EMPTY);
        self.record.binding[member] =
            if self.removed_by(keys) == Set::EMPTY { others } else { others.with(keys.attempt) };
    }

    /// What these honest members answer to a request for their keys.
    pub fn answers(&self, asker: Member, from: Set) -> Vec<(Member, Keys)> {
        let (since, mut shown) = (self.disks[asker].epoch(&self.attempts), Vec::new());
        for other in from.list() {
            for attempt in self.disks[*other].shows(&self.attempts, asker, since).list() {
                shown.push((*other, self.attempts[*attempt]));
            }
        }
        shown
    }

    fn activate(&mut self, member: Member, keys: &Keys) {
        self.disks[member].activate(&self.attempts, keys);
        self.record.activated = self.record.activated.with(keys.attempt);
        self.bind(member, keys);
    }

    pub fn reconcile(&mut self, config: &Config, member: Member, shown: &Shown) {
        if let Some(proven) = self.disks[member].learn(config, &self.attempts, member, shown) {
            assert!(self.attempts.contains(&proven), "member {member} believes forged keys");
            self.bind(member, &proven);
        }
        if let Some(keys) = self.disks[member].reconcile(&self.attempts, member, shown) {
            self.activate(member, &keys);
        }
    }

    fn change(&mut self, config: &Config, keys: Keys, signers: Set, switchers: Set) {
        self.attempts.push(keys);
        for &member in signers.list() {
            let barred = self.barred(member, &keys);
            self.record.has_dealt_with_removed |= barred & keys.participants() != Set::EMPTY;
            self.disks[member].signed = self.disks[member].signed.with(keys.attempt);
        }
        switchers.list().iter().for_each(|member| self.activate(*member, &keys));
        let is_complete = signers == keys.participants() - config.malicious;
        if is_complete && (switchers != Set::EMPTY || signers != keys.participants()) {
            self.certified = self.certified.with(keys.attempt);
        }
    }

    fn replace_disk(&mut self, member: Member, disk: Disk) {
        self.record.binding[member] = self.record.binding[member] & disk.history;
        self.disks[member] = disk;
        self.has_forgotten = true;
    }

    pub fn take(&mut self, config: &Config, step: Step) {
        match step {
            Step::Change { keys, signers, switchers } => self.change(config, keys, signers, switchers),
            Step::Reconcile(member, shown) => self.reconcile(config, member, &shown),
            Step::GiveUp(member) => self.disks[member].signed = Set::EMPTY,
            Step::LoseDisk(member) => self.replace_disk(member, Disk::default()),
            Step::SetBack { member, attempt, is_backup } => {
                let is_older = |other: usize| self.attempts[other].epoch <= self.attempts[attempt].epoch;
                let history = self.disks[member].history.filter(is_older);
                self.replace_disk(member, Disk { history, is_unconfirmed: is_backup, ..Disk::with_share(attempt) });
            }
            Step::ConfirmBackup(member) => self.disks[member].is_unconfirmed = false,
            Step::Start(member) => {
                self.held = self.off.filter(|_| config.sleeper == Some((member, true)));
                self.off = Set::EMPTY;
                // It must respect a removal that has taken effect, whomever it meets first.
                for keys in self.attempts.clone() {
                    if self.active_in(&keys).count() >= keys.roster.threshold {
                        self.bind(member, &keys);
                    }
                }
            }
            Step::EndStandby => self.held = Set::EMPTY,
        }
    }
}
