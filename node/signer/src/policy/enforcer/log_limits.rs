//! Per-member rate limits on audit entries, so that no member can fill the log with requests. The next entry gives the
//! number of omitted ones, not counting repeats of a refusal that was just logged. The first partial signature released
//! for a request always gets its own entry.

use std::collections::HashMap;

use bitcoin::Txid;
use tss_wallet::MemberId;
use tss_wallet::audit::Entry;

use crate::env::Instant;
use crate::env::rate::Bucket;
use crate::timeouts::REFUSAL_LOG_INTERVAL;

/// Burst limit on logged refusals of one member's requests, and the seconds until one more is logged.
const REFUSALS_AT_ONCE: u32 = 256;
const SECONDS_PER_REFUSAL: u32 = 10;
/// Burst limit and refill interval for allowed requests. They apply separately to requests that were signed before.
const ALLOWED_AT_ONCE: u32 = 2_048;
const SECONDS_PER_ALLOWED: u32 = 1;

/// Maximum characters of the text logged for a refused request.
const MAX_REFUSAL_TEXT: usize = 2_000;

/// The kind of decision. Each kind has its own rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Decided {
    Allowed,
    Refused,
    /// Allowed again after a partial signature was already released.
    Repeated,
}

impl Decided {
    const fn rate(self) -> (u32, u32) {
        match self {
            Self::Allowed | Self::Repeated => (ALLOWED_AT_ONCE, SECONDS_PER_ALLOWED),
            Self::Refused => (REFUSALS_AT_ONCE, SECONDS_PER_REFUSAL),
        }
    }
}

/// A member's remaining log budget, and the number of entries omitted since its last one.
struct Account {
    bucket: Bucket,
    left_out: u64,
}

#[derive(Default)]
pub(crate) struct LogLimits {
    accounts: HashMap<(Option<MemberId>, Decided), Account>,
    /// The last refusal logged per member and transaction, and when. A coordinator that awaits approval repeats its
    /// request every few seconds.
    lately: HashMap<(Option<MemberId>, Option<Txid>), (Entry, Instant)>,
}

