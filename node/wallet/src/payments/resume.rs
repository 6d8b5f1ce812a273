//! Goes on with the payments that waited for approval when their wallet was closed or the node stopped.

use std::time::Duration;

use bitcoin::{OutPoint, Transaction, Txid};
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::protocol::signing::coordinator::{Delegation, Terms};
use keyless_cosigner::protocol::{idempotency, requests};
use keyless_cosigner::schema::approval::OPEN_SECONDS;
use keyless_cosigner::wire::CoinChoice;
use keyless_rpc::wallet::backend::{Recipient, SendNote, SpendRequest};
use tss_wallet::wallet::ClaimError;
use tss_wallet::wallet::locks::ClaimId;
use tss_wallet::wallet::signing::SighashChoice;

use crate::chain_sync::ChainSync;
use crate::database::DatabaseError;
use crate::payments::background::BackgroundError;
use crate::payments::error::{PaymentError, WaitError};
use crate::payments::idempotent::{IdempotentPayment, SendError};
use crate::payments::payer::Payer;
use crate::payments::waiting::calls::Retried;
use crate::payments::waiting::row::WaitingPayment;
use crate::payments::waiting::{POLL_INTERVAL, quorum_error};
use crate::signer::SigningError;

/// Reserves the coins of the stored payments again and lists the payments. Must run before the first payment.
pub(crate) fn load(payer: &Payer) -> Result<(), BackgroundError> {
    let Some(keys) = payer.quorum.keys() else { return Ok(()) };
    payer.waiting.calls.load(WaitingPayment::all(payer.ledger.db())?);
    let payments = payer.waiting.calls.unpaid();
    for payment in &payments {
        let mut wallet = payer.ledger.lock();
        // As in `bumpfee`, no other payment may spend the outputs of a transaction that is being replaced.
        let original = payment.replaces.and_then(|txid| wallet.ledger().get(&txid));
        let outputs = original
            .into_iter()
            .flat_map(|record| (0..).zip(&record.tx.output).map(|(vout, _)| OutPoint { txid: record.txid, vout }));
        let coins: Vec<OutPoint> = payment.inputs().chain(outputs).collect();
        match wallet.claim(&coins, ClaimId(payment.session.0)) {
            // Two payments that spend the same coin cannot both be made.
            Ok(()) | Err(ClaimError::Claimed(_)) => {}
            Err(ClaimError::Storage(error)) => return Err(DatabaseError::from(error).into()),
        }
    }
    payer.background.load(&payments)?;
    let stored = Vec::from_iter(payments.iter().map(|payment| payment.request));
    requests::end_orphans(keys.quorum.core().publishing(), &keys.share_state, &stored);
    Ok(())
}

/// Pursues one stored payment to its end, or until the wallet is closed again.
pub(crate) async fn run(payer: &Payer, sync: &ChainSync, payment: &WaitingPayment) {
    let (wallet, session) = (payer.ledger.name(), payment.session);
    tracing::info!(wallet, %session, "resuming a payment that was waiting for approval");
    let coins = if payment.replaces.is_some() { CoinChoice::Caller } else { CoinChoice::Wallet };
    let delegation = if payment.origin.is_delegated { Delegation::ToOthers } else { Delegation::None };
    let terms = Terms {
        idempotency_key: payment.idempotency_key.as_deref(),
        coins,
        last_draw: true,
        delegation,
        ..Terms::default()
    };
    let pursue = payer.waiting.resume(payment, terms, async |terms| attempt(payer, sync, payment, terms).await);
    match payer.partially_signed.take_over(payment.inputs().collect(), pursue).await {
        Ok(tx) => {
            let txid = tx.compute_txid();
            tracing::info!(wallet, %session, %txid, "payment made");
            payer.broadcaster.broadcast(&tx);
            if let Some(Err(error)) = payment.replaces.map(|original| payer.ledger.lock().mark_replaced(original, txid))
            {
                tracing::warn!(wallet, %txid, %error, "the original of a fee bump is not marked as replaced");
            }
        }
        Err(PaymentError::Waiting(WaitError::Interrupted { .. })) => return,
        Err(error) => tracing::warn!(wallet, %session, %error, "payment failed"),
    }
    if let Err(error) = payer.ledger.lock().release(ClaimId(session.0)) {
        tracing::error!(wallet, %error, "a claim on coins could not be released");
    }
}

async fn attempt(
    payer: &Payer,
    sync: &ChainSync,
    payment: &WaitingPayment,
    terms: Terms<'_>,
) -> Result<Transaction, PaymentError> {
    let sign = async || {
        let items = payer.ledger.lock().signing_items(&payment.tx, SighashChoice::DEFAULT);
        payer.sign_and_commit(&payment.tx, payment.coins.clone(), items.as_deref(), &payment.note(), terms).await
    };
    let Some(key) = terms.idempotency_key else { return sign().await };
    // The caller may have retried on another member while this one was down.
    let keys = payer.quorum.signing_keys().map_err(SigningError::from)?;
    let (approval, must_stop) =
        (Duration::from_secs(terms.approval_seconds), || payer.background.must_stop(terms.payment));
    let lease = idempotency::lease(keys.quorum.core().key_leases(), &keys.share_state, key, approval, &must_stop).await;
    let lease = lease.map_err(quorum_error)?;
    let recipient = |(script, amount, subtract_fee)| Recipient { script, amount, subtract_fee };
    let request = SpendRequest {
        recipients: payment.recipients.iter().cloned().map(recipient).collect(),
        ..SpendRequest::default()
    };
    let (ledger, max_fee) = (&payer.ledger, payer.options.max_tx_fee);
    let under_key = IdempotentPayment { ledger, sync, payer, keys: &keys, request: &request, key, max_fee };
    let made = async || {
        let txid = under_key.find_payment(&lease).await.map_err(|error| WaitError::Failed(error.to_string()))?;
        Ok::<_, WaitError>(txid.and_then(|txid| Some(ledger.lock().ledger().get(&txid)?.tx.as_ref().clone())))
    };
    if let Some(tx) = made().await? {
        return Ok(tx);
    }
    match payment.inputs().find(|coin| ledger.spender(coin).is_some()) {
        Some(coin) => Err(PaymentError::CoinSpent(coin)),
        None => sign().await,
    }
}

/// If a call retries one that was cut off, waits for that payment. Returns its txid if the call has no idempotency key; one
/// with a key finds the payment as any retry does.
pub(crate) async fn join(payer: &Payer, request: &SpendRequest, note: &SendNote) -> Result<Option<Txid>, SendError> {
    let key = note.idempotency_key.as_deref();
    let session = match payer.waiting.calls.find(request, key).map_err(PaymentError::from)? {
        None => return Ok(None),
        Some(Retried::Paid(txid)) => return Ok(Some(txid)),
        Some(Retried::Waiting(session)) => session,
    };
    let deadline = Instant::now() + Duration::from_secs(OPEN_SECONDS);
    let error = loop {
        let is_waiting = payer.waiting.calls.is_unpaid(&session);
        match payer.background.outcome(session).filter(|_| !is_waiting) {
            Some(Ok(txid)) => {
                payer.waiting.calls.delivered(&session);
                return Ok(key.is_none().then_some(txid));
            }
            Some(Err(error)) => break WaitError::Failed(error),
            None if payer.background.must_stop(note.session) || (!note.detached && Instant::now() >= deadline) => {
                break WaitError::StillWaiting { session };
            }
            None => sleep(POLL_INTERVAL).await,
        }
    };
    Err(PaymentError::from(error).into())
}
