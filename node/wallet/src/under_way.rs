//! Payments in progress: their coin reservations, and the records of failed payments that were partially signed.
//!
//! Once this member has released its partial signature, other members may complete a payment that failed here or was
//! interrupted by a crash. The next payment to the same recipients therefore spends one of its coins, so that at most
//! one of them confirms. For this purpose each payment has a row in the wallet's database until its transaction is
//! recorded, or until it ends without a partial signature having been released.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bitcoin::{Amount, OutPoint, ScriptBuf};
use keyless_cosigner::env::{Instant, entropy, sleep};
use keyless_cosigner::rows;
use keyless_cosigner::sessions::SessionInfo;
use keyless_cosigner::signing::FOR_APPROVAL;
use keyless_rpc::error::RpcError;
use parking_lot::MutexGuard;
use serde::{Deserialize, Serialize};
use tss_wallet::Family;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::locks::{AlreadyClaimed, ClaimId};
use tss_wallet::wallet::spend::SpendParams;

use crate::loaded::{Loaded, storage_error};
use crate::sign::SignFailure;

/// Poll interval while waiting for payments to finish.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Maximum number of partially signed payments remembered.
const MAX_HALF_SIGNED: usize = 1_000;
/// Key prefix of the rows of partially signed payments, which sort by time.
const PREFIX: &[u8] = b"half-signed/";

/// A payment that failed here but that other members may still complete.
#[derive(Serialize, Deserialize)]
pub(super) struct HalfSigned {
    /// The database key of the payment's row.
    #[serde(skip)]
    key: Vec<u8>,
    recipients: Vec<(ScriptBuf, Amount)>,
    coins: Vec<OutPoint>,
}

/// A coin reservation: keeps coins from the wallet's other payments until dropped.
pub(super) struct Claim<'a> {
    loaded: &'a Loaded,
    pub id: ClaimId,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

impl Claim<'_> {
    /// Releases the coins reserved so far.
    pub fn release(&self) {
        if let Err(error) = self.loaded.wallet().release(self.id) {
            tracing::error!(wallet = self.loaded.name, %error, "a claim on coins could not be released");
        }
    }
}