impl LogLimits {
    /// Whether an entry may be logged. If so, appends to it how many entries were omitted before it and whether the
    /// next may be omitted, because that count is in memory only.
    pub(crate) fn admit(&mut self, decided: Decided, entry: &mut Entry, now: Instant) -> bool {
        self.lately.retain(|_, (_, at)| now.saturating_duration_since(*at) < REFUSAL_LOG_INTERVAL);

        let about = (entry.member, entry.txid);
        let is_same = |logged: &Entry| Entry { time: entry.time, session: entry.session, ..logged.clone() } == *entry;
        if decided != Decided::Refused {
            self.lately.remove(&about);
        } else if self.lately.get(&about).is_some_and(|(logged, _)| is_same(logged)) {
            return false;
        }

        // The bucket gains one token a second, and an entry costs `seconds` tokens.
        let (at_once, seconds) = decided.rate();
        let full = || Account { bucket: Bucket::of(at_once * seconds, 1, now), left_out: 0 };
        let Account { bucket, left_out } = self.accounts.entry((entry.member, decided)).or_insert_with(full);
        if !bucket.take_many(seconds, now) {
            *left_out += 1;
            return false;
        }

        let what = match decided {
            Decided::Repeated => "signatures of what was signed already",
            Decided::Allowed => "allowed requests",
            Decided::Refused => {
                self.lately.insert(about, (entry.clone(), now));
                entry.detail = entry.detail.chars().take(MAX_REFUSAL_TEXT).collect();
                // A copy tells whether the next refusal would be logged, and spends no token.
                let mut trial = *bucket;
                if !trial.take_many(seconds, now) {
                    entry.detail.push_str(&format!("; further refusals within {seconds} s are only counted"));
                }
                "refusals"
            }
        };

        let before = std::mem::take(left_out);
        if before > 0 {
            entry.detail.push_str(&format!("; {before} {what} before it are not written down"));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bitcoin::hashes::Hash;
    use tss_wallet::audit;

    use super::*;

    fn entry(member: u8, detail: &str) -> Entry {
        Entry {
            time: 1,
            kind: audit::Kind::Request,
            request: None,
            session: None,
            member: Some(MemberId([member; 32])),
            txid: None,
            outcome: "refuse".to_owned(),
            detail: detail.to_owned(),
        }
    }

    #[test]
    fn allowed_and_repeated_requests_have_budgets_of_their_own() {
        let (now, mut limits) = (Instant::now(), LogLimits::default());
        for (decided, what) in
            [(Decided::Allowed, "allowed requests"), (Decided::Repeated, "signatures of what was signed already")]
        {
            let mut admit = |seconds| {
                let mut entry = entry(1, "pays");
                limits.admit(decided, &mut entry, now + Duration::from_secs(seconds)).then_some(entry.detail)
            };
            assert!((0..2_048).all(|_| admit(0).as_deref() == Some("pays")));
            assert_eq!(admit(0), None);
            assert_eq!([admit(1), admit(1)], [Some(format!("pays; 1 {what} before it are not written down")), None]);
        }
    }

    #[test]
    fn the_same_refusal_in_another_session_is_a_repeat() {
        let (now, mut limits) = (Instant::now(), LogLimits::default());
        let in_session = |byte| Entry { session: Some(tss_wallet::SessionId([byte; 32])), ..entry(1, "locked") };
        assert_eq!([1, 2].map(|byte| limits.admit(Decided::Refused, &mut in_session(byte), now)), [true, false]);
    }

    #[test]
    fn refusals_that_are_left_out_of_the_log_are_counted_in_it() {
        let (now, mut log_limits) = (Instant::now(), LogLimits::default());
        let mut admit = |member: u8, seconds: u32| {
            let mut entry = Entry { request: Some(rand::random()), ..entry(member, &"x".repeat(2 * MAX_REFUSAL_TEXT)) };
            let is_written = log_limits.admit(Decided::Refused, &mut entry, now + Duration::from_secs(seconds.into()));
            is_written.then(|| entry.detail.split_off(MAX_REFUSAL_TEXT))
        };
        let (plain, last) = (Some(String::new()), "; further refusals within 10 s are only counted");
        for _ in 1..REFUSALS_AT_ONCE {
            assert_eq!(admit(1, 0), plain);
        }
        assert_eq!(admit(1, 0).as_deref(), Some(last));
        assert_eq!([admit(1, 0), admit(1, SECONDS_PER_REFUSAL - 1)], [None, None]);
        assert_eq!(admit(2, 0), plain, "another member's");
        assert_eq!(admit(1, SECONDS_PER_REFUSAL), Some(format!("{last}; 2 refusals before it are not written down")));
        assert_eq!(admit(1, 3 * SECONDS_PER_REFUSAL), plain);
    }

    #[test]
    fn what_is_refused_again_and_again_while_a_payment_waits_is_written_down_once_a_minute() {
        let (now, mut log_limits) = (Instant::now(), LogLimits::default());
        let mut admit = |decided, (member, txid, why): (u8, u8, &str), seconds| {
            let mut entry = Entry { txid: Some(Txid::from_byte_array([txid; 32])), ..entry(member, why) };
            log_limits.admit(decided, &mut entry, now + Duration::from_secs(seconds))
        };
        let same = (1, 1, "taken");
        assert_eq!([0, 3, 59, 60].map(|seconds| admit(Decided::Refused, same, seconds)), [true, false, false, true]);
        for other in [(2, 1, "taken"), (1, 2, "taken"), (1, 1, "locked"), same] {
            assert!(admit(Decided::Refused, other, 60), "{other:?}");
        }
        assert!(admit(Decided::Allowed, same, 60) && admit(Decided::Refused, same, 60), "the last word is true");
        let mut named =
            Entry { request: Some([1; 32]), txid: Some(Txid::from_byte_array([1; 32])), ..entry(1, "taken") };
        assert!(log_limits.admit(Decided::Refused, &mut named, now + REFUSAL_LOG_INTERVAL), "under another name");
        let unseen =
            [1, 2].map(|time| log_limits.admit(Decided::Refused, &mut Entry { time, ..entry(1, "locked") }, now));
        assert_eq!(unseen, [true, false], "without a transaction");
    }
}
