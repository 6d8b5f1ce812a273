//! This member's commitments: payments signed under an idempotency key, coin reservations and pending epochs.

use std::path::Path;

use bitcoin::{OutPoint, Txid};
use parking_lot::Mutex;
use serde::Serialize;
use tss_wallet::store::{Batch, ShareStore, ShareStoreError};
use tss_wallet::{Family, MemberId, PublicKeys};

use crate::coins::TakenCoins;
use crate::hearsay::{Hearsay, NamedPayment};
use crate::holding::{Holding, HoldingError, PAYMENT_PREFIX, Payment};
use crate::names::{self, Claim};
use crate::refusal::Refusal;
use crate::rows;

/// Key prefix of a second index of idempotent payments, in signing order.
const ORDER_PREFIX: &[u8] = b"named/";
const PAYMENT: &str = "a payment";

fn payment_key(name: &[u8; 32]) -> Vec<u8> {
    [PAYMENT_PREFIX, name.as_slice()].concat()
}

/// The epochs that this member has signed for and has not yet seen become active.
pub(crate) struct PendingEpochs {
    /// Epochs in which this member would have a share.
    pub holding: Vec<PublicKeys>,
    /// Epochs that this member has dealt for and in which it would leave the quorum.
    pub leaving: Vec<PublicKeys>,
}

impl PendingEpochs {
    pub(super) fn read(store: &ShareStore, dir: &Path) -> Result<Self, HoldingError> {
        let explain = |error| match error {
            ShareStoreError::Corrupt(_) => {
                HoldingError::Damaged(dir.to_owned(), "a pending epoch's public keys cannot be read")
            }
            other => other.into(),
        };
        Ok(Self { holding: store.promised().map_err(explain)?, leaving: store.leaving().map_err(explain)? })
    }
}

impl Holding {
    pub(crate) fn pending_epochs(&self) -> Result<PendingEpochs, HoldingError> {
        PendingEpochs::read(&self.store, &self.dir)
    }

    /// Reserves a payment's coins for its coordinator, unless another coordinator is spending one of them.
    pub fn take_coins(&self, by: MemberId, txid: Txid, inputs: &[OutPoint]) -> Result<TakenCoins, Refusal> {
        // The number of inputs fits in a u32.
        TakenCoins::take(&self.coins, by, txid, inputs).map_err(|position| Refusal::CoinTaken(position as u32))
    }

    /// The last transaction signed under an idempotency key, and the inputs that a retry must share with it.
    pub fn payment(&self, name: &str) -> Result<Option<Claim>, HoldingError> {
        self.payment_named(&names::digest(name))
    }

    /// Looks up a payment by the digest of its idempotency key, which is how members refer to it.
    pub fn payment_named(&self, name: &[u8; 32]) -> Result<Option<Claim>, HoldingError> {
        let known: Option<Payment> = rows::get(&self.db, PAYMENT, &payment_key(name))?;
        Ok(known.map(|known| Claim { txid: known.txid, inputs: known.inputs }))
    }

    /// The latest `count` payments signed under an idempotency key, newest first.
    pub(crate) fn named_payments(&self, count: usize) -> Result<Vec<NamedPayment>, HoldingError> {
        let latest = self.db.last_rows_with_prefix(Family::Claims, ORDER_PREFIX, count)?;
        latest.iter().map(|(key, value)| Ok(rows::decode(&self.db, PAYMENT, key, value)?)).collect()
    }

    /// The idempotency records gossiped by other members.
    pub(crate) fn hearsay(&self) -> &Mutex<Hearsay> {
        &self.hearsay
    }

    /// Durably records that a transaction is about to be signed under an idempotency key. Returns false if another
    /// transaction was signed under the key and both could confirm.
    pub fn remember_payment(&self, name: &str, txid: Txid, inputs: &[OutPoint]) -> Result<bool, HoldingError> {
        let _one_at_a_time = self.payments.lock();
        let key = payment_key(&names::digest(name));
        let mut common = inputs.to_vec();
        if let Some(known) = self.payment(name)? {
            if known.txid == txid {
                return Ok(true);
            }
            common.retain(|input| known.inputs.contains(input));
            if common.is_empty() {
                return Ok(false);
            }
        }
        let mut batch = Batch::new();
        if let Some(&input) = common.first() {
            // This write increments the signing counter, so each payment gets its own position.
            let place = [ORDER_PREFIX, &self.guard().settled_count().to_be_bytes()].concat();
            batch.put(Family::Claims, place, self.encoded(&NamedPayment { name: names::digest(name), input })?);
        }
        batch.put(Family::Claims, key, self.encoded(&Payment { txid, inputs: common })?);
        self.guard().write_counted(batch)?;
        Ok(true)
    }

    pub(crate) fn encoded(&self, row: &impl Serialize) -> Result<Vec<u8>, HoldingError> {
        let damaged = |_| HoldingError::Damaged(self.dir.clone(), "a row cannot be encoded");
        postcard::to_allocvec(row).map_err(damaged)
    }
}
