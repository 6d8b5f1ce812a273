//! Following a wallet by a cursor: `listsinceblock`, and `acceptscangap`.
//!
//! The cursor passes only blocks that the wallet has scanned completely (ADR 37).

use bitcoin::BlockHash;
use bitcoin::hashes::Hash;
use keyless_api::error::{Result, RpcError, code};
use keyless_api::json::Value;
use keyless_api::scans::AcceptedGap;
use keyless_api_macros::handler;
use keyless_rpc::args::{self, Args};
use keyless_rpc::table::RpcResult;
use keyless_wallet::LoadedWallet;

use super::entries::{self, Style};
use super::{lookup, params, select};
use crate::Ctx;

/// Deep enough that a block conflict of any depth is shown.
const ANY_DEPTH: i64 = -100_000_000;

#[handler]
async fn acceptscangap(ctx: Ctx, _args: Args) -> Result<AcceptedGap> {
    select::synced(&ctx).await?.scans().accept_gap().await
}

#[handler]
async fn listsinceblock(ctx: Ctx, args: Args) -> RpcResult {
    let wallet = select::synced(&ctx).await?;
    let network = ctx.wallets().network();
    let since = match args.opt_str("blockhash")?.filter(|text| !text.is_empty()) {
        None => None,
        Some(_) => Some(find_fork(&ctx, &wallet, args.block_hash("blockhash")?).await?),
    };
    let target = args.opt_int::<i32>("target_confirmations")?.unwrap_or(1);
    let target = u32::try_from(target).ok().filter(|target| *target > 0);
    let target = target.ok_or_else(|| RpcError::invalid_parameter("Invalid parameter"))?;
    let include_removed = args.opt_bool("include_removed")?.unwrap_or(true);
    let include_change = args.opt_bool("include_change")?.unwrap_or(false);
    let label = if args.is_null("label") { None } else { Some(params::label(args.get("label"))?) };
    let replaceable = ctx.services.control.deprecated_rpc_enabled("bip125");
    let strict = ctx.services.control.is_strict();
    let style = |min_depth| Style {
        network,
        label: label.as_deref(),
        min_depth,
        include_change,
        long: true,
        replaceable,
        strict,
    };
    let height = since.as_ref().map(|since| since.fork_height);
    // Asked before the list is made, so that the list covers at least these blocks.
    let cursor = height.and_then(|height| u32::try_from(height).ok()).unwrap_or(0);
    let limit = cursor_limit(&wallet, cursor).await;
    let (transactions, tip) = select::query(&wallet, |wallet| {
        let tip = wallet.tip().unwrap_or_default();
        let depth = height.map(|height| i64::from(tip.height) + 1 - height);
        let mut rows = Vec::new();
        for txid in wallet.ledger().shallower_than(depth.unwrap_or(i64::MAX)) {
            if let Some(tx) = wallet.transaction(&txid) {
                entries::rows(wallet, &tx, &style(0), &mut rows);
            }
        }
        (rows, tip)
    })?;
    let mut out = Value::obj().with("transactions", Value::Arr(transactions));
    if include_removed {
        let gone = since.map(|since| since.detached).unwrap_or_default();
        let removed = removed(&ctx, &wallet, &gone, &style(ANY_DEPTH)).await?;
        out.push("removed", Value::Arr(removed));
    }
    let depth = (target - 1).max(limit.map_or(0, |limit| tip.height.saturating_sub(limit))).min(tip.height);
    Ok(out.with("lastblock", ancestor(&ctx, tip.hash, tip.height, depth).await?))
}

/// The highest height to which a cursor may move; `None` for the tip. A backend without the query has no gaps.
pub(super) async fn cursor_limit(wallet: &LoadedWallet, cursor: u32) -> Option<u32> {
    wallet.scans().cursor_limit(cursor).await
}

/// The block `depth` below the one that the list was made at. The active chain may have left that one since.
async fn ancestor(ctx: &Ctx, block: BlockHash, height: u32, depth: u32) -> Result<Value> {
    if depth == 0 {
        return Ok(block.into());
    }
    let active = ctx.kernel("getblockhash", Value::arr([height - depth])).await;
    match fork_of(ctx, block).await?.detached.get(depth as usize) {
        Some(stale) => Ok((*stale).into()),
        None => Ok(Value::Raw(active?)),
    }
}

/// Where the branch of a block leaves the active chain, and the blocks of the branch, newest first.
struct Fork {
    fork_height: i64,
    detached: Vec<BlockHash>,
}

/// Most callers poll with the wallet's tip or another active block, which needs no help from other members.
async fn find_fork(ctx: &Ctx, wallet: &LoadedWallet, cursor: BlockHash) -> Result<Fork> {
    let tip = select::query(wallet, |wallet| wallet.tip().unwrap_or_default())?;
    if cursor == tip.hash {
        return Ok(Fork { fork_height: i64::from(tip.height), detached: Vec::new() });
    }
    if let Ok(fork) = fork_of(ctx, cursor).await
        && fork.detached.is_empty()
    {
        return Ok(fork);
    }
    lookup::branch(ctx, wallet, cursor).await?;
    fork_of(ctx, cursor).await
}

async fn fork_of(ctx: &Ctx, block: BlockHash) -> Result<Fork> {
    let mut at = block;
    let mut detached = Vec::new();
    loop {
        let request = Value::arr([at]);
        let answer = ctx.kernel("getblockheader", request).await?;
        let header = Value::parse(&answer).map_err(|_| RpcError::internal("the block header is not JSON"))?;
        if header.member("confirmations").as_i64().is_some_and(|depth| depth >= 0) {
            let fork_height = header.member("height").as_i64().unwrap_or(0);
            return Ok(Fork { fork_height, detached });
        }
        detached.push(at);
        let parent = args::hash_of(header.member("previousblockhash"), "previousblockhash")?;
        at = BlockHash::from_byte_array(parent);
    }
}

async fn removed(ctx: &Ctx, wallet: &LoadedWallet, detached: &[BlockHash], style: &Style<'_>) -> Result<Vec<Value>> {
    let mut rows = Vec::new();
    for block in detached {
        let unreadable = || RpcError::new(code::RPC_INTERNAL_ERROR, "Can't read block from disk");
        let answer = ctx.kernel("getblock", Value::arr([*block])).await.map_err(|_| unreadable())?;
        let block = Value::parse(&answer).map_err(|_| unreadable())?;
        for entry in block.member("tx").as_arr().unwrap_or_default() {
            let txid = params::txid_of(entry)?;
            select::query(wallet, |wallet| {
                if let Some(tx) = wallet.transaction(&txid) {
                    entries::rows(wallet, &tx, style, &mut rows);
                }
            })?;
        }
    }
    Ok(rows)
}
