//! This member's own signing counter as it is stored, and the rules by which it detects a rollback.

use serde::{Deserialize, Serialize};
use tss_wallet::Epoch;

use crate::wire::counter::CounterValue;

/// Maximum remembered runs. A counter from an older run is judged by its count alone.
pub(crate) const MAX_RUNS: usize = 32;

/// This member's own signing counter, and any evidence from peers that it was rolled back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnCounter {
    pub(crate) count: u64,
    /// The first count and the id of each recent run that advanced the counter, oldest first.
    pub(crate) runs: Vec<(u64, u64)>,
    /// The id of the current run, chosen at random when the share is opened.
    #[serde(skip)]
    pub(crate) run: u64,
    /// The highest counter that peers store and this member has forgotten, or an epoch later than that of a
    /// force-restored share.
    pub(crate) behind: Option<CounterValue>,
    /// The epoch of a share that was force-restored or continues by operator approval. Cleared by a new share.
    pub(crate) forced: Option<Epoch>,
    /// The last of the later epochs whose counters that operator approval overrides.
    pub(crate) outlives: Option<Epoch>,
}

impl OwnCounter {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The state after counting one more event.
    pub fn next(&self) -> Self {
        let mut next = Self { count: self.count.saturating_add(1), ..self.clone() };
        if self.run_at(self.count) != Some(self.run) {
            next.runs.push((next.count, self.run));
            next.runs.drain(..next.runs.len().saturating_sub(MAX_RUNS));
        }
        next
    }

    /// The run that reached `count`, if it is remembered.
    pub(crate) fn run_at(&self, count: u64) -> Option<u64> {
        self.runs.iter().rfind(|(first, _)| *first <= count).map(|(_, run)| *run)
    }

    /// Whether a counter covers events that this member, with a share of `epoch`, has no record of.
    pub(crate) fn has_forgotten(&self, known: CounterValue, epoch: Epoch) -> bool {
        let is_another_run = self.run_at(known.count).is_some_and(|run| run != known.run);
        (known.epoch, known.count) > (epoch, self.count) || (known.epoch == epoch && is_another_run)
    }

    /// Whether this member, with a share of `epoch`, is disabled by a detected rollback.
    pub(crate) fn is_rolled_back(&self, epoch: Epoch) -> bool {
        self.behind.is_some_and(|known| known.epoch >= epoch)
    }

    /// Processes this member's counter as reported by a peer. Returns true if it newly reveals a rollback.
    pub(crate) fn compare(&mut self, known: CounterValue, epoch: Epoch) -> bool {
        if self.forced == Some(epoch) && known.epoch > epoch && Some(known.epoch) <= self.outlives {
            return false;
        }
        let was_shut = self.is_rolled_back(epoch);
        if self.has_forgotten(known, epoch) {
            self.behind = self.behind.max(Some(known));
        }
        self.is_rolled_back(epoch) && !was_shut
    }

    /// Clears the state that a new epoch has made obsolete. Returns true if a rollback was cleared.
    pub(crate) fn open(&mut self, epoch: Epoch) -> bool {
        if self.forced.take_if(|forced| *forced < epoch).is_some() {
            self.outlives = None;
        }
        self.behind.take_if(|known| known.epoch < epoch).is_some()
    }

    /// Records that a member from a later epoch exists. This disables a force-restored share, regardless of what this
    /// member signed in that epoch.
    pub(crate) fn see_later(&mut self, epoch: Epoch, later: Epoch) {
        if self.is_restored(epoch) {
            self.behind = self.behind.max(Some(CounterValue { epoch: later, count: 0, run: 0 }));
        }
    }

    /// Whether the share of `epoch` was force-restored and is not yet approved to continue. After that approval, and
    /// for any other share, being disabled means a rollback.
    pub(crate) fn is_restored(&self, epoch: Epoch) -> bool {
        self.forced == Some(epoch) && self.outlives.is_none()
    }

    /// Lets the share of `epoch` continue despite later epochs up to `outlives`. A force-restored share that those
    /// epochs disabled is enabled again. A rolled-back share stays disabled and can only be used for dealing.
    pub(crate) fn resume(&mut self, epoch: Epoch, outlives: Epoch) {
        if self.is_restored(epoch) {
            self.behind = self.behind.filter(|known| known.epoch <= epoch || known.epoch > outlives);
        }
        (self.forced, self.outlives) = (Some(epoch), Some(outlives));
    }
}
