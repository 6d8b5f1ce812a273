//! This member's own signing counter as it is stored, and the rules by which it detects a rollback.

use serde::{Deserialize, Serialize};
use tss_wallet::Epoch;

use crate::wire::counter::CounterValue;

/// Maximum remembered runs. A counter from an older run is judged by its count alone.
pub(crate) const MAX_RUNS: usize = 32;

/// This member's own signing counter, and any evidence from peers that it was rolled back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnCounter {
    /// How many decisions and other commitments this member has recorded.
    pub count: u64,
    /// The first count and the id of each recent run that advanced the counter, oldest first.
    pub runs: Vec<(u64, u64)>,
    /// The id of the current run, chosen at random when the share is opened.
    #[serde(skip)]
    pub run: u64,
    /// The highest counter that peers store and this member has forgotten, or an epoch later than that of a
    /// force-restored share.
    pub behind: Option<CounterValue>,
    /// The epoch of a share that was force-restored or continues by operator approval. Cleared by a new share.
    pub forced: Option<Epoch>,
    /// The last of the later epochs whose counters that operator approval overrides.
    pub outlives: Option<Epoch>,
}

impl OwnCounter {
    /// The current count, which may not be durable yet.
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
        let is_ahead = (known.epoch, known.count) > (epoch, self.count);

        // A rolled-back member may have counted up to the same number again, but it did so in another run.
        let is_another_run = self.run_at(known.count).is_some_and(|run| run != known.run);
        let has_forked = known.epoch == epoch && is_another_run;

        is_ahead || has_forked
    }

    /// Whether this member, with a share of `epoch`, is disabled by a detected rollback.
    pub(crate) fn is_rolled_back(&self, epoch: Epoch) -> bool {
        self.behind.is_some_and(|known| known.epoch >= epoch)
    }

    /// Processes this member's counter as reported by a peer. Returns true if it newly reveals a rollback.
    pub fn compare(&mut self, known: CounterValue, epoch: Epoch) -> bool {
        // The operator has chosen to continue with this share despite the later epochs up to `outlives`.
        let is_outlived = known.epoch > epoch && self.outlives.is_some_and(|last| known.epoch <= last);
        if self.forced == Some(epoch) && is_outlived {
            return false;
        }

        let was_rolled_back = self.is_rolled_back(epoch);
        if self.has_forgotten(known, epoch) {
            self.behind = self.behind.max(Some(known));
        }
        self.is_rolled_back(epoch) && !was_rolled_back
    }

    /// Clears the state that a new epoch has made obsolete. Returns true if a rollback was cleared.
    pub(crate) fn enter_epoch(&mut self, epoch: Epoch) -> bool {
        if self.forced.take_if(|forced| *forced < epoch).is_some() {
            self.outlives = None;
        }
        self.behind.take_if(|known| known.epoch < epoch).is_some()
    }

    /// Records that a member from a later epoch exists. This disables a force-restored share, regardless of what this
    /// member signed in that epoch.
    pub(crate) fn see_later(&mut self, epoch: Epoch, later: Epoch) {
        if self.is_forced_unapproved(epoch) {
            self.behind = self.behind.max(Some(CounterValue { epoch: later, count: 0, run: 0 }));
        }
    }

    /// Whether the share of `epoch` was force-restored and is not yet approved to continue. After that approval, and
    /// for any other share, being disabled means a rollback.
    pub(crate) fn is_forced_unapproved(&self, epoch: Epoch) -> bool {
        self.forced == Some(epoch) && self.outlives.is_none()
    }

    /// Lets the share of `epoch` continue despite later epochs up to `outlives`. A force-restored share that those
    /// epochs disabled is enabled again. A rolled-back share stays disabled and can only be used for dealing.
    pub(crate) fn resume(&mut self, epoch: Epoch, outlives: Epoch) {
        if self.is_forced_unapproved(epoch) {
            self.behind = self.behind.filter(|known| known.epoch <= epoch || known.epoch > outlives);
        }
        self.forced = Some(epoch);
        self.outlives = Some(outlives);
    }
}

#[cfg(test)]
mod tests {
    use tss_wallet::{MemberId, SigningIdentity, WalletId};

    use super::*;
    use crate::wire::blob::Blob;
    use crate::wire::counter::SignedCounter;

    fn reached(epoch: u32, count: u64) -> CounterValue {
        CounterValue { epoch: Epoch(epoch), count, run: 0 }
    }

    #[test]
    fn a_member_behind_its_own_mark_is_shut_until_an_epoch_above_it() {
        let mut counter = OwnCounter { count: 5, ..OwnCounter::default() };
        let now = Epoch(1);
        assert!(!counter.compare(reached(1, 5), now) && !counter.is_rolled_back(now));
        assert!(
            !counter.compare(reached(0, 9), now) && !counter.is_rolled_back(now),
            "what was signed with an older share"
        );
        assert!(counter.compare(reached(1, 6), now) && counter.is_rolled_back(now));
        assert!(!counter.compare(reached(1, 7), now), "once");
        assert!(!counter.compare(reached(1, 5), now) && counter.is_rolled_back(now), "no other mark opens it");
        assert!(!counter.enter_epoch(now));
        counter = counter.next();
        assert_eq!((counter.count(), counter.is_rolled_back(now)), (6, true));
        // A share that was dealt before the rollback and is found again does not count as new.
        assert!(
            !counter.compare(reached(2, 8), now) && counter.is_rolled_back(Epoch(2)) && !counter.enter_epoch(Epoch(2))
        );
        assert!(!counter.is_rolled_back(Epoch(3)) && counter.enter_epoch(Epoch(3)) && !counter.enter_epoch(Epoch(3)));
        assert!(!counter.compare(reached(2, 8), Epoch(3)), "an old mark shuts nobody again");
    }

