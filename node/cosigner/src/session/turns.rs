//! The queue of this member's own signing requests. Beyond what the members can compute at once, a request waits for its turn
//! instead of running into a session limit or a timeout.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::session::capacity::CONCURRENT_SIGNATURES;

/// A request with ECDSA signatures counts as this many, so that all that run together finish within the signing timeout.
const ECDSA_WEIGHT: u32 = 4;

pub(crate) struct SigningTurns(Semaphore);

impl Default for SigningTurns {
    fn default() -> Self {
        Self(Semaphore::new(CONCURRENT_SIGNATURES))
    }
}

impl SigningTurns {
    /// Waits for a turn, in order of arrival. It lasts until the result is dropped.
    pub async fn take(&self, needs_ecdsa: bool) -> Option<SemaphorePermit<'_>> {
        // The only error is a closed semaphore, and this one is never closed.
        self.0.acquire_many(if needs_ecdsa { ECDSA_WEIGHT } else { 1 }).await.ok()
    }
}
