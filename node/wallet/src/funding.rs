//! Coin selection and change for unsigned payments.

use std::sync::Arc;

use bitcoin::Amount;
use keyless_cosigner::env::entropy;
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::{Funded, SpendRequest};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::addresses::POOL_EMPTY;
use tss_wallet::wallet::spend::{Draft, SpendError, SpendParams};

use crate::loaded::{Loaded, storage_error};
use crate::sign::SignFailure;

/// Maximum number of retries to obtain a change address for one coin selection.
const CHANGE_TRIES: u32 = 10;

impl Loaded {
    /// Selects coins and change for a payment without signing it.
    pub(super) async fn fund_request(self: &Arc<Self>, request: &SpendRequest) -> Result<Funded, RpcError> {
        let (params, _) = self.spend_params(request, &[])?;
        let draft = self
            .with_free_coins(async || {
                let _under_way = self.begin_payment()?;
                self.with_change(&params, || {
                    let mut wallet = self.wallet();
                    let draft = draft(&mut wallet, &params, self.options.max_aps_fee)?;
                    if request.lock_unspents {
                        for outpoint in draft.outpoints() {
                            wallet.lock_coin(outpoint, false).map_err(storage_error)?;
                        }
                    }
                    Ok(draft)
                })
                .await
            })
            .await?;
        self.refill_soon();
        let change_position = draft.change_position.and_then(|position| u32::try_from(position).ok());
        Ok(Funded { tx: draft.tx, fee: draft.fee, change_position })
    }

    /// Runs `fund` after preparing a change address for it.
    pub(super) async fn with_change<T>(
        &self,
        params: &SpendParams,
        mut fund: impl FnMut() -> Result<T, SignFailure>,
    ) -> Result<T, SignFailure> {
        let mut tries = 0;
        loop {
            let no_change = self.prepare_change(params).await;
            match fund() {
                Err(SignFailure::Other(error)) if error.message.ends_with(POOL_EMPTY) => match no_change {
                    // A concurrent payment took the prepared address.
                    None if tries < CHANGE_TRIES => tries += 1,
                    None => return Err(error.into()),
                    Some(why) => {
                        let message = format!("{}. {}", error.message, why.message);
                        return Err(RpcError { message, ..error }.into());
                    }
                },
                other => return other,
            }
        }
    }

    /// Prepares a change address, or returns why none is available. That error matters only if the payment needs
    /// change.
    async fn prepare_change(&self, params: &SpendParams) -> Option<RpcError> {
        if params.change.script.is_some() {
            return None;
        }
        let kind = self.wallet().change_type(params);
        let error = self.ensure_change(kind).await.err()?;
        tracing::warn!(wallet = self.name, error = error.message, "no change address could be confirmed");
        Some(error)
    }
}

/// Drafts a payment. As in Core, prefers a draft that spends all coins of an address together if its fee is at most
/// `max_extra` higher.
pub(super) fn draft(
    wallet: &mut Wallet,
    params: &SpendParams,
    max_extra: Option<Amount>,
) -> Result<Draft, SignFailure> {
    let make = |wallet: &mut Wallet, params: &SpendParams| {
        let made = wallet.create_transaction(params, &mut entropy::rng());
        made.map_err(|error| not_drafted(wallet, &error))
    };
    let first = make(wallet, params)?;
    let Some(max_extra) = max_extra.filter(|_| !params.avoid_partial_spends && first.fee > Amount::ZERO) else {
        return Ok(first);
    };
    // Both drafts use the same change address.
    if let Some(change) = &first.change {
        wallet.return_change_address(change).map_err(storage_error)?;
    }
    let together = SpendParams { avoid_partial_spends: true, ..params.clone() };
    let second = make(wallet, &together);
    let chosen = second.as_ref().is_ok_and(|second| second.fee <= first.fee + max_extra);
    if let Ok(second) = &second {
        tracing::info!(
            "[{}] Fee non-grouped = {}, grouped = {}, using {}",
            wallet.name(),
            first.fee.to_sat(),
            second.fee.to_sat(),
            if chosen { "grouped" } else { "non-grouped" }
        );
    }
    match second {
        Ok(second) if chosen => Ok(second),
        other => {
            let taken = other.ok().and_then(|second| second.change);
            match (&first.change, taken) {
                (None, Some(unused)) => wallet.return_change_address(&unused).map_err(storage_error)?,
                (Some(wanted), None) => {
                    let kind = wanted.key.address_type();
                    wallet.change_address(kind).map_err(|error| RpcError::wallet(error.to_string()))?;
                }
                _ => {}
            }
            Ok(first)
        }
    }
}

/// Classifies a funding error. A shortage of coins is retryable only while coins are reserved: a payment in progress
/// returns its coins or its change before its reservation ends, so without reservations there is nothing to wait for.
fn not_drafted(wallet: &Wallet, error: &SpendError) -> SignFailure {
    let told = RpcError::wallet(error.to_string());
    let lacks_coins = matches!(
        error,
        SpendError::InsufficientFunds
            | SpendError::FeeExceedsBalance(_)
            | SpendError::ChainTooLong
            // The free coins are so small that too many inputs are needed.
            | SpendError::InputsTooHeavy
            | SpendError::CombinationTooHeavy
            | SpendError::TooLarge
    );
    if lacks_coins && !wallet.locks().claims().is_empty() {
        SignFailure::NoCoins(told)
    } else {
        SignFailure::Other(told)
    }
}
