//! Keeps a caller's retry from paying a second time.
//!
//! A call is cut off if its client hangs up, or by a restart or an unload. It is retried by one with the same idempotency key.
//! Without a key, it is retried by one with the same recipients and amounts, until some caller has received its result. Only the
//! member that holds the payment can hand that result out once, so the other members refuse such a retry.
//!
//! The retry of a failed payment that other members may still complete spends one of its coins, so that at most one confirms.

use std::sync::Arc;
use std::time::Duration;

use bitcoin::{OutPoint, Txid};
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::protocol::requests;
use keyless_cosigner::schema::approval::OPEN_SECONDS;
use keyless_rpc::caller::Reply;
use tss_wallet::SessionId;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::locks::AlreadyClaimed;
use tss_wallet::wallet::spend::SpendParams;

use crate::payments::attempts::POLL_INTERVAL;
use crate::payments::entry::Entry;
use crate::payments::error::WaitError;
use crate::payments::stored::Call;
use crate::payments::table::{Active, PaymentTable};
use crate::quorum::{Keys, QuorumAccess};

/// If a call retries one that was cut off, waits for that payment. Returns its txid if the call has no idempotency key; one
/// with a key finds the payment as any retry does.
pub(crate) async fn join(
    table: &Arc<PaymentTable>,
    quorum: &QuorumAccess,
    retry: &Active,
    reply: &Reply,
) -> Result<Option<Txid>, WaitError> {
    if let Some(session) = table.attach(retry, reply) {
        tracing::info!(%session, "a call repeats one that was cut off, and joins its payment");
        reply.note_joined(session.to_string());
        let result = await_result(table, retry, session).await;
        if matches!(result, Err(WaitError::StillWaiting { .. })) {
            table.detach(session, reply);
        }
        return result.map(Some);
    }
    if retry.call.idempotency_key.is_some() {
        let is_retried = |entry: &Entry| {
            entry.has_lost_caller()
                && entry.payment.state.is_waiting()
                && entry.payment.call.idempotency_key == retry.call.idempotency_key
        };
        if let Some(first) = table.select(is_retried).first() {
            await_result(table, retry, first.payment.id).await?;
        }
        return Ok(None);
    }
    let broken_call =
        |keys: Keys| requests::broken_call(keys.quorum.core().transport(), &keys.share_state, &retry.call.digest());
    quorum.keys().and_then(broken_call).map_or(Ok(None), |call| {
        Err(WaitError::Elsewhere { member: call.author, request: SessionId(call.value.request) })
    })
}

async fn await_result(table: &PaymentTable, retry: &Active, session: SessionId) -> Result<Txid, WaitError> {
    let deadline = Instant::now() + Duration::from_secs(OPEN_SECONDS);
    loop {
        if let Some(result) = table.select(|entry| entry.payment.id == session).first().and_then(Entry::result) {
            return result.map_err(WaitError::Failed);
        }
        if retry.must_stop() || (!retry.call.is_background && Instant::now() >= deadline) {
            return Err(WaitError::StillWaiting { session });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The coins of each failed payment to the same recipients that other members may still complete.
pub(crate) fn unsettled_inputs(table: &PaymentTable, call: &Call) -> Vec<Vec<OutPoint>> {
    let is_same = |Entry { payment, is_active, .. }: &Entry| {
        !is_active && payment.state.is_released() && payment.call.is_plain() && payment.call.digest() == call.digest()
    };
    table.select(is_same).into_iter().map(|entry| entry.payment.inputs).collect()
}

/// Picks one coin from each of these payments, so that a new payment conflicts with all of them.
pub(crate) fn conflicting_coins(
    wallet: &Wallet,
    params: &SpendParams,
    mut unsettled: Vec<Vec<OutPoint>>,
) -> Result<Vec<OutPoint>, AlreadyClaimed> {
    // The spender of a coin either conflicts with that payment or is that payment.
    unsettled.retain(|inputs| !inputs.iter().any(|coin| wallet.ledger().is_spent(*coin)));
    let mut coins: Vec<OutPoint> = Vec::new();
    if unsettled.is_empty() {
        return Ok(coins);
    }
    let offered = wallet.unspent(&params.coin_filter());
    for inputs in unsettled {
        if inputs.iter().any(|coin| coins.contains(coin)) {
            continue;
        }
        if let Some(coin) = offered.iter().find(|coin| inputs.contains(&coin.outpoint)) {
            coins.push(coin.outpoint);
        } else if let Some(coin) = inputs.iter().find(|coin| wallet.locks().is_claimed(**coin)) {
            // It will soon be known whether the payment that has reserved the coin spends it.
            return Err(AlreadyClaimed { txid: coin.txid, vout: coin.vout });
        }
    }
    Ok(coins)
}
