//! Keeps a caller's retry from paying a second time.
//!
//! A call that a restart or an unload has cut off is retried by one with the same idempotency key. Without a key, it is retried by
//! one with the same recipients and amounts, until some caller has received its result. Only the member that holds the payment can
//! hand that result out once, so the other members refuse such a retry.
//!
//! The retry of a failed payment that other members may still complete spends one of its coins, so that at most one confirms.

use std::time::Duration;

use bitcoin::{OutPoint, Txid};
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::protocol::requests;
use keyless_cosigner::schema::approval::OPEN_SECONDS;
use tss_wallet::SessionId;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::locks::AlreadyClaimed;
use tss_wallet::wallet::spend::SpendParams;

use crate::payments::attempts::POLL_INTERVAL;
use crate::payments::error::WaitError;
use crate::payments::stored::Call;
use crate::payments::table::{Active, Entry, PaymentTable};
use crate::quorum::QuorumAccess;

/// If a call retries one that was cut off, waits for that payment. Returns its txid if the call has no idempotency key; one
/// with a key finds the payment as any retry does.
pub(crate) async fn join(
    table: &PaymentTable,
    quorum: &QuorumAccess,
    retry: &Active,
    now: u64,
) -> Result<Option<Txid>, WaitError> {
    let (key, digest) = (&retry.call.idempotency_key, retry.call.digest());
    let is_retried = |Entry { payment, is_active }: &Entry| {
        payment.retry_until.is_some_and(|until| until > now || *is_active)
            && if key.is_some() {
                payment.call.idempotency_key == *key
            } else {
                payment.call.retry_id() == Some(digest)
            }
    };
    let Some(session) = table.select(is_retried).first().map(|entry| entry.payment.id) else {
        let keys = quorum.keys().filter(|_| key.is_none());
        let other =
            keys.and_then(|keys| requests::broken_call(keys.quorum.core().transport(), &keys.share_state, &digest));
        return other.map_or(Ok(None), |call| {
            Err(WaitError::Elsewhere { member: call.author, request: SessionId(call.value.request) })
        });
    };
    let deadline = Instant::now() + Duration::from_secs(OPEN_SECONDS);
    loop {
        if let Some(result) = table.select(|entry| entry.payment.id == session).first().and_then(Entry::result) {
            // The same call is a new payment from now on.
            table.warn_if_failed(table.edit(session, |payment| payment.retry_until = None));
            return result.map(|txid| key.is_none().then_some(txid)).map_err(WaitError::Failed);
        }
        if retry.must_stop() || (!retry.call.is_background && Instant::now() >= deadline) {
            return Err(WaitError::StillWaiting { session });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The coins of each failed payment to the same recipients that other members may still complete.
pub(crate) fn unsettled_inputs(table: &PaymentTable, call: &Call) -> Vec<Vec<OutPoint>> {
    let is_same = |Entry { payment, is_active }: &Entry| {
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
