//! Retries work across an epoch switch. Members switch within moments of each other, and refuse each other's epoch in
//! between. A member whose share is being repaired switches when the repair ends.

use std::cell::Cell;
use std::sync::Arc;

use keyless_signer::wire::refusal::Refusal;

use crate::env::{Instant, sleep};
use crate::error::QuorumError;
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::{EPOCH_MISMATCH_TIMEOUT, EPOCH_RETRY_INTERVAL, MAX_EPOCH_RETRY_INTERVAL};

/// Set when a request was refused because the other member is in a different epoch.
#[derive(Default)]
pub struct OtherEpoch {
    is_noted: Cell<bool>,
    is_repaired: Cell<bool>,
}

impl OtherEpoch {
    pub fn note(&self) {
        self.is_noted.set(true);
    }

    /// Whether a new share of this member may cure a failure.
    pub(crate) fn calls_for_repair<T>(&self, result: &Result<T, QuorumError>) -> bool {
        matches!(result, Err(QuorumError::OwnRefusal(Refusal::RolledBack))) || (result.is_err() && self.is_noted.get())
    }

    /// Has the work repeated at once, because this member has a newer share.
    pub(crate) fn note_repaired(&self) {
        self.is_repaired.set(true);
    }
}

/// Runs `work` with the current share. If it fails because other members are in a different epoch, retries for a short
/// time with whichever share is then current.
pub async fn across<T>(
    peers: &Messenger,
    shares: &Shares,
    share_state: &Arc<EpochState>,
    mut work: impl AsyncFnMut(&EpochState, &OtherEpoch) -> Result<T, QuorumError>,
) -> Result<T, QuorumError> {
    let (mut ends, mut pause) = (None, EPOCH_RETRY_INTERVAL);
    loop {
        let present = shares.get(&share_state.wallet()).unwrap_or_else(|| Arc::clone(share_state));
        let other = OtherEpoch::default();
        match work(&present, &other).await {
            Err(_) if other.is_repaired.get() => (ends, pause) = (None, EPOCH_RETRY_INTERVAL),
            Err(_)
                if other.is_noted.get()
                    && Instant::now()
                        < *ends.get_or_insert_with(|| {
                            Instant::now() + EPOCH_MISMATCH_TIMEOUT.over(peers.round_trip(present.members()))
                        }) =>
            {
                sleep(pause).await;
                pause = (pause * 2).min(MAX_EPOCH_RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}
