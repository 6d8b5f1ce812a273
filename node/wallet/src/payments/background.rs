//! Background payments (`wait=false`), which `listsigningsessions` tracks.
//!
//! Each has a row in the wallet's database. After a restart, one that waited for approval goes on, and so does a blocking
//! payment that waited, which is listed from then on. Any other unfinished payment is shown as failed: if it was not signed it
//! was never made, and if it was signed it is in the wallet.
//!
//! A call that repeats a running payment's idempotency key and recipients gets that payment's session.

use std::collections::VecDeque;
use std::sync::Arc;

use bitcoin::Txid;
use keyless_cosigner::schema::rows;
use keyless_cosigner::session::table::{CONCURRENT_SIGNATURES, SessionInfo};
use keyless_rpc::error::RpcError;
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, SessionId};

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::payments::error::PaymentError;
use crate::payments::waiting::row::{KeyedCall, WaitingPayment};
use crate::quorum::{NoKeysError, QuorumAccess};

/// Limits on concurrent background payments and on finished ones that stay listed.
const MAX_RUNNING: usize = CONCURRENT_SIGNATURES;

const MAX_FINISHED: usize = 256;

const PREFIX: &[u8] = b"later/";

/// The stored outcome from an abort until the payment has ended, so that a crash in between does not revive it.
const ABORTED: &str = "Error: the payment was aborted. Look for it in listtransactions before paying again";

const STOPPED: &str = "the node stopped before this had ended. Look for it in listtransactions before paying again";

/// Why a background payment could not be started, or its status not stored.
#[derive(Debug, thiserror::Error)]
pub enum BackgroundError {
    #[error("Error: too many payments are under way. Try again when some have ended (listsigningsessions)")]
    TooMany,
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error(transparent)]
    NoKeys(#[from] NoKeysError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// The stored and displayed status of a background payment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct BackgroundPayment {
    pub id: String,
    pub started: u64,
    /// The txid or error message, once the payment has finished.
    pub outcome: Option<Result<Txid, String>>,
    /// The RPC error code of a failure. Earlier releases store none and ignore it, so it must stay the last stored field.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "none_if_absent")]
    error_code: Option<i32>,
    /// The operator has aborted the payment.
    #[serde(skip)]
    aborted: bool,
    /// When a payment that has outlasted its call stops waiting for approval.
    #[serde(skip)]
    pub expires: Option<u64>,
    /// After a restart it is taken from the stored payment that waits for approval.
    #[serde(skip)]
    call: Option<KeyedCall>,
}

/// postcard reports a field beyond the end of a row as an error.
fn none_if_absent<'de, D: Deserializer<'de>>(row: D) -> Result<Option<i32>, D::Error> {
    Ok(Option::deserialize(row).unwrap_or(None))
}

impl BackgroundPayment {
    fn running(id: String, started: u64, call: Option<KeyedCall>) -> Self {
        Self { id, started, outcome: None, error_code: None, aborted: false, expires: None, call }
    }

    fn end(&mut self, outcome: Result<Txid, RpcError>) {
        self.error_code = outcome.as_ref().err().map(|error| error.code);
        self.outcome = Some(outcome.map_err(|error| error.message));
    }
}

/// The result of [`BackgroundPayments::begin`].
pub(crate) enum Begun {
    New,
    /// The call repeats the running payment with this session id.
    Repeated(String),
}

/// The table of one wallet's background payments.
pub(crate) struct BackgroundPayments {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    chain: Arc<dyn ChainView>,
    /// Oldest first.
    rows: Mutex<VecDeque<BackgroundPayment>>,
}

impl BackgroundPayments {
    pub(crate) fn new(ledger: Arc<SharedLedger>, quorum: Arc<QuorumAccess>, chain: Arc<dyn ChainView>) -> Self {
        Self { ledger, quorum, chain, rows: Mutex::default() }
    }

