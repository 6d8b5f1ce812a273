//! Owns the payments that this member has asked for, from the call to the outcome (ADR 35).
//!
//! Every change of state goes through [`keyless_cosigner::lifecycle`], is stored, and is then published if the payment has waited.
//! The ledger's lock may be held while the table's is taken, never the reverse.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bitcoin::Txid;
use keyless_cosigner::env::entropy;
use keyless_cosigner::lifecycle::{Event, State};
use keyless_cosigner::protocol::requests;
use keyless_cosigner::session::table::CONCURRENT_SIGNATURES;
use keyless_cosigner::wire::course::{BlockingCall, Ending};
use parking_lot::Mutex;
use tss_wallet::SessionId;
use tss_wallet::store::{Batch, Sync};

use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::failure::Failure;
use crate::ledger::SharedLedger;
use crate::payments::error::{BackgroundError, PaymentError, WaitError};
use crate::payments::stored::{Call, StoredPayment, migration};
use crate::payments::versions;
use crate::quorum::QuorumAccess;

/// Limits on running background payments, on ended ones that stay listed, and on those that others may still complete.
const MAX_RUNNING: usize = CONCURRENT_SIGNATURES;
const MAX_LISTED: usize = 256;
const MAX_UNSETTLED: usize = 1_000;

/// How long after a cut-off payment is made a retry of its call still gets that payment.
const RETRY_SECONDS: u64 = 60 * 60;

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub payment: StoredPayment,
    /// A task works on it, or is about to.
    pub is_active: bool,
}

impl Entry {
    /// What a caller is told, once the payment has ended and its coins are released.
    pub fn result(&self) -> Option<Result<Txid, Failure>> {
        let payment = &self.payment;
        let ending = payment.state.ending().filter(|_| !self.is_active)?;
        let unreported = || Failure::from(&PaymentError::from(WaitError::Ended(ending.clone())).after(&payment.state));
        Some(payment.paid().ok_or_else(|| payment.failure.clone().unwrap_or_else(unreported)))
    }
}

pub(crate) struct PaymentTable {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    chain: Arc<dyn ChainView>,
    /// Oldest first.
    entries: Mutex<Vec<Entry>>,
    /// Whether [`Self::end_lost_requests`] has run.
    has_compared: AtomicBool,
}

/// The result of [`PaymentTable::begin_background`].
pub(crate) enum Begun {
    New(Active),
    /// The call repeats the idempotency key and the recipients of this open payment.
    Repeated(SessionId),
}

impl PaymentTable {
    pub fn new(ledger: Arc<SharedLedger>, quorum: Arc<QuorumAccess>, chain: Arc<dyn ChainView>) -> Self {
        Self { ledger, quorum, chain, entries: Mutex::default(), has_compared: AtomicBool::default() }
    }

    /// Loads the rows. The payments that wait stay active, for [`Self::resumed`].
    pub fn load(&self) -> Result<(), DatabaseError> {
        let Some(keys) = self.quorum.keys() else { return Ok(()) };
        let has_signed = |txid: &Txid| Ok(keys.share_state.enforcer().has_signed(txid)?);
        migration::migrate(self.ledger.db(), keys.share_state.db(), self.chain.now(), has_signed)?;
        let (mut entries, mut waiting) = (self.entries.lock(), Vec::new());
        for mut payment in StoredPayment::all(self.ledger.db())? {
            self.change(&mut payment, |payment| {
                payment.state.apply(Event::Restart);
                if payment.inputs.is_empty() {
                    payment.state.apply(Event::Conflict);
                }
                if let State::Waiting { expires, .. } = payment.state {
                    (payment.is_listed, payment.retry_until) = (true, Some(expires));
                    waiting.extend(payment.request.as_ref().map(|(request, _)| *request));
                }
            })?;
            self.publish(&payment);
            entries.push(Entry { is_active: payment.state.is_waiting(), payment });
        }
        requests::end_orphans(keys.quorum.core().publishing(), &keys.share_state, |record| {
            waiting.contains(&record.id)
        });
        self.prune(&mut entries);
        Ok(())
    }

    /// Once this member has caught up, ends its requests that the others remember and a restored backup lacks.
    pub fn end_lost_requests(&self) {
        let Some(keys) = self.quorum.keys().filter(|keys| keys.share_state.exchange().is_current()) else { return };
        if !self.has_compared.swap(true, Ordering::Relaxed) {
            let entries = self.entries.lock();
            let is_held =
                |id| entries.iter().flat_map(|entry| &entry.payment.request).any(|(request, _)| *request == id);
            requests::end_orphans(keys.quorum.core().publishing(), &keys.share_state, |record| {
                !record.is_stored || is_held(record.id)
            });
        }
    }

