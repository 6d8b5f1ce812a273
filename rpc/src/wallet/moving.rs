//! `retirewallet` and `movecoins` move a wallet to a fresh key. `renewcoins` moves coins within a wallet, which restarts the
//! delay of its fallback key.

mod batch;

use bitcoin::{Amount, ScriptBuf};
use keyless_api::payments::{Move, SentOrDrafted, Sweep};
use keyless_api::quorum::Retired;
use tss_wallet::wallet::spend::fees::FeeRate as Rate;

use crate::args::{self, Args};
use crate::backend::Ctx;
use crate::declaration::prelude::*;
use crate::error::RpcError;
use crate::json::Value;

use self::batch::{Batch, Selection};
use super::backend::{ChosenInput, FeeChoice, Recipient, Result, SpendRequest, WalletHandle};
use super::stuck::{drafted, fee_options, new_change, sent};
use super::{params, select};

const DEFAULT_MAX_INPUTS: usize = 100;

const ONE_TRANSACTION: &str = "Each call makes one transaction with one output, from the oldest coins. Repeat it until \
                               \"remaining\" is 0. It skips coins whose spend is unconfirmed: use bumpfee for those.";
const MAX_INPUTS: Param =
    opt("max_inputs", Kind::Num, "The most coins to spend. Coins that are spent together are linked on the chain.")
        .default("100");

