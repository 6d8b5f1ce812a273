//! Background payments (`wait=false`), which `listsigningsessions` tracks.
//!
//! Each has a row in the wallet's database. After a restart, one that waited for approval goes on, and so does a blocking
//! payment that waited, which is listed from then on. Any other unfinished payment is shown as failed: if it was not signed it
//! was never made, and if it was signed it is in the wallet.

use std::collections::VecDeque;
use std::sync::Arc;

use bitcoin::Txid;
use keyless_cosigner::schema::rows;
use keyless_cosigner::session::table::{CONCURRENT_SIGNATURES, SessionInfo};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, SessionId};

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::payments::error::PaymentError;
use crate::quorum::{NoKeysError, QuorumAccess};

/// Limits on concurrent background payments and on finished ones that stay listed.
const MAX_RUNNING: usize = CONCURRENT_SIGNATURES;

const MAX_FINISHED: usize = 256;

const PREFIX: &[u8] = b"later/";

/// The stored outcome from an abort until the payment has ended, so that a crash in between does not revive it.
const ABORTED: &str = "Error: the payment was aborted. Look for it in listtransactions before paying again";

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
    /// The operator has aborted the payment.
    #[serde(skip)]
    aborted: bool,
    /// When a payment that has outlasted its call stops waiting for approval.
    #[serde(skip)]
    pub expires: Option<u64>,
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
    pub(crate) fn load(&self, waiting: &[(SessionId, u64)]) -> Result<(), BackgroundError> {
        let Some(keys) = self.quorum.keys() else { return Ok(()) };
        let mut rows: Vec<BackgroundPayment> =
            rows::readable(keys.share_state.db(), "the status of a background payment", PREFIX)
                .map_err(DatabaseError::from)?;
        rows.sort_by_key(|row| row.started);
        let stopped = || {
            Err("the node stopped before this had ended. Look for it in listtransactions before paying again"
                .to_owned())
        };
        for row in &mut rows {
            if waiting.iter().any(|(session, _)| session.to_string() == row.id) {
                row.aborted = row.outcome.take().is_some_and(|outcome| outcome.is_err());
            } else if row.outcome.is_none() {
                row.outcome = Some(stopped());
                self.store(&row.id, Some(row))?;
            }
        }
        self.rows.lock().extend(rows);
        waiting.iter().for_each(|(session, expires)| self.show(*session, Some(*expires)));
        Ok(())
    }

    /// Lists a payment that began as a blocking call, unless it is listed. Its row is stored when it ends.
    pub(crate) fn show(&self, session: SessionId, expires: Option<u64>) {
        let (mut rows, id) = (self.rows.lock(), session.to_string());
        if rows.iter().all(|row| row.id != id) {
            rows.push_back(BackgroundPayment { id, started: self.chain.now(), outcome: None, aborted: false, expires });
        }
    }

    pub(crate) fn outcome(&self, session: SessionId) -> Option<Result<Txid, String>> {
        let id = session.to_string();
        self.rows.lock().iter().find(|row| row.id == id)?.outcome.clone()
    }

    pub(crate) fn is_aborted(&self, session: SessionId) -> bool {
        let id = session.to_string();
        self.rows.lock().iter().any(|row| row.id == id && row.aborted)
    }

    /// Adds a running payment, durably. Evicts the oldest finished one if too many are listed.
    pub(crate) fn begin(&self, id: &str) -> Result<(), BackgroundError> {
        let mut rows = self.rows.lock();
        if rows.iter().filter(|row| row.outcome.is_none()).count() >= MAX_RUNNING {
            return Err(BackgroundError::TooMany);
        }
        let ended = rows.iter().filter(|row| row.outcome.is_some()).count();
        if let Some(oldest) = rows.iter().position(|row| row.outcome.is_some()).filter(|_| ended >= MAX_FINISHED)
            && let Some(oldest) = rows.remove(oldest)
        {
            self.store(&oldest.id, None)?;
        }
        let row = BackgroundPayment {
            id: id.to_owned(),
            started: self.chain.now(),
            outcome: None,
            aborted: false,
            expires: None,
        };
        self.store(id, Some(&row))?;
        rows.push_back(row);
        Ok(())
    }

    /// Records the txid or the error message of a finished payment.
    pub(crate) fn finish(&self, session: &str, outcome: Result<Txid, String>) {
        if let Some(row) = self.rows.lock().iter_mut().find(|row| row.id == session) {
            row.outcome = Some(outcome);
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
            let stored = BackgroundPayment { outcome: Some(Err(ABORTED.to_owned())), ..row.clone() };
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

    #[test]
    fn the_row_matches_the_golden_bytes() {
        keyless_golden::check("background-payment-row", |golden| {
            let id = SessionId([1; 32]).to_string();
            golden.bytes("key", &row_key(&id));
            let paid = Some(Ok(Txid::from_byte_array([2; 32])));
            for (name, outcome) in [("running", None), ("paid", paid), ("failed", Some(Err("reason".to_owned())))] {
                golden.value(
                    name,
                    &BackgroundPayment {
                        id: id.clone(),
                        started: 1_700_000_000,
                        outcome,
                        aborted: false,
                        expires: None,
                    },
                );
            }
        });
    }
}
