//! `sendall`: all coins, or those given, spent without change. [`Sweep`] puts the transaction together.
//!
//! Source: Core's `sendall` of `wallet/rpc/spend.cpp`: the same checks in the same order.

use std::collections::BTreeSet;

use bitcoin::absolute::LockTime;
use bitcoin::{Amount, OutPoint, Transaction};
use keyless_api::error::{Reason, Result, RpcError, code};
use keyless_api::json::Value;
use keyless_api_macros::handler;
use keyless_rpc::args::{self, Args};
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;
use keyless_wallet::model::Inputs;
use rand::seq::SliceRandom;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::coins::{CoinFilter, CoinState};
use tss_wallet::wallet::spend::fees::money;
use tss_wallet::wallet::spend::lock_time::{against_fee_sniping, is_tip_current};
use tss_wallet::wallet::spend::sweep::{NamedCoin, Reach, Sweep, SweepCoin, SweepError, SweepParams, SweepRecipient};

use super::spending::{Delivery, finish, send_options};
use super::{options, params, select};
use crate::Ctx;

#[handler]
async fn sendall(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets().network();
    let asked = send_options(&args)?;
    let (pairs, open) = recipients(args.arr("recipients")?)?;
    let fee = params::fee_choice(
        asked.member("conf_target"),
        asked.member("estimate_mode"),
        asked.member("fee_rate"),
        false,
    )?;
    let version = asked.member("version");
    let version = params::tx_version(if version.is_null() { 2 } else { args::int_of(version)? })?;
    let filter = coin_filter(&asked, wallet.settings().avoid_reuse, version)?;
    let rbf = params::optional(&asked, "replaceable", args::bool_of)?.unwrap_or(wallet.settings().signal_rbf);
    let (rate, _) = wallet.payments().fee_rate(fee).await.map_err(|error| low_rate(error, &asked))?;
    let lock_time = params::lock_time(asked.member("locktime"))?;
    let chosen = options::chosen_inputs(asked.member("inputs"), lock_time, rbf)?;
    let outputs = params::outputs(&Value::Arr(pairs), network)?;
    let is_set = |name| Ok::<_, RpcError>(params::optional(&asked, name, args::bool_of)?.unwrap_or(false));
    let send_max = is_set("send_max")?;
    refuse_combinations(&asked)?;
    let settings = wallet.settings();
    let dust_rate = settings.dust_relay_rate;
    let terms = SweepParams { version, rate, max_fee: settings.max_tx_fee, dust_rate };
    if asked.find("inputs").is_none() && wallet.has_other_nodes() {
        wallet.payments().await_coins().await?;
    }
    let mut warnings = None;
    let sweep = if asked.find("inputs").is_some() {
        select::query(&wallet, |wallet| {
            let named =
                chosen.iter().map(|input| (named_coin(wallet, input.outpoint), input.sequence.unwrap_or_default()));
            Sweep::of_named(terms, named).map_err(refusal)
        })??
    } else {
        let reach = if send_max { Reach::Economic } else { Reach::All };
        let (mut coins, left) =
            select::query(&wallet, |wallet| (all_coins(wallet, &filter), reused_coins_left(wallet, &filter)))?;
        // The ledger's order would mark the transaction as this wallet's.
        coins.shuffle(&mut rand::thread_rng());
        warnings = left.map(|text| Value::arr([text]));
        Sweep::of_wallet(terms, coins, reach, rbf, |txid| {
            wallet.coins().ancestry(txid).is_some_and(|found| found.count > 1)
        })
    };
    let lock_time = match asked.find("locktime") {
        Some(_) => LockTime::from_consensus(lock_time),
        None if sweep.may_set_lock_time() => current_lock_time(&ctx, &wallet).await?,
        None => LockTime::ZERO,
    };
    let recipients = outputs.into_iter().map(|params::Output { name, script, amount }| SweepRecipient {
        amount: (!open.contains(&name)).then_some(amount),
        name,
        script,
    });
    let coins = sweep.outpoints();
    let draft = sweep.draft(recipients.collect(), lock_time).map_err(refusal)?;
    let tx = draft.divide(wallet.payments().bump_fee(&coins, rate).await?).map_err(refusal)?;

    let inputs = if asked.find("inputs").is_none() { Inputs::Selected } else { Inputs::Named };
    let locks_coins = is_set("lock_unspents")?;
    let delivery = Delivery::of(&asked)?;
    // The wallet checks a payment itself. A draft reaches no such check, and a refused sweep must lock no coin.
    if inputs == Inputs::Selected && (!delivery.may_pay(&wallet) || locks_coins) {
        check_repeat(&wallet, &tx).await?;
    }
    if locks_coins {
        wallet.coins().lock_coins(&coins, false)?;
    }

    let result = finish(&wallet, tx, inputs, delivery).await?;
    Ok(result.with_opt("warnings", warnings))
}

/// Refuses a sweep that could confirm beside an abandoned payment which it repeats.
async fn check_repeat(wallet: &LoadedWallet, tx: &Transaction) -> Result<()> {
    match wallet.payments().check_sweep(tx.clone()).await {
        // Another program's backend selects coins by its own rules, and must keep sweeping.
        Err(error) if error.reason() == Some(Reason::Unsupported) => Ok(()),
        checked => checked,
    }
}

/// The recipients as outputs of zero or of what was given, and the names of those without an amount.
fn recipients(given: &[Value]) -> Result<(Vec<Value>, BTreeSet<String>)> {
    let mut pairs = Vec::with_capacity(given.len());
    let mut open = BTreeSet::new();
    for recipient in given {
        match recipient {
            Value::Str(address) => {
                pairs.push(Value::obj().with(address, 0));
                open.insert(address.clone());
            }
            other => pairs.push(other.clone()),
        }
    }
    if open.is_empty() {
        return Err(refusal(SweepError::NoOpenRecipient));
    }
    Ok((pairs, open))
}

