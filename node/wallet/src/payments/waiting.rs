//! Payments that wait for approval. Each is stored before its first wait, and is then asked for, unchanged, until it is made,
//! refused, aborted or expired. Members that are down or locked only delay it, and a closed wallet continues it when it is
//! loaded. A payment that needs no operator stores nothing here.

pub(crate) mod calls;
pub(crate) mod row;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::{OutPoint, Transaction, TxOut};
use keyless_cosigner::QuorumError;
use keyless_cosigner::env::{Instant, caller, entropy, sleep};
use keyless_cosigner::error::MissingList;
use keyless_cosigner::protocol::requests;
use keyless_cosigner::protocol::signing::coordinator::{Delegation, Terms};
use keyless_cosigner::protocol::signing::course::{Keeper, final_ending};
use keyless_cosigner::wire::course::Ending;
use keyless_cosigner::wire::idempotency::unsigned_txid;
use keyless_rpc::error::RpcError;
use tss_wallet::SessionId;
use tss_wallet::wallet::feed::SendNote;
use tss_wallet::wallet::record::TxRecord;
use tss_wallet::wallet::spend::Recipient;

use crate::broadcast::Broadcaster;
use crate::chain_view::ChainView;
use crate::ledger::SharedLedger;
use crate::payments::background::BackgroundPayments;
use crate::payments::error::{PaymentError, WaitError};
use crate::payments::waiting::calls::CutOffCalls;
use crate::payments::waiting::row::{Origin, WaitingPayment};
use crate::quorum::{Keys, QuorumAccess};
use crate::signer::SigningError;

/// How often a payment between two attempts checks whether it can go on, or must stop.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after an attempt that failed for a passing reason doubles between these, because attempts are logged.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);

type Signed = Result<Transaction, PaymentError>;

/// A funded payment that is about to be signed.
#[derive(Clone, Copy)]
pub(crate) struct Unsigned<'a> {
    pub tx: &'a Transaction,
    pub coins: &'a [TxOut],
    pub recipients: &'a [Recipient],
    pub note: &'a SendNote,
}

/// One wallet's payments that wait for approval.
pub(crate) struct WaitingPayments {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    chain: Arc<dyn ChainView>,
    background: Arc<BackgroundPayments>,
    broadcaster: Arc<Broadcaster>,
    pub calls: CutOffCalls,
}

/// Stores a payment when its first attempt begins to wait.
struct FirstAttempt<'a> {
    waiting: &'a WaitingPayments,
    unsigned: Unsigned<'a>,
    terms: Terms<'a>,
    stored: RefCell<Option<WaitingPayment>>,
}

impl Keeper for FirstAttempt<'_> {
    fn keep(&self, request: &[u8; 32]) -> Result<(), QuorumError> {
        if self.is_kept() {
            return Ok(());
        }
        let Self { waiting, unsigned: Unsigned { tx, coins, recipients, note }, terms, .. } = *self;
        let payment = WaitingPayment {
            session: terms.payment.unwrap_or_else(|| SessionId(entropy::bytes())),
            request: *request,
            tx: tx.clone(),
            coins: coins.to_vec(),
            recipients: recipients.iter().map(|to| (to.script.clone(), to.amount, to.subtract_fee)).collect(),
            comment: note.comment.clone(),
            comment_to: note.comment_to.clone(),
            replaces: note.replaces,
            idempotency_key: terms.idempotency_key.map(str::to_owned),
            is_blocking: terms.payment.is_none(),
            expires: waiting.chain.now().saturating_add(terms.approval_seconds),
            paid: None,
            origin: Origin { user: caller::user(), is_delegated: terms.delegation == Delegation::ToOthers },
        };
        waiting.calls.announce(&payment, false);
        let stored = payment.store(waiting.ledger.db());
        // A write that failed may still have reached the disk, so the payment is ended like any stored one.
        self.stored.replace(Some(payment));
        stored.map_err(|error| QuorumError::Internal(format!("the payment cannot wait for approval. {error}")))
    }

    fn is_kept(&self) -> bool {
        self.stored.borrow().is_some()
    }
}

/// The keeper of every later attempt.
struct Stored;

impl Keeper for Stored {
    fn keep(&self, _: &[u8; 32]) -> Result<(), QuorumError> {
        Ok(())
    }

    fn is_kept(&self) -> bool {
        true
    }
}

