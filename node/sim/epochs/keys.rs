//! Members, sets of them, and an epoch's public keys without the cryptography.

use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};
use std::sync::LazyLock;

use keyless_cosigner::protocol::epochs::succession::EpochKeys;
use keyless_signer::state::removals::rules::EpochMembers;
use tss_wallet::Epoch;

pub type Member = usize;
pub const NODES: usize = 4;

/// A set of numbers below 8: members, or attempts.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Set(u8);

static LISTS: LazyLock<[Vec<usize>; 256]> =
    LazyLock::new(|| std::array::from_fn(|bits| (0..8).filter(|bit| (bits >> bit) & 1 == 1).collect()));

impl Set {
    pub const EMPTY: Self = Self(0);

    pub const fn of(items: &[usize]) -> Self {
        match items {
            [] => Self::EMPTY,
            [first, rest @ ..] => Self::of(rest).with(*first),
        }
    }

    pub const fn with(self, item: usize) -> Self {
        Self(self.0 | (1 << item))
    }

    pub fn has(self, item: usize) -> bool {
        (self.0 >> item) & 1 == 1
    }

    pub fn count(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn list(self) -> &'static [usize] {
        &LISTS[self.0 as usize]
    }

    pub fn filter(self, keeps: impl Fn(usize) -> bool) -> Self {
        self.list().iter().fold(Self::EMPTY, |kept, item| if keeps(*item) { kept.with(*item) } else { kept })
    }

    pub fn subsets(self) -> impl Iterator<Item = Self> {
        std::iter::successors(Some(self), move |last| Some(Self(last.0.checked_sub(1)? & self.0)))
    }
}

impl BitAnd for Set {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Set {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Set {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl fmt::Debug for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.list())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Roster {
    pub threshold: usize,
    pub members: Set,
}

/// The result of one attempt at an epoch. Attempts are numbered in order, from key generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Keys {
    pub attempt: usize,
    /// The attempt whose shares were dealt again.
    pub base: Option<usize>,
    pub epoch: Epoch,
    pub roster: Roster,
    pub dealers: Set,
    pub holders: Set,
}

impl Keys {
    pub fn first(roster: Roster) -> Self {
        Self { attempt: 0, base: None, epoch: Epoch(0), roster, dealers: Set::EMPTY, holders: roster.members }
    }

    /// A late epoch that the malicious member has certified with an invented one.
    pub fn forged(malicious: Set) -> Self {
        let roster = Roster { threshold: 2, members: malicious.with(NODES) };
        Self { attempt: 7, epoch: Epoch(99), ..Self::first(roster) }
    }

    /// The certificate needs the signature of each.
    pub fn participants(&self) -> Set {
        self.dealers | self.holders
    }

    pub fn membership(&self) -> EpochMembers<Member> {
        let [members, holders] = [self.roster.members, self.holders].map(|set| set.list().iter().copied().collect());
        EpochMembers { epoch: self.epoch, members, holders }
    }
}

impl EpochKeys for Keys {
    type Member = Member;

    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn threshold(&self) -> usize {
        self.roster.threshold
    }

    fn members(&self) -> &[Member] {
        self.roster.members.list()
    }

    fn share_holders(&self) -> impl Iterator<Item = Member> {
        self.holders.list().iter().copied()
    }

    fn is_same(&self, other: &Self) -> bool {
        self.attempt == other.attempt
    }

    fn is_endorsed_by(&self, before: &Self) -> bool {
        self.epoch > before.epoch && (self.participants() & before.holders).count() >= before.roster.threshold
    }
}
