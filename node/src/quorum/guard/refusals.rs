//! How many decisions about each member's requests are written to the audit log: nobody fills it by asking. What is left out
//! is counted in the next entry. A share that leaves has an entry of its own in any case, so there is a limit to how often one
//! thing is signed again.

use std::collections::HashMap;
use std::time::Instant;

use tss_wallet::MemberId;
use tss_wallet::audit::Entry;

use crate::quorum::rate::Bucket;

/// Refusals of one member's requests that are written down at once, and the seconds until one more is.
const REFUSALS_AT_ONCE: u32 = 256;
const SECONDS_PER_REFUSAL: u32 = 10;
/// The same of requests that are allowed; and how many are of those that were signed before.
const ALLOWED_AT_ONCE: u32 = 2_048;
const SECONDS_PER_ALLOWED: u32 = 1;
/// Longest text about a refused request, in letters.
const MAX_REFUSAL_TEXT: usize = 2_000;

/// What was decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Decided {
    Allowed,
    Refused,
    /// Allowed once more, after a share has left.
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

/// For each member, what it may still cause, and what was left out since the last entry.
#[derive(Default)]
pub(super) struct Refusals(HashMap<(Option<MemberId>, Decided), (Bucket, u64)>);

impl Refusals {
    /// Whether one more may be. It then says how many were left out before it.
    pub(super) fn admit(&mut self, decided: Decided, entry: &mut Entry, now: Instant) -> bool {
        let (at_once, seconds) = decided.rate();
        let full = || (Bucket::of(at_once * seconds, 1, now), 0);
        let (bucket, left_out) = self.0.entry((entry.member, decided)).or_insert_with(full);
        if !bucket.take_many(seconds, now) {
            *left_out += 1;
            return false;
        }
        let what = match decided {
            Decided::Repeated => return true,
            Decided::Allowed => "allowed requests",
            Decided::Refused => {
                entry.detail = entry.detail.chars().take(MAX_REFUSAL_TEXT).collect();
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

    use tss_wallet::audit;

    use super::*;

    #[test]
    fn refusals_that_are_left_out_of_the_log_are_counted_in_it() {
        let now = Instant::now();
        let mut refusals = Refusals::default();
        let entry = |member: u8| Entry {
            time: 1,
            kind: audit::Kind::Request,
            request: None,
            session: None,
            member: Some(MemberId([member; 32])),
            txid: None,
            outcome: "refuse".to_owned(),
            detail: "x".repeat(2 * MAX_REFUSAL_TEXT),
        };
        let mut admit = |member: u8, seconds: u32| {
            let mut entry = entry(member);
            refusals
                .admit(Decided::Refused, &mut entry, now + Duration::from_secs(u64::from(seconds)))
                .then_some(entry.detail)
        };
        let plain = Some("x".repeat(MAX_REFUSAL_TEXT));
        for _ in 0..REFUSALS_AT_ONCE {
            assert_eq!(admit(1, 0), plain);
        }
        assert_eq!([admit(1, 0), admit(1, SECONDS_PER_REFUSAL - 1)], [None, None]);
        assert_eq!(admit(2, 0), plain, "another member's");
        let next = admit(1, SECONDS_PER_REFUSAL);
        assert!(next.is_some_and(|detail| detail.ends_with("; 2 refusals before it are not written down")));
        assert_eq!(admit(1, 3 * SECONDS_PER_REFUSAL), plain);
    }
}
