//! The changes of shares that this member has requested and that had to wait for approval, with their outcomes.
//!
//! In memory only. Approvals are stored by the members that gave them, so after a restart one repeated call continues the
//! change.

pub(crate) mod wait;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tss_wallet::{Epoch, MemberId, PublicKeys, Roster, SessionId, WalletId};

use crate::share::changes::wait::Wait;

/// The most finished changes that stay listed.
const MAX_FINISHED: usize = 256;

/// What the operator has asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Goal {
    Refresh,
    Reshare(Roster),
    /// A new share for this node, in place of the member `lost` if there is one.
    Repair {
        lost: Option<MemberId>,
        /// The wallet's fingerprint, by which the operator has approved taking the share in advance.
        fingerprint: Option<String>,
    },
}

impl Goal {
    /// Whether a call with this goal repeats one with the other. A fingerprint only confirms a repair.
    pub fn repeats(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Repair { lost, .. }, Self::Repair { lost: other, .. }) => lost == other,
            _ => self == other,
        }
    }
}

/// The result of a change.
#[derive(Debug, Clone)]
pub struct Completed {
    pub keys: Arc<PublicKeys>,
    pub dealers: Vec<MemberId>,
    pub warnings: Vec<String>,
    /// This node had no share of the wallet before.
    pub joined: bool,
    /// The duration of the successful attempt.
    pub took: Duration,
}

#[derive(Debug, Clone)]
pub enum Progress {
    Waiting(Wait),
    /// `reported` is set once a repeated call has received the result.
    Done {
        result: Completed,
        at: u64,
        reported: bool,
    },
    Failed(String),
}

#[derive(Debug, Clone)]
pub struct Change {
    pub id: SessionId,
    /// The wallet's name.
    pub name: String,
    pub goal: Goal,
    /// The share that the change started from, if this node had one.
    pub base: Option<(WalletId, Epoch)>,
    /// Unix times.
    pub started: u64,
    pub expires: u64,
    pub progress: Progress,
}

impl Change {
    pub const fn is_waiting(&self) -> bool {
        matches!(self.progress, Progress::Waiting(_))
    }
}

/// A repair in progress for which the operator has given the wallet's fingerprint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Expected {
    pub name: String,
    pub lost: Option<MemberId>,
    pub fingerprint: String,
}

#[derive(Default)]
pub struct Changes {
    /// Oldest first. At most one change of a wallet is waiting, and it is that wallet's latest.
    rows: Mutex<VecDeque<Change>>,
    /// Each with the fingerprint of a proposal that it has refused, if any.
    expected: Mutex<Vec<(Expected, Option<String>)>>,
}

impl Changes {
    pub fn list(&self) -> Vec<Change> {
        self.rows.lock().iter().cloned().collect()
    }

    pub(crate) fn get(&self, id: &SessionId) -> Option<Change> {
        self.rows.lock().iter().find(|row| row.id == *id).cloned()
    }

    /// The most recent change of a wallet.
    pub(crate) fn latest(&self, name: &str) -> Option<Change> {
        self.rows.lock().iter().rev().find(|row| row.name == name).cloned()
    }

    /// Adds a waiting change, in place of any other of its wallet. Returns the id of the change that now waits, which is
    /// an earlier one if a concurrent call has added the same.
    pub(crate) fn add(&self, change: Change) -> SessionId {
        let mut rows = self.rows.lock();
        if let Some(other) = rows.iter_mut().find(|row| row.name == change.name && row.is_waiting()) {
            if change.goal.repeats(&other.goal) && change.base == other.base {
                return other.id;
            }
            other.progress = Progress::Failed(SUPERSEDED.to_owned());
        }
        let finished = rows.iter().filter(|row| !row.is_waiting()).count();
        if let Some(oldest) = rows.iter().position(|row| !row.is_waiting()).filter(|_| finished >= MAX_FINISHED) {
            rows.remove(oldest);
        }
        let id = change.id;
        rows.push_back(change);
        id
    }

    pub(crate) fn update<T>(&self, id: &SessionId, update: impl FnOnce(&mut Change) -> T) -> Option<T> {
        self.rows.lock().iter_mut().find(|row| row.id == *id).map(update)
    }

    /// Updates the wait of a change. Returns `None` if the change has ended.
    pub(crate) fn update_wait<T>(&self, id: &SessionId, update: impl FnOnce(&mut Wait) -> T) -> Option<T> {
        self.update(id, |change| match &mut change.progress {
            Progress::Waiting(wait) => Some(update(wait)),
            Progress::Done { .. } | Progress::Failed(_) => None,
        })?
    }

    /// Ends a change that is waiting. Returns false if it is not.
    pub fn fail(&self, id: &SessionId, why: &str) -> bool {
        let mut rows = self.rows.lock();
        let Some(change) = rows.iter_mut().find(|row| row.id == *id && row.is_waiting()) else { return false };
        tracing::warn!(wallet = change.name, change = %id, why, "a change of shares no longer waits for approval");
        change.progress = Progress::Failed(why.to_owned());
        true
    }

    /// Ends the waiting change of a wallet, if there is one.
    pub fn fail_wallet(&self, name: &str, why: &str) {
        if let Some(change) = self.latest(name) {
            self.fail(&change.id, why);
        }
    }

    /// Keeps the operator's advance approval until the guard is dropped.
    pub(crate) fn expect(&self, expected: Expected) -> Expectation<'_> {
        self.expected.lock().push((expected.clone(), None));
        Expectation { changes: self, expected }
    }

    /// The advance approval for a wallet name, if there is one. Remembers a proposed fingerprint that differs from it.
    pub(crate) fn expected(&self, name: &str, proposed: &str) -> Option<Expected> {
        let mut all = self.expected.lock();
        let (expected, refused) = all.iter_mut().rev().find(|(expected, _)| expected.name == name)?;
        *refused = (expected.fingerprint != proposed).then(|| proposed.to_owned());
        Some(expected.clone())
    }
}

pub(crate) const SUPERSEDED: &str = "a different change of this wallet was requested on this node";

pub(crate) struct Expectation<'a> {
    changes: &'a Changes,
    expected: Expected,
}

impl Expectation<'_> {
    /// The fingerprint of the latest proposal, if it was not the expected one.
    pub fn refused(&self) -> Option<String> {
        self.changes.expected.lock().iter().rev().find(|(expected, _)| *expected == self.expected)?.1.clone()
    }
}

impl Drop for Expectation<'_> {
    fn drop(&mut self) {
        let mut all = self.changes.expected.lock();
        if let Some(position) = all.iter().position(|(expected, _)| *expected == self.expected) {
            all.remove(position);
        }
    }
}