    /// Writes or deletes the row of a background payment.
    fn store(&self, id: &str, row: Option<&BackgroundPayment>) -> Result<(), BackgroundError> {
        let keys = self.quorum.signing_keys()?;
        let mut batch = Batch::new();
        let key = row_key(id);
        match row {
            Some(row) => batch.put(Family::Claims, key, postcard::to_allocvec(row).map_err(DatabaseError::from)?),
            None => batch.delete(Family::Claims, key),
        };
        Ok(keys.share_state.db().write(&batch, Sync::Yes).map_err(DatabaseError::from)?)
    }

    /// Loads the stored background payments and marks unfinished ones as failed, except those that go on.
    pub(crate) fn load(&self, waiting: &[WaitingPayment]) -> Result<(), BackgroundError> {
        let Some(keys) = self.quorum.keys() else { return Ok(()) };
        let mut rows: Vec<BackgroundPayment> =
            rows::readable(keys.share_state.db(), "the status of a background payment", PREFIX)
                .map_err(DatabaseError::from)?;
        rows.sort_by_key(|row| row.started);
        for row in &mut rows {
            if let Some(payment) = waiting.iter().find(|payment| payment.session.to_string() == row.id) {
                (row.error_code, row.call) = (None, payment.keyed_call());
                row.aborted = row.outcome.take().is_some_and(|outcome| outcome.is_err());
            } else if row.outcome.is_none() {
                row.end(Err(RpcError::wallet(STOPPED)));
                self.store(&row.id, Some(row))?;
            }
        }
        self.rows.lock().extend(rows);
        waiting.iter().for_each(|payment| self.show(payment));
        Ok(())
    }

    /// Lists a payment that began as a blocking call, unless it is listed. Its row is stored when it ends.
    pub(crate) fn show(&self, payment: &WaitingPayment) {
        let (mut rows, id) = (self.rows.lock(), payment.session.to_string());
        if rows.iter().all(|row| row.id != id) {
            let row = BackgroundPayment::running(id, self.chain.now(), payment.keyed_call());
            rows.push_back(BackgroundPayment { expires: Some(payment.expires), ..row });
        }
    }

    pub(crate) fn outcome(&self, session: SessionId) -> Option<Result<Txid, String>> {
        let id = session.to_string();
        self.rows.lock().iter().find(|row| row.id == id)?.outcome.clone()
    }

    /// The RPC error code of a failed payment, unless an earlier release has stored the failure.
    pub(crate) fn error_code(&self, id: &str) -> Option<i32> {
        self.rows.lock().iter().find(|row| row.id == id)?.error_code
    }

    pub(crate) fn is_aborted(&self, session: SessionId) -> bool {
        let id = session.to_string();
        self.rows.lock().iter().any(|row| row.id == id && row.aborted)
    }

    /// Adds a running payment, durably, unless `call` repeats one. Evicts the oldest finished one if too many are listed.
    pub(crate) fn begin(&self, id: &str, call: Option<KeyedCall>) -> Result<Begun, BackgroundError> {
        let mut rows = self.rows.lock();
        let mut running = rows.iter().filter(|row| row.outcome.is_none() && !row.aborted);
        if let Some(row) = running.find(|row| call.is_some() && row.call == call) {
            return Ok(Begun::Repeated(row.id.clone()));
        }
        if rows.iter().filter(|row| row.outcome.is_none()).count() >= MAX_RUNNING {
            return Err(BackgroundError::TooMany);
        }
        let ended = rows.iter().filter(|row| row.outcome.is_some()).count();
        if let Some(oldest) = rows.iter().position(|row| row.outcome.is_some()).filter(|_| ended >= MAX_FINISHED)
            && let Some(oldest) = rows.remove(oldest)
        {
            self.store(&oldest.id, None)?;
        }
        let row = BackgroundPayment::running(id.to_owned(), self.chain.now(), call);
        self.store(id, Some(&row))?;
        rows.push_back(row);
        Ok(Begun::New)
    }