fn coin_filter(asked: &Value, avoid_reuse: bool, version: i32) -> Result<CoinFilter> {
    let for_version = Some(version);
    let mut filter = CoinFilter { avoid_used: avoid_reuse, for_version, skip_claimed: true, ..CoinFilter::default() };
    if let Some(depth) = params::optional(asked, "minconf", args::int_of::<i32>)? {
        let negative =
            |_| RpcError::invalid_parameter(format!("Invalid minconf (minconf cannot be negative): {depth}"));
        filter.min_depth = u32::try_from(depth).map_err(negative)?;
    }
    if let Some(depth) = params::optional(asked, "maxconf", args::int_of::<i32>)? {
        let Some(max_depth) = u32::try_from(depth).ok().filter(|depth| *depth >= filter.min_depth) else {
            let text = format!("maxconf can't be lower than minconf: {depth} < {}", filter.min_depth);
            return Err(RpcError::invalid_parameter(text));
        };
        filter.max_depth = max_depth;
    }
    Ok(filter)
}

/// A rate of the user's own that is too low is −8 here.
fn low_rate(error: RpcError, asked: &Value) -> RpcError {
    let is_own_rate = error.code == code::RPC_WALLET_ERROR && !asked.member("fee_rate").is_null();
    if is_own_rate { RpcError::invalid_parameter(error.message) } else { error }
}

fn refuse_combinations(asked: &Value) -> Result<()> {
    if asked.find("inputs").is_none() {
        return Ok(());
    }
    let refused = if asked.find("send_max").is_some() {
        "Cannot combine send_max with specific inputs."
    } else if asked.find("minconf").is_some() || asked.find("maxconf").is_some() {
        "Cannot combine minconf or maxconf with specific inputs."
    } else {
        return Ok(());
    };
    Err(RpcError::invalid_parameter(refused))
}

fn named_coin(wallet: &Wallet, outpoint: OutPoint) -> NamedCoin {
    if wallet.coin_state(outpoint) == CoinState::Spent {
        return NamedCoin::Spent(outpoint);
    }
    let own = wallet.transaction(&outpoint.txid).and_then(|parent| {
        let output =
            parent.tx.output.get(outpoint.vout as usize).filter(|output| wallet.is_mine(&output.script_pubkey))?;
        let spending = wallet.keys().spending(&output.script_pubkey);
        let coin = SweepCoin { outpoint, value: output.value, spending, confirmations: parent.confirmations };
        Some(NamedCoin::Unspent { coin, parent_version: parent.tx.version.0 })
    });
    own.unwrap_or(NamedCoin::Foreign(outpoint))
}

fn all_coins(wallet: &Wallet, filter: &CoinFilter) -> Vec<SweepCoin> {
    let coins = wallet.unspent(filter).into_iter().map(|coin| SweepCoin {
        outpoint: coin.outpoint,
        value: coin.output.value,
        spending: coin.spending,
        confirmations: i64::from(coin.depth),
    });
    coins.collect()
}

/// Says what `avoid_reuse` keeps out of a sweep. Core would spend it.
fn reused_coins_left(wallet: &Wallet, filter: &CoinFilter) -> Option<String> {
    let all = filter.avoid_used.then(|| wallet.unspent(&CoinFilter { avoid_used: false, ..filter.clone() }))?;
    let left: Amount = all.iter().filter(|coin| coin.reused).map(|coin| coin.output.value).sum();
    (left > Amount::ZERO).then(|| {
        format!(
            "{} BTC on reused addresses was left, because the wallet has the flag avoid_reuse. To spend it, name its coins \
             in inputs.",
            money(left)
        )
    })
}

/// The lock time against fee sniping, if the chain is current.
async fn current_lock_time(ctx: &Ctx, wallet: &LoadedWallet) -> Result<LockTime> {
    let tip = select::query(wallet, |wallet| wallet.tip().unwrap_or_default())?;
    let header = ctx.kernel("getblockheader", Value::arr([tip.hash])).await?;
    let time = Value::parse(&header).ok().and_then(|header| header.member("time").as_i64()).unwrap_or(0);
    let [time, now] = [time, ctx.services.control.time_secs()].map(|seconds| u64::try_from(seconds).unwrap_or(0));
    Ok(if is_tip_current(time, now) {
        let height = wallet.payments().lock_time_height(tip.height);
        against_fee_sniping(height, &mut rand::thread_rng())
    } else {
        LockTime::ZERO
    })
}

/// Gives a refusal the code that Core has for it.
fn refusal(error: SweepError) -> RpcError {
    let code = match error {
        SweepError::NoOpenRecipient
        | SweepError::InputSpent(_)
        | SweepError::InputNotFound(_)
        | SweepError::MixedVersions { .. }
        | SweepError::AmountIsDust { .. } => code::RPC_INVALID_PARAMETER,
        SweepError::CoinsBelowFee
        | SweepError::EconomicCoinsBelowFee
        | SweepError::AmountsExceedCoins
        | SweepError::AmountsLeaveNoFee
        | SweepError::RemainderIsDust => code::RPC_WALLET_INSUFFICIENT_FUNDS,
        SweepError::Overflow => code::RPC_INTERNAL_ERROR,
        _ => code::RPC_WALLET_ERROR,
    };
    RpcError::new(code, error.to_string())
}
