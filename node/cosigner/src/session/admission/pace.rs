//! The sender's side of the rate limits: tracks how much of its allowance this member has used at each peer.
//!
//! Calls wait before that allowance runs out, so peers neither refuse nor drop an honest member's requests. Source: the generic
//! cell rate algorithm, which is a token bucket stored as the time at which it is full again.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tss_wallet::MemberId;

use crate::env::Instant;
use crate::session::admission::rate::{BURST, PER_SECOND, READ};

/// How long an empty bucket takes to fill. It is the same for requests and for frames.
const REFILL: Duration = Duration::from_secs((BURST / PER_SECOND) as u64);

/// When a peer's buckets for this member are full again.
#[derive(Clone, Copy)]
struct FullAt {
    frames: Instant,
    requests: Instant,
}

#[derive(Default)]
pub(crate) struct Pacer(Mutex<HashMap<MemberId, FullAt>>);

impl Pacer {
    /// Counts a frame that opens a session at a peer.
    pub fn note_sent(&self, to: MemberId, is_request: bool, now: Instant) {
        let take =
            |full_at: Instant, per_second| (full_at.max(now) + Duration::from_secs(1) / per_second).min(now + REFILL);
        let mut peers = self.0.lock();
        let full_at = peers.entry(to).or_insert(FullAt { frames: now, requests: now });
        full_at.frames = take(full_at.frames, READ * PER_SECOND);
        if is_request {
            full_at.requests = take(full_at.requests, PER_SECOND);
        }
    }

    /// How long until a peer's buckets are half full. The other half is left for concurrent calls and for replies to events.
    pub fn delay(&self, to: &MemberId, now: Instant) -> Duration {
        let full_at = self.0.lock().get(to).map_or(now, |full_at| full_at.frames.max(full_at.requests));
        full_at.saturating_duration_since(now).saturating_sub(REFILL / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::admission::rate::RateLimit;

    #[test]
    fn a_sender_that_waits_as_told_is_never_limited_and_uses_the_whole_rate() {
        for gossip_per_request in [0, 20] {
            let (start, pacer, peer) = (Instant::now(), Pacer::default(), MemberId([2; 32]));
            let (mut now, mut limit) = (start, RateLimit::full(start));
            for _ in 0..4 * BURST {
                now += pacer.delay(&peer, now);
                for frame in 0..=gossip_per_request {
                    pacer.note_sent(peer, frame == 0, now);
                    assert!(limit.read(now) && (frame > 0 || limit.request(now)));
                }
            }
            let at_full_rate = (REFILL * 4).max(REFILL * 4 * (gossip_per_request + 1) / READ);
            assert!(now - start < at_full_rate, "{:?}", now - start);
            assert_eq!(pacer.delay(&MemberId([3; 32]), now), Duration::ZERO);
        }
    }
}