    /// Records the txid or the error of a finished payment.
    pub(crate) fn finish(&self, session: &str, outcome: Result<Txid, RpcError>) {
        if let Some(row) = self.rows.lock().iter_mut().find(|row| row.id == session) {
            row.end(outcome);
            if let Err(error) = self.store(session, Some(row)) {
                tracing::warn!(
                    wallet = self.ledger.name(),
                    session,
                    error = error.to_string(),
                    "the end of a payment is not stored"
                );
            }
        }
    }

    /// The running and finished payments, oldest first.
    pub(crate) fn list(&self) -> Vec<BackgroundPayment> {
        self.rows.lock().iter().cloned().collect()
    }

    /// Whether a payment must stop because its wallet is closed or the operator has aborted it.
    pub(crate) fn must_stop(&self, payment: Option<SessionId>) -> bool {
        self.ledger.is_closed() || payment.is_some_and(|session| self.is_aborted(session))
    }

    /// Aborts this wallet's session with the given id, or all sessions of the payment with that id. Returns false if
    /// nothing matches.
    pub(crate) fn abort_session(&self, id: &str) -> bool {
        let Some(keys) = self.quorum.keys() else { return false };
        let cosigner = keys.quorum.core();
        let is_match = |session: &SessionInfo| {
            let ids = [Some(session.id), session.payment];
            session.wallet == Some(keys.share_state.wallet())
                && ids.iter().flatten().any(|other| other.to_string() == id)
        };
        let matching: Vec<SessionInfo> = cosigner.sessions().into_iter().filter(is_match).collect();
        // A background payment checks this flag between signing sessions.
        let was_aborted = self.rows.lock().iter_mut().find(|row| row.id == id && row.outcome.is_none()).map(|row| {
            let mut stored = row.clone();
            stored.end(Err(RpcError::wallet(ABORTED)));
            if let Err(error) = self.store(id, Some(&stored)) {
                tracing::warn!(wallet = self.ledger.name(), session = id, %error, "the abort of a payment is not stored");
            }
            std::mem::replace(&mut row.aborted, true)
        });
        // Abort every match, not only the first.
        let aborted = matching.iter().filter(|session| cosigner.abort_session(&session.id)).count();
        if aborted > 0 || was_aborted == Some(false) {
            tracing::warn!(wallet = self.ledger.name(), session = id, "ended by the operator");
        }
        aborted > 0 || was_aborted.is_some()
    }
}

fn row_key(id: &str) -> Vec<u8> {
    [PREFIX, id.as_bytes()].concat()
}

#[cfg(test)]
mod tests {

    use bitcoin::hashes::Hash;

    use super::*;

    fn running() -> BackgroundPayment {
        BackgroundPayment::running(SessionId([1; 32]).to_string(), 1_700_000_000, None)
    }

    fn failed() -> BackgroundPayment {
        let mut row = running();
        row.end(Err(RpcError::new(-6, "reason")));
        row
    }

    #[test]
    fn the_row_matches_the_golden_bytes() {
        keyless_golden::check("background-payment-row", |golden| {
            golden.bytes("key", &row_key(&running().id));
            let paid = Some(Ok(Txid::from_byte_array([2; 32])));
            for (name, outcome) in [("running", None), ("paid", paid), ("failed", Some(Err("reason".to_owned())))] {
                golden.value(name, &BackgroundPayment { outcome, ..running() });
            }
            golden.value("failed-with-code", &failed());
        });
    }

    #[test]
    fn the_error_code_is_stored_after_the_fields_of_earlier_releases() {
        let stored = postcard::to_allocvec(&failed()).unwrap();
        assert_eq!(postcard::from_bytes::<BackgroundPayment>(&stored).unwrap().error_code, Some(-6));

        let earlier: (String, u64, Option<Result<Txid, String>>) = postcard::from_bytes(&stored).unwrap();
        let read: BackgroundPayment = postcard::from_bytes(&postcard::to_allocvec(&earlier).unwrap()).unwrap();
        assert_eq!((read.outcome, read.error_code), (failed().outcome, None));
    }
}
