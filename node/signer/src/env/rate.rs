//! A rate limit.

use std::time::Duration;

use crate::env::Instant;

const NANOS: u128 = 1_000_000_000;

/// A token bucket for one peer.
#[derive(Debug, Clone, Copy)]
pub struct Bucket {
    burst: u32,
    per_second: u32,
    tokens: u32,
    at: Instant,
}

impl Bucket {
    /// Creates a full bucket with the given burst size and refill rate.
    pub fn of(burst: u32, per_second: u32, now: Instant) -> Self {
        Self { burst, per_second: per_second.max(1), tokens: burst, at: now }
    }

    /// Takes a token; false if there is none.
    pub fn take(&mut self, now: Instant) -> bool {
        self.take_many(1, now)
    }

    /// Takes `count` tokens, or none if there are too few.
    pub fn take_many(&mut self, count: u32, now: Instant) -> bool {
        let elapsed = now.saturating_duration_since(self.at).as_nanos();
        let due = elapsed.saturating_mul(u128::from(self.per_second)) / NANOS;
        let due = u32::try_from(due).unwrap_or(u32::MAX);
        if due > 0 {
            self.tokens = self.tokens.saturating_add(due).min(self.burst);
            let full = self.tokens == self.burst;
            self.at = if full { now } else { self.at + Duration::from_secs(u64::from(due)) / self.per_second };
        }
        match self.tokens.checked_sub(count) {
            Some(left) => {
                self.tokens = left;
                true
            }
            None => false,
        }
    }
}
