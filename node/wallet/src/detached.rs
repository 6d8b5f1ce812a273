//! Background payments (`wait=false`), which `listsigningsessions` tracks.
//!
//! Each has a row in the wallet's database. After a restart, an unfinished payment is shown as failed: if it was not
//! signed it was never made, and if it was signed it is in the wallet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use keyless_cosigner::approvals::OPEN_SECONDS_UNATTENDED;
use keyless_cosigner::env::entropy;
use keyless_cosigner::sessions::{CONCURRENT_SIGNATURES, SessionInfo};
use keyless_cosigner::{peer_name, rows};
use keyless_rpc::RpcError;
use keyless_rpc::wallet::backend::{Result, SendNote, SigningSession, SpendRequest};
use parking_lot::MutexGuard;
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, SessionId};

use crate::loaded::{Loaded, storage_error};

/// Limits on concurrent background payments and on finished ones that stay listed.
const MAX_RUNNING: usize = CONCURRENT_SIGNATURES;
const MAX_ENDED: usize = 256;
const PREFIX: &[u8] = b"later/";

/// The stored and displayed status of a background payment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct DetachedSend {
    id: String,
    started: u64,
    /// The txid or error message, once the payment has finished.
    end: Option<std::result::Result<bitcoin::Txid, String>>,
    /// The operator has aborted the payment.
    #[serde(skip)]
    aborted: bool,
}

impl Loaded {
    fn detached_sends(&self) -> MutexGuard<'_, VecDeque<DetachedSend>> {
        self.detached.lock()
    }

    /// Writes or deletes the row of a background payment.
    fn store_detached(&self, id: &str, row: Option<&DetachedSend>) -> Result<()> {
        let keys = self.signing_keys()?;
        let mut batch = Batch::new();
        let key = row_key(id);
        match row {
            Some(row) => batch.put(Family::Claims, key, postcard::to_allocvec(row).map_err(storage_error)?),
            None => batch.delete(Family::Claims, key),
        };
        keys.holding.db().write(&batch, Sync::Yes).map_err(storage_error)
    }

    /// Loads the stored background payments and marks unfinished ones as failed.
    pub(super) fn recall_detached(&self) -> Result<()> {
        let Some(keys) = self.keys() else { return Ok(()) };
        let mut rows: Vec<DetachedSend> =
            rows::readable(keys.holding.db(), "the status of a background payment", PREFIX).map_err(storage_error)?;
        rows.sort_by_key(|row| row.started);
        let stopped = || {
            Err("the node stopped before this had ended. Look for it in listtransactions before paying again"
                .to_owned())
        };
        for row in rows.iter_mut().filter(|row| row.end.is_none()) {
            row.end = Some(stopped());
            self.store_detached(&row.id, Some(row))?;
        }
        self.detached_sends().extend(rows);
        Ok(())
    }

    /// Starts a background payment and returns its session id.
    pub(super) fn send_later(self: &Arc<Self>, request: SpendRequest, note: SendNote) -> Result<String> {
        let under_way = self.begin_payment()?;
        let id: [u8; 32] = entropy::bytes();
        let note = SendNote { session: Some(SessionId(id)), ..note };
        let id = SessionId(id).to_string();
        {
            let mut sends = self.detached_sends();
            if sends.iter().filter(|row| row.end.is_none()).count() >= MAX_RUNNING {
                return Err(RpcError::wallet("Error: too many payments are under way"));
            }
            let ended = sends.iter().filter(|row| row.end.is_some()).count();
            if let Some(oldest) = sends.iter().position(|row| row.end.is_some()).filter(|_| ended >= MAX_ENDED)
                && let Some(oldest) = sends.remove(oldest)
            {
                self.store_detached(&oldest.id, None)?;
            }
            let row = DetachedSend { id: id.clone(), started: self.chain.now(), end: None, aborted: false };
            self.store_detached(&id, Some(&row))?;
            sends.push_back(row);
        }
        let (loaded, session) = (Arc::clone(self), id.clone());
        self.env.spawn(async move || {
            let sent = loaded.send_request(&request, &note).await.map_err(|error| loaded.explain(error));
            match &sent {
                Ok(sent) => tracing::info!(wallet = loaded.name, session, txid = %sent.txid, "payment made"),
                Err(error) => tracing::warn!(wallet = loaded.name, session, error = error.message, "payment failed"),
            }
            let end = sent.map(|sent| sent.txid).map_err(|error| error.message);
            if let Some(row) = loaded.detached_sends().iter_mut().find(|row| row.id == session) {
                row.end = Some(end);
                if let Err(error) = loaded.store_detached(&session, Some(row)) {
                    tracing::warn!(
                        wallet = loaded.name,
                        session,
                        error = error.message,
                        "the end of a payment is not stored"
                    );
                }
            }
            drop(under_way);
            loaded.refill_soon();
        });
        Ok(id)
    }

    /// Lists background payments as sessions. Signers and awaited members come from each payment's current signing
    /// session.
    pub(super) fn detached_sessions(&self) -> Vec<SigningSession> {
        let keys = self.keys();
        let me = keys.as_ref().map(|keys| peer_name(&keys.quorum.core().me())).unwrap_or_default();
        let open = keys.map(|keys| keys.quorum.core().sessions()).unwrap_or_default();
        let names = |members: &[MemberId]| members.iter().map(peer_name).collect();
        let shown = |row: &DetachedSend| {
            let mut at_work = open.iter().filter(|session| session.payment.is_some_and(|id| id.to_string() == row.id));
            let Some(at_work) = at_work.next_back() else { return as_session(row, &me) };
            let (signers, waiting_for) = (names(&at_work.signers), names(&at_work.waiting_for));
            SigningSession { signers, waiting_for, txid: at_work.txid, ..as_session(row, &me) }
        };
        self.detached_sends().iter().map(shown).collect()
    }

    /// Whether a payment must stop because its wallet is closed or the operator has aborted it.
    pub(super) fn is_over(&self, payment: Option<SessionId>) -> bool {
        let aborted = |id: SessionId| {
            let id = id.to_string();
            self.detached_sends().iter().any(|row| row.id == id && row.aborted)
        };
        self.closed.load(Ordering::Acquire) || payment.is_some_and(aborted)
    }

    /// Aborts this wallet's session with the given id, or all sessions of the payment with that id. Returns false if
    /// nothing matches.
    pub(super) fn abort_session(&self, id: &str) -> bool {
        let Some(keys) = self.keys() else { return false };
        let core = keys.quorum.core();
        let is_it = |session: &SessionInfo| {
            let names = [Some(session.id), session.payment];
            session.wallet == Some(keys.holding.wallet()) && names.iter().flatten().any(|name| name.to_string() == id)
        };
        let concerned: Vec<SessionInfo> = core.sessions().into_iter().filter(is_it).collect();
        // Abort every match, not only the first.
        let aborted = concerned.iter().filter(|session| core.abort_session(&session.id)).count();
        // A background payment checks this flag between signing sessions.
        let mut sends = self.detached_sends();
        let row = sends.iter_mut().find(|row| row.id == id && row.end.is_none());
        let was_aborted = row.map(|row| std::mem::replace(&mut row.aborted, true));
        if aborted > 0 || was_aborted == Some(false) {
            tracing::warn!(wallet = self.name, session = id, "ended by the operator");
        }
        aborted > 0 || was_aborted.is_some()
    }
}

