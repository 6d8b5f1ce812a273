#![allow(clippy::unwrap_used)]

use crate::share::bans::PairLocks;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::*;

/// One member's locks and bans.
#[derive(Default)]
struct Member {
    locks: PairLocks,
    banned: Mutex<BTreeSet<PartyIndex>>,
    /// For each ban, whether the pair's lock was held while it was recorded.
    locked_at_ban: Mutex<Vec<bool>>,
}

impl BanList for &Member {
    fn banned(&self) -> BTreeSet<PartyIndex> {
        self.banned.lock().clone()
    }

    fn ban(&self, party: PartyIndex, _: &SignError) {
        self.locked_at_ban.lock().push(self.is_locked(party.get()));
        self.banned.lock().insert(party);
    }
}

impl Member {
    fn session(&self, peers: &[u8]) -> Pairs<&Self> {
        let pair = |peer: &u8| (MemberId([*peer; 32]), (party(*peer), self.locks.of(MemberId([*peer; 32]))));
        Pairs { bans: self, locks: peers.iter().map(pair).collect() }
    }

    fn is_locked(&self, peer: u8) -> bool {
        self.locks.of(MemberId([peer; 32])).try_lock().is_none()
    }
}

fn party(index: u8) -> PartyIndex {
    PartyIndex::new(index).unwrap()
}

fn failed_check(peer: u8) -> Result<(), SignError> {
    Err(SignError::Ban { culprit: party(peer), what: "OT consistency".to_owned() })
}

#[test]
fn a_session_that_races_a_failing_check_runs_no_check() {
    let (member, checks) = (Member::default(), AtomicUsize::new(0));
    let check = || {
        checks.fetch_add(1, Ordering::SeqCst);
        failed_check(2)
    };
    let (first, second) = thread::scope(|scope| {
        let mut second = None;
        let first = member.session(&[2]).run_locked(|| {
            let result = check();
            let racer = scope.spawn(|| member.session(&[2, 3]).run_locked(check));
            // The worst schedule: unless the lock stops it, the second session finishes before the first goes on.
            while !member.is_locked(2) && !racer.is_finished() {
                thread::yield_now();
            }
            second = Some(racer);
            result
        });
        (first, second.unwrap().join().unwrap())
    });
    assert_eq!(checks.into_inner(), 1);
    assert_eq!((first, second), (failed_check(2), Err(SignError::Banned(party(2)))));
    assert_eq!(*member.locked_at_ban.lock(), [true]);
}

#[test]
fn a_failed_check_is_recorded_when_another_signer_is_banned_during_it() {
    let member = Member::default();
    let result = member.session(&[2, 3]).run_locked(|| {
        member.banned.lock().insert(party(3));
        failed_check(2)
    });
    assert_eq!((&member).banned(), BTreeSet::from([party(2), party(3)]));
    assert_eq!(result, failed_check(2));
}

#[test]
fn the_output_of_a_step_is_withheld_when_a_signer_is_banned_during_it() {
    let member = Member::default();
    let result = member.session(&[2, 3]).run(|| Ok(member.banned.lock().insert(party(3))));
    assert_eq!(result, Err(SignError::Banned(party(3))));
}

#[test]
fn a_check_locks_exactly_the_pairs_of_its_session() {
    let member = Member::default();
    let locked = || Ok([2, 3, 4].map(|peer| member.is_locked(peer)));
    assert_eq!(member.session(&[2, 4]).run_locked(locked), Ok([true, false, true]));
    assert_eq!(member.session(&[2, 4]).run(locked), Ok([false; 3]));
}

#[test]
fn sessions_with_overlapping_signers_do_not_deadlock() {
    let (member, steps) = (Member::default(), AtomicUsize::new(0));
    thread::scope(|scope| {
        for peers in [[2, 3], [3, 4], [4, 2], [3, 2]] {
            let (session, steps) = (member.session(&peers), &steps);
            scope.spawn(move || {
                for _ in 0..1_000 {
                    session.run_locked(|| Ok(steps.fetch_add(1, Ordering::SeqCst))).unwrap();
                }
            });
        }
    });
    assert_eq!(steps.into_inner(), 4_000);
}
