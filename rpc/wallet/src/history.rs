//! Transactions: the latest, or one of them.

use std::ops::ControlFlow;

use bitcoin::Amount;
use bitcoin::consensus::encode::serialize_hex;
use keyless_api::error::{Result, RpcError};
use keyless_api::json::Value;
use keyless_api_macros::handler;
use keyless_rpc::args::Args;
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::history::TxView;
use tss_wallet::wallet::ledger::Outline;

use super::entries::{self, Style};
use super::manage::last_processed_block;
use super::{lookup, select};
use crate::Ctx;

/// Rows of `listtransactions` unless the caller says.
const DEFAULT_COUNT: i32 = 10;

#[handler]
async fn listtransactions(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets().network();
    let label = match args.opt_str("label")? {
        None | Some("*") => None,
        Some("") => {
            return Err(RpcError::invalid_parameter("Label argument must be a valid label name or \"*\"."));
        }
        Some(label) => Some(label),
    };
    let count = args.opt_int::<i32>("count")?.unwrap_or(DEFAULT_COUNT);
    let skip = args.opt_int::<i32>("skip")?.unwrap_or(0);
    let count = usize::try_from(count).map_err(|_| RpcError::invalid_parameter("Negative count"))?;
    let skip = usize::try_from(skip).map_err(|_| RpcError::invalid_parameter("Negative from"))?;
    let replaceable = ctx.services.control.deprecated_rpc_enabled("bip125");
    let strict = ctx.services.control.is_strict();
    let style = Style { network, label, min_depth: 0, include_change: false, long: true, replaceable, strict };
    let mut page = select::query(&wallet, |wallet| {
        let (mut page, mut skip) = (Vec::new(), skip);
        let take = |outline: Outline<'_>| {
            // Only a transaction that has a row on the page is read.
            let may_skip = outline.is_confirmed && (skip > 0 || label.is_some());
            let skipped = may_skip.then(|| entries::count_rows(wallet, &outline, label)).filter(|rows| *rows <= skip);
            if let Some(rows) = skipped {
                skip -= rows;
            } else if let Some(tx) = wallet.transaction(&outline.txid) {
                let mut rows = Vec::new();
                entries::rows_up_to(skip + count - page.len(), wallet, &tx, &style, &mut rows);
                let skipped = skip.min(rows.len());
                skip -= skipped;
                page.extend(rows.drain(skipped..));
            }
            if page.len() >= count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let _ = match label {
            Some(label) => wallet.newest_for_label(label).try_for_each(take),
            None => wallet.ledger().newest_first().try_for_each(take),
        };
        page
    })?;
    page.reverse();
    Ok(Value::Arr(page))
}

#[handler]
async fn gettransaction(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets().network();
    let txid = args.txid("txid")?;
    let verbose = args.opt_bool("verbose")?.unwrap_or(false);
    let replaceable = ctx.services.control.deprecated_rpc_enabled("bip125");
    let strict = ctx.services.control.is_strict();
    let style = Style { network, label: None, min_depth: 0, include_change: false, long: false, replaceable, strict };
    let find = || {
        select::query(&wallet, |wallet| {
            let tx = wallet.transaction(&txid)?;
            Some((describe(wallet, &tx, &style), last_processed_block(wallet), tx))
        })
    };
    let mut found = find()?;
    if found.is_none() {
        lookup::transaction(&wallet, txid).await?;
        found = find()?;
    }
    let (mut out, tip, tx) = found.ok_or_else(unknown)?;
    if verbose {
        out.push("decoded", decoded(&ctx, &wallet, &tx).await?);
    }
    out.push("lastprocessedblock", tip);
    Ok(out)
}

fn unknown() -> RpcError {
    RpcError::invalid_address_or_key("Invalid or non-wallet transaction id")
}

fn describe(wallet: &Wallet, tx: &TxView, style: &Style<'_>) -> Value {
    let fee = entries::outputs_less_debit(tx).filter(|_| tx.spends_own_coin(wallet.ledger()));
    // Before it may be spent a coinbase is worth nothing, as in Core's sum.
    let credit = if tx.tx.is_coinbase() && (tx.immature || tx.confirmations < 1) { Amount::ZERO } else { tx.credit };
    let net = entries::plus(credit).to_sat().saturating_sub(entries::plus(tx.debit).to_sat());
    let amount = net.saturating_sub(fee.map_or(0, bitcoin::SignedAmount::to_sat));
    let mut out = Value::obj().with("amount", bitcoin::SignedAmount::from_sat(amount));
    if let Some(fee) = fee {
        out.push("fee", fee);
    }
    entries::push_transaction(&mut out, tx, style);
    let mut details = Vec::new();
    entries::rows(wallet, tx, style, &mut details);
    out.push("details", Value::Arr(details));
    out.push("hex", serialize_hex(tx.tx.as_ref()));
    out
}

/// `decoderawtransaction`, with our change outputs marked.
async fn decoded(ctx: &Ctx, wallet: &LoadedWallet, tx: &TxView) -> Result<Value> {
    let request = Value::Arr(vec![serialize_hex(tx.tx.as_ref()).into()]);
    let answer = ctx.kernel("decoderawtransaction", request).await?;
    let mut decoded = Value::parse(&answer).map_err(|_| RpcError::internal("the decoded transaction is not JSON"))?;
    let change: Vec<bool> = select::query(wallet, |wallet| {
        tx.tx.output.iter().map(|output| wallet.is_change(&output.script_pubkey)).collect()
    })?;
    let Value::Obj(members) = &mut decoded else { return Ok(decoded) };
    for (key, value) in members {
        let Value::Arr(outputs) = value else { continue };
        if key == "vout" {
            outputs.iter_mut().zip(&change).filter(|(_, change)| **change).for_each(|(output, _)| {
                output.push("ischange", true);
            });
        }
    }
    Ok(decoded)
}

#[handler]
async fn abandontransaction(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let txid = args.txid("txid")?;
    lookup::transaction(&wallet, txid).await?;
    if select::query(&wallet, |wallet| wallet.transaction(&txid).is_none())? {
        return Err(unknown());
    }
    wallet.payments().abandon(txid).await?;
    Ok(Value::Null)
}
