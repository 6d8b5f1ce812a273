//! Backoff for this member's automatic operations, and rate limits on expensive requests from other members.
//!
//! The counters are in memory only and reset on restart.

use std::collections::HashMap;
use std::sync::Arc;

use keyless_signer::env::rate::Bucket;
use keyless_signer::wire::refusal::Refusal;
use parking_lot::{Mutex, MutexGuard};
use tss_wallet::{MemberId, WalletId};

use crate::env::Instant;
use crate::timeouts::AUTOMATIC_RETRY;

const TRY_AGAIN_DOUBLINGS: u32 = 6;
/// Burst limit on one member's requests for state gossip. A member sends one for each wallet that it opens.
const GOSSIP_BURST: u32 = 256;
const GOSSIP_PER_SECOND: u32 = 1;
/// Burst limit on the status surveys that one member can make this one run before a reshare that it requests.
const SURVEYS_AT_ONCE: u32 = 32;
const SURVEYS_PER_SECOND: u32 = 1;
/// Maximum aborted reshares started by one member. Each leaves a stored share behind.
const MAX_ABORTED_RESHARES: usize = 16;

/// An operation that a member starts automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Automatic {
    Repair,
    Refresh,
}

#[derive(Default)]
pub struct Limits {
    /// The earliest time of the next repair or refresh attempt, and the number of attempts so far.
    tries: Mutex<HashMap<(WalletId, Automatic), (Instant, u32)>>,
    /// Per wallet and coordinator, the reshares in this epoch that were aborted after this member had signed for them.
    unended: Mutex<HashMap<(WalletId, MemberId), usize>>,
    gossip: Mutex<HashMap<MemberId, Bucket>>,
    surveys: Mutex<HashMap<MemberId, Bucket>>,
    wallets: Mutex<HashMap<MemberId, Bucket>>,
    turns: Mutex<HashMap<MemberId, Arc<Mutex<()>>>>,
}

/// Burst limit on the wallets that one member may create with this one without operator approval, and the seconds until
/// one more is allowed.
const WALLETS_AT_ONCE: u32 = 24;
const SECONDS_PER_WALLET: u32 = 60 * 60;

/// Takes a token from a member's bucket, which has the given burst size and refill rate. Returns false if it is empty.
fn take(of_all: &Mutex<HashMap<MemberId, Bucket>>, member: MemberId, at_once: u32, per_second: u32) -> bool {
    let now = Instant::now();
    of_all.lock().entry(member).or_insert_with(|| Bucket::of(at_once, per_second, now)).take(now)
}

impl Limits {
    /// Whether an automatic operation may be attempted now. If so, increases the backoff for the next attempt.
    pub(crate) fn may_try(&self, wallet: WalletId, what: Automatic) -> bool {
        let now = Instant::now();
        let mut tries = self.tries.lock();
        let (next, count) = tries.get(&(wallet, what)).copied().unwrap_or((now, 0));
        if now < next {
            return false;
        }
        let later = AUTOMATIC_RETRY * 2_u32.pow(count.min(TRY_AGAIN_DOUBLINGS));
        tries.insert((wallet, what), (now + later, count + 1));
        true
    }

    /// Resets a wallet's counters when this member gets a share of a new epoch.
    pub(crate) fn begin_epoch(&self, wallet: WalletId) {
        self.tries.lock().retain(|(of, _), _| *of != wallet);
        self.reset_aborted_reshares(wallet);
    }

    /// Counts a reshare by `coordinator` that was aborted after this member had signed for it.
    pub(crate) fn note_aborted_reshare(&self, wallet: WalletId, coordinator: MemberId) {
        *self.unended().entry((wallet, coordinator)).or_default() += 1;
    }

    /// Refuses a further reshare from a coordinator with too many aborted ones.
    pub(crate) fn check_aborted_reshare_limit(&self, wallet: WalletId, coordinator: MemberId) -> Result<(), Refusal> {
        let count = self.unended().get(&(wallet, coordinator)).copied().unwrap_or(0);
        if count < MAX_ABORTED_RESHARES { Ok(()) } else { Err(Refusal::TooManyAborted(count)) }
    }

    /// Resets a wallet's counts of aborted reshares: the operator has suspended a member, which may have caused them.
    pub(crate) fn reset_aborted_reshares(&self, wallet: WalletId) {
        self.unended().retain(|(of, _), _| *of != wallet);
    }

    fn unended(&self) -> MutexGuard<'_, HashMap<(WalletId, MemberId), usize>> {
        self.unended.lock()
    }

    /// Whether a member may request a wallet's state gossip now.
    pub(crate) fn may_ask_gossip(&self, member: MemberId) -> bool {
        take(&self.gossip, member, GOSSIP_BURST, GOSSIP_PER_SECOND)
    }

    /// Whether a member may create another wallet with this one without operator approval.
    pub(crate) fn may_make_wallet(&self, member: MemberId) -> bool {
        let now = Instant::now();
        let full = || Bucket::of(WALLETS_AT_ONCE * SECONDS_PER_WALLET, 1, now);
        self.wallets.lock().entry(member).or_insert_with(full).take_many(SECONDS_PER_WALLET, now)
    }

    /// The per-peer lock, which serializes work done on behalf of a member.
    pub(crate) fn peer_lock(&self, member: MemberId) -> Arc<Mutex<()>> {
        Arc::clone(self.turns.lock().entry(member).or_default())
    }

    /// Rate-limits the status surveys run on behalf of a member. Each survey takes a session here, and the surveyed
    /// peers charge its requests to this member.
    pub(crate) fn may_survey_for(&self, member: MemberId) -> Result<(), Refusal> {
        let may = take(&self.surveys, member, SURVEYS_AT_ONCE, SURVEYS_PER_SECOND);
        if may { Ok(()) } else { Err(Refusal::Busy) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_ends_nothing_that_it_begins_is_refused_until_the_operator_has_looked() {
        let (limits, wallet) = (Limits::default(), WalletId([1; 32]));
        let [byzantine, honest] = [2, 3].map(|id| MemberId([id; 32]));
        for _ in 0..MAX_ABORTED_RESHARES {
            assert_eq!(limits.check_aborted_reshare_limit(wallet, byzantine), Ok(()));
            limits.note_aborted_reshare(wallet, byzantine);
        }
        assert_eq!(
            limits.check_aborted_reshare_limit(wallet, byzantine),
            Err(Refusal::TooManyAborted(MAX_ABORTED_RESHARES))
        );
        assert_eq!(limits.check_aborted_reshare_limit(wallet, honest), Ok(()));
        limits.reset_aborted_reshares(wallet);
        assert_eq!(limits.check_aborted_reshare_limit(wallet, byzantine), Ok(()));
    }

    #[test]
    fn whoever_makes_many_wallets_needs_a_word_of_the_operator() {
        let (limits, member) = (Limits::default(), MemberId([2; 32]));
        let made = (0..2 * WALLETS_AT_ONCE).filter(|_| limits.may_make_wallet(member)).count();
        assert_eq!(made, WALLETS_AT_ONCE as usize);
        assert!(limits.may_make_wallet(MemberId([3; 32])));
    }

    #[test]
    fn news_that_is_asked_for_again_and_again_is_told_now_and_then() {
        let (limits, member) = (Limits::default(), MemberId([2; 32]));
        let admitted = (0..2 * GOSSIP_BURST).filter(|_| limits.may_ask_gossip(member)).count();
        assert!((GOSSIP_BURST as usize..GOSSIP_BURST as usize + 2).contains(&admitted), "{admitted}");
    }
}