    #[test]
    fn a_member_that_has_counted_as_far_again_is_shut_by_a_mark_of_the_run_that_it_forgot() {
        let now = Epoch(1);
        let copy = OwnCounter { run: 7, ..OwnCounter::default() }.next();
        let set_back = OwnCounter { run: 9, ..copy }.next().next().next();
        let shuts = |epoch, count, run| set_back.clone().compare(CounterValue { epoch: Epoch(epoch), count, run }, now);
        assert!(!shuts(1, 0, 0) && !shuts(1, 1, 7) && !shuts(1, 2, 9) && !shuts(1, 4, 9));
        assert!(shuts(1, 2, 7), "the run went on after the copy was made");
        assert!(shuts(1, 2, 8), "another one came between");
        assert!(!shuts(0, 2, 8), "a new share has mended that");
    }

    #[test]
    fn marks_of_very_old_runs_shut_nobody() {
        let mut counter = (1..=100).fold(OwnCounter::default(), |counter, run| OwnCounter { run, ..counter }.next());
        assert_eq!(counter.runs.len(), MAX_RUNS);
        assert!((1..=100).all(|run| !counter.compare(CounterValue { epoch: Epoch(1), count: run, run }, Epoch(1))));
    }

    #[test]
    fn a_share_restored_by_force_goes_on_beside_later_epochs_by_its_operators_word_alone() {
        let forced = OwnCounter { count: 5, forced: Some(Epoch(1)), ..OwnCounter::default() };
        assert!(forced.clone().compare(reached(2, 9), Epoch(1)), "nobody has said so");
        let mut beyond = OwnCounter { behind: Some(reached(502, 9)), ..forced.clone() };
        beyond.resume(Epoch(1), Epoch(501));
        assert!(beyond.is_rolled_back(Epoch(1)), "the word is about epochs up to 501");
        let mut counter = OwnCounter { behind: Some(reached(2, 9)), ..forced };
        counter.resume(Epoch(1), Epoch(501));
        assert!(
            !counter.is_rolled_back(Epoch(1))
                && !counter.compare(reached(501, 9), Epoch(1))
                && !counter.is_rolled_back(Epoch(1))
        );
        assert!(counter.clone().compare(reached(1, 6), Epoch(1)), "what it forgot of its own epoch shuts it");
        assert_eq!(counter.next().outlives, Some(Epoch(501)));
        // The share was reshared since, then the disk was rolled back to before that. The operator's approval does not
        // cover this.
        let mut set_back = counter.clone();
        assert!(set_back.compare(reached(502, 1), Epoch(1)));
        set_back.resume(Epoch(1), Epoch(502));
        assert!(set_back.is_rolled_back(Epoch(1)), "what it signed in that epoch is forgotten");
        assert!(!counter.enter_epoch(Epoch(502)) && counter.forced.is_none() && counter.outlives.is_none());
        assert!(counter.compare(reached(502, 6), Epoch(502)));
    }

    #[test]
    fn a_member_rolled_back_to_an_earlier_epoch_stays_shut_whatever_its_operator_says() {
        let mut counter = OwnCounter { count: 5, ..OwnCounter::default() };
        assert!(counter.compare(reached(2, 9), Epoch(1)));
        for (reported, outlives) in [(2, 501), (502, 502), (503, 503)] {
            counter.compare(reached(reported, 9), Epoch(1));
            counter.resume(Epoch(1), Epoch(outlives));
            assert!(counter.is_rolled_back(Epoch(1)) && counter.outlives == Some(Epoch(outlives)));
        }
        assert!(counter.enter_epoch(Epoch(504)) && !counter.is_rolled_back(Epoch(504)) && counter.outlives.is_none());
    }

    #[test]
    fn only_its_own_signature_makes_a_mark() {
        let identity = SigningIdentity::from_seed(&[1; 32]);
        let wallet = WalletId([2; 32]);
        let mark = SignedCounter::make(reached(3, 7), &wallet, &identity);
        let me = identity.member_id();
        assert!(mark.is_of(&wallet, &me));
        assert!(!SignedCounter { reached: reached(3, 8), ..mark.clone() }.is_of(&wallet, &me));
        assert!(!SignedCounter { reached: reached(4, 7), ..mark.clone() }.is_of(&wallet, &me));
        assert!(
            !SignedCounter { reached: CounterValue { run: 1, ..mark.reached }, ..mark.clone() }.is_of(&wallet, &me)
        );
        assert!(!mark.is_of(&WalletId([9; 32]), &me));
        assert!(!mark.is_of(&wallet, &MemberId([1; 32])));
        assert!(!SignedCounter { signature: Blob(vec![0; 63]), ..mark.clone() }.is_of(&wallet, &me));
        // A signed audit log head, which an operator may publish, is not a valid counter signature.
        let head = tss_wallet::audit::Head { entries: 7, hash: [0; 32] }.sign(&wallet, &identity);
        assert!(!SignedCounter { signature: Blob(head.to_vec()), ..mark }.is_of(&wallet, &me));
    }
}