pub(super) const METHODS: &[Declaration] = &[
    own("retirewallet", Administrator, Quick, answer!(retirewallet))
        .about(&[
            "Retires the wallet on this member, so that its coins can move to a wallet with a fresh key.",
            "Use it if the wallet's whole key may have leaked, which no refresh undoes, or to change its fallback \
             terms. The successor must be loaded, and this member needs a share of it with a policy and a verified \
             backup.",
            "This member then hands out no addresses of the wallet, and its policy treats outputs to the successor \
             like change. That binds no other member, so each operator makes this call. Keep the wallet loaded for \
             late deposits.",
        ])
        .params(params![
            req(
                "successor",
                Kind::Str,
                "The name of the wallet that gets the coins. An empty name undoes the retirement."
            )
            .text(),
        ])
        .examples(&[r#"["treasury2"]"#]),
    own("movecoins", Payer, WaitsAndBroadcasts, answer!(movecoins))
        .about(&[
            "Moves coins of a retired wallet to its successor.",
            ONE_TRANSACTION,
            "The output pays a new receiving address of the successor. A member that has retired the wallet for the \
             same successor counts only the fee against its limits. Any other member sees an ordinary payment.",
            QUORUM_SIGNS,
        ])
        .params(params![OPTIONS.oneline("options").inner(params![
            MAX_INPUTS,
            CONF_TARGET,
            FEE_RATE,
            ESTIMATE_MODE,
            opt("psbt", Kind::Bool, "Return an unsigned PSBT for sendpsbt, and sign nothing.").default("false"),
        ]),])
        .examples(&[r#"[{"fee_rate":20}]"#]),
    own("renewcoins", Payer, WaitsAndBroadcasts, answer!(renewcoins))
        .about(&[
            "Spends old coins back to the wallet, which restarts the delay of its fallback key.",
            ONE_TRANSACTION,
            "The output is change, so policies count only the fee. Its delay starts when it confirms, and until then \
             the old coins keep theirs. Keyless never renews by itself.",
            QUORUM_SIGNS,
        ])
        .params(params![OPTIONS.oneline("options").inner(params![
                opt(
                    "within",
                    Kind::Num,
                    "Renew the confirmed coins whose fallback_in (see listcoins) is at most this."
                )
                .default("a quarter of the delay"),
                MAX_INPUTS,
                CONF_TARGET,
                FEE_RATE,
                ESTIMATE_MODE,
                opt("psbt", Kind::Bool, "Return an unsigned PSBT for sendpsbt, and sign nothing.").default("false"),
            ]),])
        .examples(&[r#"[{"max_inputs":1,"fee_rate":2}]"#]),
];

/// A retired wallet invites no deposits.
pub(super) fn ensure_not_retired(wallet: &dyn WalletHandle) -> Result<()> {
    let Some(successor) = wallet.successor() else { return Ok(()) };
    Err(RpcError::wallet(format!(
        "Error: this wallet is retired, and hands out no addresses. Use its successor \"{successor}\""
    )))
}

async fn retirewallet(ctx: Ctx, args: Args) -> Result<Retired> {
    let wallet = select::wallet(&ctx)?;
    let successor = Some(args.str(0)?).filter(|name| !name.is_empty());
    let retired = ctx.wallets()?.retire(wallet.name(), successor).await?;
    let (wallet, successor) = (wallet.name().to_owned(), successor.map(str::to_owned));
    Ok(Retired { wallet, successor, effective: retired.effective, warnings: retired.warnings })
}

async fn movecoins(ctx: Ctx, args: Args) -> Result<Move> {
    let wallet = select::synced(&ctx).await?;
    let (wallet, wallets) = (wallet.as_ref(), ctx.wallets()?);
    let Some(successor) = wallet.successor() else {
        return Err(RpcError::wallet("Error: this wallet has no successor on this member. Run retirewallet first"));
    };
    let options = Options::read(wallet, args.get(0))?;
    Ok(Move { sweep: spend_oldest(wallet, options, 0, wallets.successor_script(wallet.name())).await?, successor })
}

async fn renewcoins(ctx: Ctx, args: Args) -> Result<Sweep> {
    let wallet = select::synced(&ctx).await?;
    let wallet = wallet.as_ref();
    let Some(terms) = wallet.fallback().map(|fallback| fallback.terms) else {
        return Err(RpcError::wallet("Error: this wallet has no fallback key, so its coins need no renewal"));
    };
    let options = Options::read(wallet, args.get(0))?;
    let within = params::optional(args.get(0), "within", args::int_of::<i64>)?.unwrap_or(terms.near_blocks().into());
    if within < 0 {
        return Err(RpcError::invalid_parameter("Invalid within, must be at least 0"));
    }
    // The delay of an unconfirmed coin has not started.
    let min_conf = (i64::from(terms.blocks()) - within).max(1);
    spend_oldest(wallet, options, min_conf, new_change(wallet)).await
}

/// The options that `movecoins` and `renewcoins` share.
struct Options {
    fee: FeeChoice,
    as_psbt: bool,
    max_inputs: usize,
}

impl Options {
    fn read(wallet: &dyn WalletHandle, options: &Value) -> Result<Self> {
        let (fee, as_psbt) = fee_options(wallet, options)?;
        let max_inputs = match params::optional(options, "max_inputs", args::int_of::<i64>)? {
            None => DEFAULT_MAX_INPUTS,
            Some(given) if given > 0 => usize::try_from(given).unwrap_or(usize::MAX),
            Some(_) => return Err(RpcError::invalid_parameter("Invalid max_inputs, must be at least 1")),
        };
        Ok(Self { fee, as_psbt, max_inputs })
    }
}

/// Spends the oldest coins with at least `min_conf` confirmations to one output. `destination` runs only if there are any.
async fn spend_oldest(
    wallet: &dyn WalletHandle,
    options: Options,
    min_conf: i64,
    destination: impl Future<Output = Result<ScriptBuf>> + Send,
) -> Result<Sweep> {
    let due = select::query(wallet, |ledger| Selection::of(ledger, min_conf))?;
    // A call with nothing to do needs no fee estimate.
    let rate = if due.free.is_empty() { 0 } else { wallet.fee_rate(options.fee).await?.0.sat_per_kvb };
    let dust_rate = Rate(wallet.settings().dust_relay_rate.sat_per_kvb);
    let batch = Batch::choose(due.free, options.max_inputs, Rate(rate), dust_rate);
    let total: Amount = batch.coins.iter().map(|coin| coin.amount).sum();
    let (SentOrDrafted { txid, psbt }, fee) = if batch.coins.is_empty() {
        (SentOrDrafted::default(), Amount::ZERO)
    } else {
        let script = destination.await?;
        let request = SpendRequest {
            recipients: vec![Recipient { script, amount: total, subtract_fee: true }],
            inputs: batch.coins.iter().map(chosen).collect(),
            add_inputs: false,
            fee: options.fee,
            rbf: Some(true),
            ..SpendRequest::default()
        };
        let funded = wallet.fund(&request).await?;
        if options.as_psbt {
            (drafted(wallet, funded.tx).await?, funded.fee)
        } else {
            (sent(wallet.send_built(funded.tx).await?), funded.fee)
        }
    };
    let locked = (due.locked > 0).then(|| "Locked coins stay behind. Unlock them with lockunspent.".to_owned());
    let warnings = Vec::from_iter(locked.into_iter().chain(wallet.balance_warning()));
    let (Batch { coins, remaining, uneconomic }, locked, pending) = (batch, due.locked, due.pending);
    Ok(Sweep {
        txid,
        psbt,
        amount: total - fee,
        fee,
        inputs: coins.len(),
        remaining,
        locked,
        uneconomic,
        pending,
        warnings,
    })
}

fn chosen(coin: &batch::Coin) -> ChosenInput {
    ChosenInput { outpoint: coin.outpoint, sequence: None, weight: None }
}
