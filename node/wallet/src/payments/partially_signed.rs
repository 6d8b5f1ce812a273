//! The records of failed payments that were partially signed.
//!
//! Once this member has released its partial signature, other members may complete a payment that failed here or was
//! interrupted by a crash. The next payment to the same recipients therefore spends one of its coins, so that at most
//! one of them confirms. For this purpose each payment has a row in the wallet's database until its transaction is
//! recorded, or until it ends without a partial signature having been released.

use std::sync::Arc;

use bitcoin::{Amount, OutPoint, ScriptBuf};
use keyless_cosigner::env::entropy;
use keyless_cosigner::schema::rows;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tss_wallet::Family;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::locks::AlreadyClaimed;
use tss_wallet::wallet::spend::SpendParams;

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::payments::error::PaymentError;

/// Maximum number of partially signed payments remembered.
const MAX_PAYMENTS: usize = 1_000;

/// Key prefix of the rows of partially signed payments, which sort by time.
const PREFIX: &[u8] = b"half-signed/";

/// A payment that failed here but that other members may still complete.
#[derive(Serialize, Deserialize)]
struct PartiallySigned {
    /// The database key of the payment's row.
    #[serde(skip)]
    key: Vec<u8>,
    recipients: Vec<(ScriptBuf, Amount)>,
    coins: Vec<OutPoint>,
}

/// One wallet's partially signed payments.
pub(crate) struct PartiallySignedPayments {
    ledger: Arc<SharedLedger>,
    chain: Arc<dyn ChainView>,
    /// Oldest first.
    payments: Mutex<Vec<PartiallySigned>>,
}

impl PartiallySignedPayments {
    pub(crate) fn new(ledger: Arc<SharedLedger>, chain: Arc<dyn ChainView>) -> Self {
        Self { ledger, chain, payments: Mutex::default() }
    }

    /// Loads the rows when the wallet is loaded. Every payment that still has one counts as partially signed.
    pub(crate) fn load(&self) -> Result<(), DatabaseError> {
        // Without one of these rows, a retry could pay the same recipients a second time.
        let payments = rows::all(self.ledger.db(), "a partially signed payment", PREFIX)?;
        self.payments.lock().extend(payments.into_iter().map(|(key, payment)| PartiallySigned { key, ..payment }));
        Ok(())
    }

    /// Runs `sign`, which signs and records a payment. The recipients and coins are stored first, and kept if other
    /// members may complete the payment. The row needs no sync of its own, because all earlier writes are flushed
    /// before a partial signature is released.
    pub(crate) async fn track<T>(
        &self,
        params: &SpendParams,
        coins: Vec<OutPoint>,
        sign: impl AsyncFnOnce() -> Result<T, PaymentError>,
    ) -> Result<T, PaymentError> {
        let key = row_key(self.chain.now(), entropy::bytes());
        let payment = PartiallySigned { key, recipients: recipients_of(params), coins };
        let mut batch = Batch::new();
        batch.put(
            Family::Claims,
            payment.key.as_slice(),
            postcard::to_allocvec(&payment).map_err(DatabaseError::from)?,
        );
        self.ledger.db().write(&batch, Sync::No).map_err(DatabaseError::from)?;
        let result = sign().await;
        if result.as_ref().is_err_and(PaymentError::may_still_complete) {
            let mut payments = self.payments.lock();
            if payments.len() >= MAX_PAYMENTS {
                self.forget(&payments.remove(0));
            }
            payments.push(payment);
        } else {
            self.forget(&payment);
        }
        result
    }

    /// Runs a payment that goes on after a restart. While it waits, another payment to the same recipients is a separate
    /// one, as it was before the restart. If it fails, it counts as partially signed again.
    pub(crate) async fn take_over<T>(
        &self,
        coins: Vec<OutPoint>,
        pay: impl Future<Output = Result<T, PaymentError>>,
    ) -> Result<T, PaymentError> {
        let taken: Vec<_> = self.payments.lock().extract_if(.., |payment| payment.coins == coins).collect();
        let result = pay.await;
        match result {
            Ok(_) => taken.iter().for_each(|payment| self.forget(payment)),
            Err(_) => self.payments.lock().extend(taken),
        }
        result
    }

    fn forget(&self, payment: &PartiallySigned) {
        let mut batch = Batch::new();
        batch.delete(Family::Claims, payment.key.as_slice());
        if let Err(error) = self.ledger.db().write(&batch, Sync::No) {
            tracing::warn!(wallet = self.ledger.name(), %error, "the note of a payment could not be removed");
        }
    }

    /// Whether this coin is an input of a partially signed payment to the same recipients, which other members may
    /// still complete.
    pub(crate) fn has_input(&self, params: &SpendParams, coin: &OutPoint) -> bool {
        let recipients = recipients_of(params);
        self.payments.lock().iter().any(|payment| payment.recipients == recipients && payment.coins.contains(coin))
    }

    /// Picks one coin from each partially signed payment to the same recipients, so that the new payment conflicts with
    /// it.
    pub(crate) fn conflicting_coins(
        &self,
        wallet: &Wallet,
        params: &SpendParams,
    ) -> Result<Vec<OutPoint>, AlreadyClaimed> {
        let mut payments = self.payments.lock();
        // Forget a payment once one of its coins is spent: the spender either conflicts with that payment or is that
        // payment.
        payments.retain(|payment| {
            let is_resolved = payment.coins.iter().any(|coin| wallet.ledger().is_spent(*coin));
            if is_resolved {
                self.forget(payment);
            }
            !is_resolved
        });
        let recipients = recipients_of(params);
        let mut same = payments.iter().filter(|payment| payment.recipients == recipients).peekable();
        let mut coins: Vec<OutPoint> = Vec::new();
        if same.peek().is_none() {
            return Ok(coins);
        }
        let offered = wallet.unspent(&params.coin_filter());
        for payment in same {
            if payment.coins.iter().any(|coin| coins.contains(coin)) {
                continue;
            }
            match offered.iter().find(|coin| payment.coins.contains(&coin.outpoint)) {
                Some(coin) => coins.push(coin.outpoint),
                // If another payment has reserved one of the coins, it will soon be known whether that payment
                // conflicts with the partially signed one.
                None => {
                    if let Some(coin) = payment.coins.iter().find(|coin| wallet.locks().is_claimed(**coin)) {
                        return Err(AlreadyClaimed { txid: coin.txid, vout: coin.vout });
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
    let mut all: Vec<_> =
        params.recipients.iter().map(|recipient| (recipient.script.clone(), recipient.amount)).collect();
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
            let payment = PartiallySigned {
                key: row_key(1_700_000_000, [1; 16]),
                recipients: vec![(ScriptBuf::from_bytes(vec![2; 3]), Amount::from_sat(3_000))],
                coins: vec![OutPoint { txid: Txid::from_byte_array([4; 32]), vout: 500 }],
            };
            golden.bytes("key", &payment.key);
            golden.value("value", &payment);
        });
    }
}