    /// The payments that waited when the wallet was closed. Call it once.
    pub fn resumed(self: &Arc<Self>) -> Vec<(Active, StoredPayment)> {
        let resumed = self.select(|entry| entry.is_active && entry.payment.retry_until.is_some());
        resumed.into_iter().map(|entry| (self.handle(&entry.payment), entry.payment)).collect()
    }

    fn handle(self: &Arc<Self>, payment: &StoredPayment) -> Active {
        Active { table: Arc::clone(self), id: payment.id, call: payment.call.clone() }
    }

    /// Adds a blocking call. Nothing is stored yet.
    pub fn begin(self: &Arc<Self>, call: Call) -> Active {
        let payment = StoredPayment::new(SessionId(entropy::bytes()), self.chain.now(), call);
        let active = self.handle(&payment);
        self.entries.lock().push(Entry { payment, is_active: true });
        active
    }

    /// Adds a background payment, durably, unless the call repeats one.
    pub fn begin_background(self: &Arc<Self>, call: Call) -> Result<Begun, BackgroundError> {
        self.quorum.signing_keys()?;
        let mut entries = self.entries.lock();
        let mut running =
            entries.iter().filter(|entry| entry.is_active && entry.payment.is_listed).map(|entry| &entry.payment);
        let count = running.clone().count();
        let is_repeated = |other: &&StoredPayment| {
            let has_key = call.idempotency_key.is_some() && other.call.idempotency_key == call.idempotency_key;
            has_key && other.state.ending().is_none() && other.call.digest() == call.digest()
        };
        if let Some(other) = running.find(is_repeated) {
            return Ok(Begun::Repeated(other.id));
        }
        if count >= MAX_RUNNING {
            return Err(BackgroundError::TooMany);
        }
        let payment = StoredPayment::new(SessionId(entropy::bytes()), self.chain.now(), call);
        self.write(&payment, Sync::Yes)?;
        let active = self.handle(&payment);
        entries.push(Entry { payment, is_active: true });
        Ok(Begun::New(active))
    }

    /// The entries that match, oldest first.
    pub fn select(&self, matches: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        self.entries.lock().iter().filter(|entry| matches(entry)).cloned().collect()
    }

    /// Edits a payment. `None` if there is none with this id.
    pub fn edit<T>(
        &self,
        id: SessionId,
        edit: impl FnOnce(&mut StoredPayment) -> T,
    ) -> Result<Option<T>, DatabaseError> {
        let mut entries = self.entries.lock();
        let entry = entries.iter_mut().find(|entry| entry.payment.id == id);
        entry.map(|entry| self.change(&mut entry.payment, edit)).transpose()
    }

    /// The edit stays in memory if the write fails, because that write may have reached the disk.
    fn change<T>(
        &self,
        payment: &mut StoredPayment,
        edit: impl FnOnce(&mut StoredPayment) -> T,
    ) -> Result<T, DatabaseError> {
        let before = payment.clone();
        let result = edit(payment);
        let has_moved = payment.state != before.state;
        if has_moved && payment.state.ending().is_some() && payment.retry_until.is_some() {
            let awaits_retry = payment.paid().is_some() && payment.call.retry_id().is_some();
            payment.retry_until = awaits_retry.then(|| self.chain.now().saturating_add(RETRY_SECONDS));
        }
        if *payment == before || !(payment.is_needed() || before.is_needed()) {
            return Ok(result);
        }
        // The row of a running payment is synced by the release of a partial signature, which flushes all earlier writes.
        let has_waited = payment.request.is_some() || before.request.is_some();
        let is_news = payment.retry_until != before.retry_until
            || (has_moved && (has_waited || (payment.is_listed && payment.state.ending().is_some())));
        let written = self.write(payment, if is_news { Sync::Yes } else { Sync::No });
        if is_news {
            self.publish(payment);
            if has_waited {
                self.publish_call(payment);
            }
        }
        written.map(|()| result)
    }

    fn write(&self, payment: &StoredPayment, sync: Sync) -> Result<(), DatabaseError> {
        let mut batch = Batch::new();
        payment.write_to(&mut batch)?;
        Ok(self.ledger.db().write(&batch, sync)?)
    }

    fn publish(&self, payment: &StoredPayment) {
        if let Some(((request, _), keys)) = payment.request.as_ref().zip(self.quorum.keys()) {
            requests::publish_state(keys.quorum.core().publishing(), &keys.share_state, request, &payment.state);
        }
    }