fn row_key(id: &str) -> Vec<u8> {
    [PREFIX, id.as_bytes()].concat()
}

fn as_session(row: &DetachedSend, coordinator: &str) -> SigningSession {
    SigningSession {
        id: row.id.clone(),
        kind: "payment".to_owned(),
        state: match &row.end {
            None => "under way",
            Some(Ok(_)) => "done",
            Some(Err(_)) => "failed",
        }
        .to_owned(),
        coordinator: coordinator.to_owned(),
        signers: Vec::new(),
        txid: row.end.as_ref().and_then(|end| end.as_ref().ok()).copied(),
        started: row.started,
        expires: row.started.saturating_add(OPEN_SECONDS_UNATTENDED),
        waiting_for: Vec::new(),
        error: row.end.as_ref().and_then(|end| end.as_ref().err()).cloned(),
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::Txid;
    use bitcoin::hashes::Hash;

    use super::*;

    #[test]
    fn the_row_matches_the_golden_bytes() {
        keyless_golden::check("background-payment-row", |golden| {
            let id = SessionId([1; 32]).to_string();
            golden.bytes("key", &row_key(&id));
            let paid = Some(Ok(Txid::from_byte_array([2; 32])));
            for (name, end) in [("running", None), ("paid", paid), ("failed", Some(Err("reason".to_owned())))] {
                golden.value(name, &DetachedSend { id: id.clone(), started: 1_700_000_000, end, aborted: false });
            }
        });
    }
}
