//! The stored form of a payment that waits for approval.

use bitcoin::hashes::{Hash, HashEngine, sha256};
use bitcoin::{Amount, OutPoint, ScriptBuf, Transaction, TxOut, Txid};
use keyless_cosigner::schema::rows;
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::wallet::feed::SendNote;
use tss_wallet::{Family, SessionId, WalletDb};

use crate::database::DatabaseError;

const PREFIX: &[u8] = b"waiting/";
/// The [`Origin`] of a payment, written and deleted with its row.
const ORIGIN_PREFIX: &[u8] = b"waiting-origin/";

/// Who has asked for a payment, and of whom.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub user: Option<String>,
    /// The other members sign it without this one.
    pub is_delegated: bool,
}

/// A script, the requested amount, and whether the fee is subtracted from it.
pub(crate) type Recipient = (ScriptBuf, Amount, bool);

/// What a repeat of a call with an idempotency key has in common with that call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyedCall {
    key: String,
    recipients: [u8; 32],
}

impl KeyedCall {
    pub fn new<'a>(key: &str, recipients: impl Iterator<Item = (&'a ScriptBuf, Amount)>) -> Self {
        Self { key: key.to_owned(), recipients: call_id(recipients) }
    }
}

/// Everything needed to ask for the same transaction again and to record it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WaitingPayment {
    /// Its id in `listsigningsessions`.
    pub session: SessionId,
    /// The id of its approval requests.
    pub request: [u8; 32],
    /// Unsigned.
    pub tx: Transaction,
    /// The outputs that it spends.
    pub coins: Vec<TxOut>,
    /// As the caller gave them. Empty for a sweep.
    pub recipients: Vec<Recipient>,
    pub comment: Option<String>,
    pub comment_to: Option<String>,
    pub replaces: Option<Txid>,
    pub idempotency_key: Option<String>,
    /// The caller waited for the result, and so was not told `session`.
    pub is_blocking: bool,
    /// Unix time. Once the payment is made: until when a retry of its call is recognized.
    pub expires: u64,
    /// Set if the payment was made after its call was cut off.
    pub paid: Option<Txid>,
    #[serde(skip)]
    pub origin: Origin,
}

impl WaitingPayment {
    pub fn inputs(&self) -> impl Iterator<Item = OutPoint> {
        self.tx.input.iter().map(|input| input.previous_output)
    }

    pub fn note(&self) -> SendNote {
        SendNote { comment: self.comment.clone(), comment_to: self.comment_to.clone(), replaces: self.replaces }
    }

    /// What a retry of the call is recognized by, if it has no idempotency key. A repeated sweep or fee bump needs none:
    /// it spends the same coins.
    pub fn call_id(&self) -> Option<[u8; 32]> {
        let is_plain = self.idempotency_key.is_none() && self.replaces.is_none() && !self.recipients.is_empty();
        (self.is_blocking && is_plain)
            .then(|| call_id(self.recipients.iter().map(|(script, amount, _)| (script, *amount))))
    }

    pub fn keyed_call(&self) -> Option<KeyedCall> {
        let recipients = self.recipients.iter().map(|(script, amount, _)| (script, *amount));
        Some(KeyedCall::new(self.idempotency_key.as_deref()?, recipients))
    }

    pub fn all(db: &WalletDb) -> Result<Vec<Self>, DatabaseError> {
        // Without one of these rows, a retry could pay the same recipients a second time.
        let with_origin = |(_, row): (Vec<u8>, Self)| {
            let origin = rows::get(db, "the origin of a payment that waits for approval", &origin_key(&row.session))?;
            Ok(Self { origin: origin.unwrap_or_default(), ..row })
        };
        rows::all(db, "a payment that waits for approval", PREFIX)?.into_iter().map(with_origin).collect()
    }

    pub fn exists(db: &WalletDb, session: &SessionId) -> bool {
        db.get(Family::Claims, &key(session)).is_ok_and(|row| row.is_some())
    }

    pub fn store(&self, db: &WalletDb) -> Result<(), DatabaseError> {
        let mut batch = Batch::new();
        batch.put(Family::Claims, key(&self.session), postcard::to_allocvec(self)?);
        batch.put(Family::Claims, origin_key(&self.session), postcard::to_allocvec(&self.origin)?);
        Ok(db.write(&batch, Sync::Yes)?)
    }

    pub fn delete(&self, db: &WalletDb) -> Result<(), DatabaseError> {
        let mut batch = Batch::new();
        batch.delete(Family::Claims, key(&self.session));
        batch.delete(Family::Claims, origin_key(&self.session));
        Ok(db.write(&batch, Sync::Yes)?)
    }
}

fn key(session: &SessionId) -> Vec<u8> {
    [PREFIX, session.as_bytes()].concat()
}

fn origin_key(session: &SessionId) -> Vec<u8> {
    [ORIGIN_PREFIX, session.as_bytes()].concat()
}

/// The hash of a call's recipients and amounts, in any order.
pub(crate) fn call_id<'a>(recipients: impl Iterator<Item = (&'a ScriptBuf, Amount)>) -> [u8; 32] {
    let mut recipients = Vec::from_iter(recipients);
    recipients.sort_unstable();
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/call/v1");
    for (script, amount) in recipients {
        engine.input(script.wscript_hash().as_byte_array());
        engine.input(&amount.to_sat().to_be_bytes());
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}

#[cfg(test)]
mod tests {
    use bitcoin::{TxIn, absolute, transaction};

    use super::*;

    #[test]
    fn the_row_matches_the_golden_bytes() {
        keyless_golden::check("waiting-payment-row", |golden| {
            let output = |byte: u8| TxOut { value: Amount::from_sat(byte.into()), script_pubkey: vec![byte; 3].into() };
            let previous_output = OutPoint { txid: Txid::from_byte_array([3; 32]), vout: 4 };
            let row = WaitingPayment {
                session: SessionId([1; 32]),
                request: [2; 32],
                tx: Transaction {
                    version: transaction::Version::TWO,
                    lock_time: absolute::LockTime::from_consensus(500),
                    input: vec![TxIn { previous_output, ..TxIn::default() }],
                    output: vec![output(5)],
                },
                coins: vec![output(6)],
                recipients: vec![(vec![7; 3].into(), Amount::from_sat(8), false)],
                comment: Some("comment".to_owned()),
                comment_to: Some("to".to_owned()),
                replaces: Some(Txid::from_byte_array([9; 32])),
                idempotency_key: Some("key".to_owned()),
                is_blocking: true,
                expires: 1_700_000_000,
                paid: Some(Txid::from_byte_array([10; 32])),
                origin: Origin { user: Some("ann".to_owned()), is_delegated: true },
            };
            golden.bytes("key", &key(&row.session));
            golden.value("value", &row);
            golden.bytes("origin-key", &origin_key(&row.session));
            golden.value("origin", &row.origin);
            golden.bytes("call", &call_id(row.recipients.iter().map(|(script, amount, _)| (script, *amount))));
        });
    }
}