/// A stored payment on its way to its end.
struct Pursuit<'a> {
    payment: &'a WaitingPayment,
    /// No call is running for it, so nothing selects other coins or reports its end.
    is_resumed: bool,
    deadline: Instant,
    /// The members that the last attempt lacked.
    missing: MissingList,
    /// An attempt has released this member's partial signature.
    is_released: bool,
}

impl WaitingPayments {
    pub(crate) fn new(
        ledger: Arc<SharedLedger>,
        quorum: Arc<QuorumAccess>,
        chain: Arc<dyn ChainView>,
        background: Arc<BackgroundPayments>,
        broadcaster: Arc<Broadcaster>,
    ) -> Self {
        let calls = CutOffCalls::new(ledger.clone(), quorum.clone(), chain.clone());
        Self { ledger, quorum, chain, background, broadcaster, calls }
    }

    /// Runs `attempt`, which signs and records the payment. If it has waited for an operator, repeats it as needed.
    pub(crate) async fn sign(
        &self,
        unsigned: Unsigned<'_>,
        terms: Terms<'_>,
        attempt: impl AsyncFn(Terms<'_>) -> Signed,
    ) -> Signed {
        let deadline = Instant::now() + Duration::from_secs(terms.approval_seconds);
        let first = FirstAttempt { waiting: self, unsigned, terms, stored: RefCell::default() };
        let result = attempt(Terms { keeper: Some(&first), ..terms }).await;
        let Some(payment) = first.stored.take() else { return result };
        let missing = MissingList(Vec::new());
        let pursuit = Pursuit { payment: &payment, is_resumed: false, deadline, missing, is_released: false };
        self.pursue(pursuit, Some(result), terms, attempt).await
    }

    /// Goes on with a payment that was stored before the wallet was loaded.
    pub(crate) async fn resume(
        &self,
        payment: &WaitingPayment,
        terms: Terms<'_>,
        attempt: impl AsyncFn(Terms<'_>) -> Signed,
    ) -> Signed {
        self.calls.announce(payment, true);
        let deadline = Instant::now() + Duration::from_secs(payment.expires.saturating_sub(self.chain.now()));
        let pursuit =
            Pursuit { payment, is_resumed: true, deadline, missing: MissingList(Vec::new()), is_released: false };
        self.pursue(pursuit, None, terms, attempt).await
    }

    async fn pursue(
        &self,
        mut pursuit: Pursuit<'_>,
        mut last: Option<Signed>,
        terms: Terms<'_>,
        attempt: impl AsyncFn(Terms<'_>) -> Signed,
    ) -> Signed {
        let (payment, mut pause, mut not_before) = (pursuit.payment, FIRST_PAUSE, Instant::now());
        loop {
            let keys = self.quorum.signing_keys().map_err(SigningError::from)?;
            // A payment that another member has completed, or whose coins are gone, needs no further attempt.
            let result = last.take().or_else(|| self.settled(&keys, &pursuit));
            let is_closing = self.ledger.is_closed() || keys.quorum.core().is_stopping();
            let is_aborted = self.background.is_aborted(payment.session);
            let error = match result {
                Some(Ok(tx)) => return self.end(&keys, &pursuit, Ending::Paid(tx.compute_txid()), Ok(tx)),
                Some(Err(error)) => Some(error),
                None => None,
            };
            pursuit.is_released |= error.as_ref().is_some_and(PaymentError::may_still_complete);
            let ending = error.as_ref().and_then(|error| ending_of(&keys, error, pursuit.is_resumed));
            // Closing stops the sessions as an abort does, and makes other members look absent.
            if is_closing && !is_aborted && matches!(ending, None | Some(Ending::Aborted)) {
                self.calls.announce(payment, true);
                return Err(WaitError::Interrupted { session: payment.session }.into());
            }
            match (error, ending) {
                (Some(error), Some(ending)) => return self.end(&keys, &pursuit, ending, Err(error)),
                (Some(error), None) => {
                    tracing::info!(wallet = self.ledger.name(), session = %payment.session, %error, "a payment still waits");
                    pursuit.missing = missing_of(&error).unwrap_or(pursuit.missing);
                    // Between attempts it has no session by which it could be seen or aborted.
                    self.background.show(payment);
                    (not_before, pause) = (Instant::now() + pause, LONGEST_PAUSE.min(2 * pause));
                }
                (None, _) if Instant::now() >= not_before && can_sign(&keys) => {
                    drop(keys);
                    let approval_seconds = pursuit.deadline.saturating_duration_since(Instant::now()).as_secs();
                    let (payment, keeper) = (Some(payment.session), Some(&Stored as &dyn Keeper));
                    last = Some(attempt(Terms { approval_seconds, payment, keeper, ..terms }).await);
                }
                (None, _) => {
                    drop(keys);
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// The result of a payment that has ended between two attempts.
    fn settled(&self, keys: &Keys, pursuit: &Pursuit<'_>) -> Option<Signed> {
        let payment = pursuit.payment;
        let own = unsigned_txid(&payment.tx);
        let spenders: Vec<(OutPoint, Arc<Transaction>)> = {
            let wallet = self.ledger.lock();
            let of = |coin| wallet.ledger().spenders(coin).map(move |record| (coin, record));
            let counts = |(_, record): &(OutPoint, &TxRecord)| {
                let is_original = Some(record.txid) == payment.replaces && !record.is_confirmed();
                unsigned_txid(&record.tx) == own || (record.is_live() && !is_original)
            };
            payment.inputs().flat_map(of).filter(counts).map(|(coin, record)| (coin, Arc::clone(&record.tx))).collect()
        };
        if let Some((_, tx)) = spenders.iter().find(|(_, tx)| unsigned_txid(tx) == own) {
            return Some(Ok(tx.as_ref().clone()));
        }
        // After a restore from a backup, only the other members remember that the payment has ended.
        let published = requests::own_payment(keys.quorum.core().me(), &keys.share_state, &payment.request);
        let error = if self.background.is_aborted(payment.session) {
            quorum_error(QuorumError::Stopped)
        } else if let Some(ending) = published.and_then(|ask| ask.ending) {
            WaitError::Ended(ending).into()
        } else if Instant::now() >= pursuit.deadline || self.chain.now() >= payment.expires {
            WaitError::Expired(pursuit.missing.clone()).into()
        } else {
            // Another payment under the same key may be the spender. The next attempt finds it.
            PaymentError::CoinSpent(
                spenders.first().filter(|_| !pursuit.is_resumed || payment.idempotency_key.is_none())?.0,
            )
        };
        Some(Err(error))
    }

    fn end(&self, keys: &Keys, pursuit: &Pursuit<'_>, ending: Ending, result: Signed) -> Signed {
        let payment = pursuit.payment;
        let result = result.map_err(|error| match error {
            error if pursuit.is_released && !error.may_still_complete() => {
                WaitError::HalfSigned(Box::new(error)).into()
            }
            error => error,
        });
        // A client that sees the payment as done expects it in the mempool.
        if let Ok(tx) = &result {
            self.broadcaster.broadcast(tx);
        }
        requests::end_payment(keys.quorum.core().publishing(), &keys.share_state, &payment.request, ending);
        let paid = result.as_ref().ok().map(Transaction::compute_txid);
        // A background payment that has failed here may still select other coins, and reports its own end.
        if paid.is_some() || pursuit.is_resumed || payment.is_blocking {
            let outcome = result.as_ref().map(Transaction::compute_txid).map_err(RpcError::from);
            self.background.finish(&payment.session.to_string(), outcome);
        }
        self.calls.settle(payment, paid);
        result
    }
}

pub(crate) fn quorum_error(error: QuorumError) -> PaymentError {
    SigningError::Quorum(error).into()
}

/// How a failed attempt ends the request, or `None` if the same transaction is asked for again.
fn ending_of(keys: &Keys, error: &PaymentError, is_resumed: bool) -> Option<Ending> {
    // The call that is still running selects other coins, or waits for the idempotency key.
    let is_up_to_call = !is_resumed && (error.contested_coin().is_some() || error.is_key_leased_elsewhere());
    match error {
        PaymentError::Signing(SigningError::Quorum(error)) if !is_up_to_call => final_ending(&keys.share_state, error),
        PaymentError::Waiting(WaitError::Expired(_)) => Some(Ending::Expired),
        other => Some(Ending::Failed(other.to_string().trim_start_matches("Error: ").to_owned())),
    }
}

fn missing_of(error: &PaymentError) -> Option<MissingList> {
    match error {
        PaymentError::Signing(SigningError::Quorum(
            QuorumError::NotEnough { missing, .. } | QuorumError::TimedOut { missing, .. },
        )) => Some(missing.clone()),
        _ => None,
    }
}

/// Whether an attempt has a chance: this share is unlocked and enough members are connected.
fn can_sign(Keys { share_state, quorum }: &Keys) -> bool {
    let online = share_state.others().filter(|member| quorum.core().is_member_online(member)).count();
    share_state.share().is_some() && online + 1 >= usize::from(share_state.threshold())
}