impl Loaded {
    /// Creates an empty coin reservation.
    pub(super) fn claim(&self) -> Claim<'_> {
        let id: [u8; 32] = entropy::bytes();
        Claim { loaded: self, id: ClaimId(id) }
    }

    /// Counts a payment as in progress until the returned value is dropped. Fails once the wallet is closed.
    pub(super) fn begin_payment(&self) -> Result<Arc<()>, RpcError> {
        let under_way = Arc::clone(&self.paying);
        if self.closed.load(Ordering::Acquire) {
            return Err(RpcError::wallet("Error: the wallet was unloaded before the payment was signed"));
        }
        Ok(under_way)
    }

    /// Aborts the payments that await operator approval and waits for the rest. A payment that continued after its
    /// wallet was closed could be paid twice.
    pub(super) async fn end_payments(&self, patience: Duration) {
        let began = Instant::now();
        while Arc::strong_count(&self.paying) > 1 && began.elapsed() < patience {
            // Abort on every pass: a payment may have been between two sessions during the previous one.
            self.end_waits();
            sleep(LOOK_AGAIN).await;
        }
    }

    fn end_waits(&self) {
        let Some(keys) = self.keys() else { return };
        let core = keys.quorum.core();
        let waits = |session: &SessionInfo| {
            session.wallet == Some(keys.holding.wallet())
                && session.coordinator == core.me()
                && session.state == FOR_APPROVAL
        };
        core.sessions().iter().filter(|session| waits(session)).for_each(|session| {
            core.abort_session(&session.id);
        });
    }

    fn half_signed(&self) -> MutexGuard<'_, Vec<HalfSigned>> {
        self.half_signed.lock()
    }

    /// Runs `sign`, which signs and records a payment. The recipients and coins are stored first, and kept if other
    /// members may complete the payment. The row needs no sync of its own, because all earlier writes are flushed
    /// before a partial signature is released.
    pub(super) async fn with_note<T>(
        &self,
        params: &SpendParams,
        coins: Vec<OutPoint>,
        sign: impl AsyncFnOnce() -> Result<T, SignFailure>,
    ) -> Result<T, SignFailure> {
        let key = row_key(self.chain.now(), entropy::bytes());
        let payment = HalfSigned { key, recipients: recipients_of(params), coins };
        let mut batch = Batch::new();
        batch.put(Family::Claims, payment.key.as_slice(), postcard::to_allocvec(&payment).map_err(storage_error)?);
        self.db.write(&batch, Sync::No).map_err(storage_error)?;
        let result = sign().await;
        if matches!(result, Err(SignFailure::HalfSigned(_))) {
            let mut noted = self.half_signed();
            if noted.len() >= MAX_HALF_SIGNED {
                self.forget(&noted.remove(0));
            }
            noted.push(payment);
        } else {
            self.forget(&payment);
        }
        result
    }

    fn forget(&self, payment: &HalfSigned) {
        let mut batch = Batch::new();
        batch.delete(Family::Claims, payment.key.as_slice());
        if let Err(error) = self.db.write(&batch, Sync::No) {
            tracing::warn!(wallet = self.name, %error, "the note of a payment could not be removed");
        }
    }

    /// Restores payment state when a wallet is loaded. Releases old coin reservations, whose signing sessions have
    /// ended, and treats every payment that still has a row as partially signed.
    pub(super) fn recall_payments(&self) -> Result<(), RpcError> {
        // Without one of these rows, a retry could pay the same recipients a second time.
        let payments = rows::all(&self.db, "a partially signed payment", PREFIX).map_err(storage_error)?;
        self.half_signed().extend(payments.into_iter().map(|(key, payment)| HalfSigned { key, ..payment }));
        let mut wallet = self.wallet();
        let stale: Vec<ClaimId> = wallet.locks().claims().into_keys().collect();
        stale.into_iter().try_for_each(|claim| wallet.release(claim)).map_err(storage_error)
    }

    /// Whether this coin is an input of a partially signed payment to the same recipients, which other members may
    /// still complete.
    pub(super) fn is_half_signed(&self, params: &SpendParams, coin: &OutPoint) -> bool {
        let recipients = recipients_of(params);
        self.half_signed().iter().any(|one| one.recipients == recipients && one.coins.contains(coin))
    }

    /// Picks one coin from each partially signed payment to the same recipients, so that the new payment conflicts with
    /// it.
    pub(super) fn to_exclude(&self, wallet: &Wallet, params: &SpendParams) -> Result<Vec<OutPoint>, RpcError> {
        let mut noted = self.half_signed();
        // Forget a payment once one of its coins is spent: the spender either conflicts with that payment or is that
        // payment.
        noted.retain(|one| {
            let is_over = one.coins.iter().any(|coin| wallet.ledger().is_spent(*coin));
            if is_over {
                self.forget(one);
            }
            !is_over
        });
        let recipients = recipients_of(params);
        let mut same = noted.iter().filter(|one| one.recipients == recipients).peekable();
        let mut coins: Vec<OutPoint> = Vec::new();
        if same.peek().is_none() {
            return Ok(coins);
        }
        let offered = wallet.unspent(&params.coin_filter());
        for one in same {
            if one.coins.iter().any(|coin| coins.contains(coin)) {
                continue;
            }
            match offered.iter().find(|coin| one.coins.contains(&coin.outpoint)) {
                Some(coin) => coins.push(coin.outpoint),
                // If another payment has reserved one of the coins, it will soon be known whether that payment
                // conflicts with the partially signed one.
                None => {
                    if let Some(coin) = one.coins.iter().find(|coin| wallet.locks().is_claimed(**coin)) {
                        let claimed = AlreadyClaimed { txid: coin.txid, vout: coin.vout };
                        return Err(RpcError::wallet(format!("Error: {claimed}")));
                    }
                }
            }
        }
        Ok(coins)
    }
}

fn row_key(time: u64, random: [u8; 16]) -> Vec<u8> {
    [PREFIX, &time.to_be_bytes(), &random].concat()
}

fn recipients_of(params: &SpendParams) -> Vec<(ScriptBuf, Amount)> {
    let mut all: Vec<_> = params.recipients.iter().map(|one| (one.script.clone(), one.amount)).collect();
    all.sort_unstable();
    all
}

#[cfg(test)]
mod tests {
    use bitcoin::Txid;
    use bitcoin::hashes::Hash;

    use super::*;

    #[test]
    fn the_row_matches_the_golden_bytes() {
        keyless_golden::check("partially-signed-row", |golden| {
            let payment = HalfSigned {
                key: row_key(1_700_000_000, [1; 16]),
                recipients: vec![(ScriptBuf::from_bytes(vec![2; 3]), Amount::from_sat(3_000))],
                coins: vec![OutPoint { txid: Txid::from_byte_array([4; 32]), vout: 500 }],
            };
            golden.bytes("key", &payment.key);
            golden.value("value", &payment);
        });
    }
}