    /// Tells the other members whether a caller may retry this payment there.
    fn publish_call(&self, payment: &StoredPayment) {
        let Some((id, keys)) = payment.call.retry_id().zip(self.quorum.keys()) else { return };
        let until =
            if let State::Waiting { expires, .. } = payment.state { Some(expires) } else { payment.retry_until };
        let is_cut_off = payment.retry_until.is_some();
        let call = payment.request.as_ref().zip(until).map(|((request, _), until)| BlockingCall {
            request: *request,
            is_cut_off,
            until,
        });
        requests::publish_call(keys.quorum.core().publishing(), &keys.share_state, &id, call);
    }

    /// Lets the ledger decide the stopped payments that others may have completed.
    pub fn settle(&self) {
        for Entry { payment, .. } in self.select(|entry| !entry.is_active && entry.payment.state.is_released()) {
            let event = versions::settlement(&self.ledger.lock(), &payment.state, payment.txid, &payment.inputs);
            if let Some(event) = event {
                self.warn_if_failed(self.edit(payment.id, |payment| payment.state.apply(event)));
            }
        }
    }

    /// Drops what ended payments no longer need, and the oldest ones beyond the limits.
    fn prune(&self, entries: &mut Vec<Entry>) {
        let (now, mut listed, mut unsettled) = (self.chain.now(), 0, 0);
        for Entry { payment, .. } in
            entries.iter_mut().rev().filter(|entry| !entry.is_active && entry.payment.state.ending().is_some())
        {
            listed += usize::from(payment.is_listed);
            unsettled += usize::from(payment.state.is_released());
            let unlists = payment.is_listed && listed > MAX_LISTED;
            let drops_coins = !payment.inputs.is_empty() && (!payment.state.is_released() || unsettled > MAX_UNSETTLED);
            let drops_request = payment.request.is_some() && payment.retry_until.is_none_or(|until| until <= now);
            if drops_request {
                // The coordinator may have published a wait just after the end.
                self.publish(payment);
            }
            if unlists || drops_coins || drops_request {
                self.warn_if_failed(self.change(payment, |payment| {
                    payment.is_listed &= !unlists;
                    payment.inputs.retain(|_| !drops_coins);
                    if drops_request {
                        (payment.request, payment.retry_until) = (None, None);
                    }
                }));
            }
        }
        entries.retain(|entry| entry.is_active || entry.payment.is_needed());
    }

    pub fn warn_if_failed<T>(&self, result: Result<T, DatabaseError>) {
        if let Err(error) = result {
            tracing::warn!(wallet = self.ledger.name(), %error, "the state of a payment is not stored");
        }
    }
}

/// A task's handle on its payment. Dropping it ends the payment, unless that waits and goes on at the next load.
pub(crate) struct Active {
    table: Arc<PaymentTable>,
    pub id: SessionId,
    pub call: Call,
}

impl Active {
    pub fn read<T>(&self, read: impl FnOnce(&StoredPayment) -> T) -> Option<T> {
        self.table.entries.lock().iter().find(|entry| entry.payment.id == self.id).map(|entry| read(&entry.payment))
    }

    pub fn edit(&self, edit: impl FnOnce(&mut StoredPayment)) -> Result<(), DatabaseError> {
        self.table.edit(self.id, edit).map(drop)
    }

    pub fn state(&self) -> State {
        self.read(|payment| payment.state.clone()).unwrap_or(State::Ended(Ending::Aborted))
    }

    /// Whether the wallet is closed or the payment has ended.
    pub fn must_stop(&self) -> bool {
        self.table.ledger.is_closed() || self.state().ending().is_some()
    }

    /// Records an ending, unless there is one, and what the caller is told.
    pub fn end(&self, ending: Ending, failure: Option<Failure>) {
        self.table.warn_if_failed(self.edit(|payment| {
            payment.state.apply(Event::End(ending));
            payment.failure = failure;
        }));
    }

    /// Records the result of the call.
    pub fn finish(&self, result: Result<Txid, Failure>) {
        match result {
            Ok(txid) => self.end(Ending::Paid(txid), None),
            Err(_) if self.state().is_waiting() => {}
            Err(failure) => self.end(Ending::Failed(failure.message.clone()), Some(failure)),
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        let mut entries = self.table.entries.lock();
        if let Some(entry) = entries.iter_mut().find(|entry| entry.payment.id == self.id) {
            entry.is_active = false;
            self.table.warn_if_failed(self.table.change(&mut entry.payment, |payment| match payment.state {
                State::Waiting { expires, .. } => payment.retry_until = Some(expires),
                _ => drop(payment.state.apply(Event::End(Ending::Failed("its call has failed".to_owned())))),
            }));
        }
        self.table.prune(&mut entries);
    }
}
