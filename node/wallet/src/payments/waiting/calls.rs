//! Recognizes the retry of a call that a restart or an unload has cut off, so that the retry pays nothing more.
//!
//! A call with an idempotency key retries the payment with that key. A call without one retries a blocking call without one
//! that had the same recipients and amounts, until some caller has received its result. Only the member that holds the
//! payment can hand that result out once, so the other members refuse such a retry.
//!
//! Owns the list of the payments that went on after the wallet was loaded.

use std::sync::Arc;

use bitcoin::Txid;
use keyless_cosigner::protocol::requests;
use keyless_cosigner::wire::course::BlockingCall;
use keyless_rpc::wallet::backend::SpendRequest;
use parking_lot::Mutex;
use tss_wallet::SessionId;

use crate::chain_view::ChainView;
use crate::ledger::SharedLedger;
use crate::payments::error::WaitError;
use crate::payments::waiting::row::{WaitingPayment, call_id};
use crate::quorum::QuorumAccess;

/// How long after a cut-off payment is made a retry of its call still gets that payment.
const RETRY_SECONDS: u64 = 60 * 60;

/// The payment that a call retries.
pub(crate) enum Retried {
    Waiting(SessionId),
    Paid(Txid),
}

pub(crate) struct CutOffCalls {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    chain: Arc<dyn ChainView>,
    payments: Mutex<Vec<WaitingPayment>>,
}

impl CutOffCalls {
    pub fn new(ledger: Arc<SharedLedger>, quorum: Arc<QuorumAccess>, chain: Arc<dyn ChainView>) -> Self {
        Self { ledger, quorum, chain, payments: Mutex::default() }
    }

    pub fn load(&self, payments: Vec<WaitingPayment>) {
        *self.payments.lock() = payments;
        self.forget_paid(|payment| payment.expires <= self.chain.now());
    }

    pub fn unpaid(&self) -> Vec<WaitingPayment> {
        self.payments.lock().iter().filter(|payment| payment.paid.is_none()).cloned().collect()
    }

    pub fn is_unpaid(&self, session: &SessionId) -> bool {
        self.payments.lock().iter().any(|payment| payment.session == *session && payment.paid.is_none())
    }

    /// Tells the other members that a caller may retry this payment there.
    pub fn announce(&self, payment: &WaitingPayment, is_cut_off: bool) {
        self.publish(payment, Some(BlockingCall { request: payment.request, is_cut_off, until: payment.expires }));
    }

    fn publish(&self, payment: &WaitingPayment, call: Option<BlockingCall>) {
        if let Some((id, keys)) = payment.call_id().zip(self.quorum.keys()) {
            requests::publish_call(keys.quorum.core().publishing(), &keys.share_state, &id, call);
        }
    }

    /// Removes the row of a payment that has ended, unless it was made and its caller may still retry.
    pub fn settle(&self, payment: &WaitingPayment, paid: Option<Txid>) {
        let mut payments = self.payments.lock();
        let position = payments.iter().position(|known| known.session == payment.session);
        let was_cut_off = position.map(|position| payments.remove(position)).is_some();
        if !(was_cut_off && paid.is_some() && payment.call_id().is_some()) {
            return self.remove(payment);
        }
        let payment =
            WaitingPayment { paid, expires: self.chain.now().saturating_add(RETRY_SECONDS), ..payment.clone() };
        self.announce(&payment, true);
        if let Err(error) = payment.store(self.ledger.db()) {
            tracing::warn!(wallet = self.ledger.name(), %error, "the end of a waiting payment is not stored");
        }
        payments.push(payment);
    }

    fn remove(&self, payment: &WaitingPayment) {
        self.publish(payment, None);
        if let Err(error) = payment.delete(self.ledger.db()) {
            tracing::error!(wallet = self.ledger.name(), %error, "a payment that has ended is still stored as waiting");
        }
    }

    fn forget_paid(&self, is_it: impl Fn(&WaitingPayment) -> bool) {
        let mut payments = self.payments.lock();
        payments
            .extract_if(.., |payment| payment.paid.is_some() && is_it(payment))
            .for_each(|payment| self.remove(&payment));
    }

    /// Notes that a caller has received this payment's txid. The same call is a new payment from now on.
    pub fn delivered(&self, session: &SessionId) {
        self.forget_paid(|payment| payment.session == *session);
    }

    /// The payment that this call retries, if any. Fails if another member holds that payment.
    pub fn find(&self, request: &SpendRequest, key: Option<&str>) -> Result<Option<Retried>, WaitError> {
        self.forget_paid(|payment| payment.expires <= self.chain.now());
        let id = call_id(request.recipients.iter().map(|recipient| (&recipient.script, recipient.amount)));
        let is_it = |payment: &&WaitingPayment| match key {
            Some(key) => payment.idempotency_key.as_deref() == Some(key),
            None => payment.call_id() == Some(id),
        };
        let own = self.payments.lock().iter().find(is_it).map(|payment| (payment.session, payment.paid));
        match own {
            Some((session, None)) => Ok(Some(Retried::Waiting(session))),
            Some((session, Some(txid))) => {
                self.delivered(&session);
                Ok(Some(Retried::Paid(txid)))
            }
            None => {
                let keys = self.quorum.keys().filter(|_| key.is_none());
                let other =
                    keys.and_then(|keys| requests::broken_call(keys.quorum.core().transport(), &keys.share_state, &id));
                other.map_or(Ok(None), |call| {
                    Err(WaitError::Elsewhere { member: call.author, request: SessionId(call.value.request) })
                })
            }
        }
    }
}
