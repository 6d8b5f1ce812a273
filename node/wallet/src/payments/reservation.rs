//! Coin reservations, which keep concurrent payments from selecting the same coins.

use keyless_cosigner::env::entropy;
use tss_wallet::wallet::locks::ClaimId;

use crate::database::DatabaseError;
use crate::ledger::SharedLedger;

/// A coin reservation: keeps coins from the wallet's other payments until dropped.
pub(crate) struct CoinReservation<'a> {
    ledger: &'a SharedLedger,
    pub id: ClaimId,
}

impl Drop for CoinReservation<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

impl<'a> CoinReservation<'a> {
    /// Creates an empty reservation.
    pub fn new(ledger: &'a SharedLedger) -> Self {
        Self { ledger, id: ClaimId(entropy::bytes()) }
    }

    /// Releases the coins reserved so far.
    pub fn release(&self) {
        // A release that a crash loses is repeated by `release_stale`.
        if let Err(error) = self.ledger.lock().without_sync(|wallet| wallet.release(self.id)) {
            tracing::error!(wallet = self.ledger.name(), %error, "a claim on coins could not be released");
        }
    }
}

/// Releases the reservations that an earlier run left behind. Their signing sessions have ended.
pub(crate) fn release_stale(ledger: &SharedLedger) -> Result<(), DatabaseError> {
    let mut wallet = ledger.lock();
    let stale: Vec<ClaimId> = wallet.locks().claims().into_keys().collect();
    Ok(stale.into_iter().try_for_each(|id| wallet.release(id))?)
}
