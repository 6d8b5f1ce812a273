//! The fields of the node's replies that other releases of Core have.

use bitcoin::Network;
use keyless_api::error::RpcError;
use keyless_api::json::Value;

use super::params::argument;
use super::{fees, sizes};
use crate::backend::{Ctx, PeerInfo};

/// Nothing is logged in these categories of other releases.
const FOREIGN_LOG_CATEGORIES: [&str; 3] = ["libevent", "mining", "util"];

/// The start and timeout of taproot's signalling on mainnet and testnet3 (BIP341).
const SIGNALLED: (i64, i64) = (1_619_222_400, 1_628_640_000);
/// The same for a deployment that is active from the first block.
const ALWAYS_ACTIVE: (i64, i64) = (-1, i64::MAX);
const MAINNET_TAPROOT_HEIGHT: i64 = 709_632;
const TESTNET3_TAPROOT_HEIGHT: i64 = 2_011_968;

/// Runs a handler of Core's, and completes its reply.
pub(crate) async fn call(ctx: &Ctx, method: &'static str, params: Value) -> Result<String, RpcError> {
    match method {
        "estimatesmartfee" => fees::estimate(ctx, params).await,
        "logging" if !ctx.services.control.is_strict() => logging(ctx, params).await,
        // Only these replies are completed from their parameters.
        "submitpackage" | "testmempoolaccept" => {
            let text = ctx.kernel(method, params.clone()).await?;
            complete(ctx, method, params, text).await
        }
        _ => complete(ctx, method, Value::Null, ctx.kernel(method, params).await?).await,
    }
}

/// Adds the fields of other releases to Core's reply.
pub(crate) async fn complete(ctx: &Ctx, method: &str, params: Value, text: String) -> Result<String, RpcError> {
    let is_strict = || ctx.services.control.is_strict();
    match method {
        "getdeploymentinfo" if !is_strict() => add_taproot(ctx, text),
        "getmempoolancestors"
        | "getmempooldescendants"
        | "getrawmempool"
        | "getrawtransaction"
        | "submitpackage"
        | "testmempoolaccept"
            if !is_strict() =>
        {
            sizes::complete(ctx, method, params, text).await
        }
        _ => Ok(text),
    }
}

/// Completes the reply of a handler that runs on the connection's own thread.
pub(crate) fn complete_brief(ctx: &Ctx, method: &str, text: String) -> String {
    if method == "getmempoolentry" && !ctx.services.control.is_strict() { sizes::complete_entries(&text) } else { text }
}

async fn logging(ctx: &Ctx, mut params: Value) -> Result<String, RpcError> {
    for (position, name) in ["include", "exclude"].into_iter().enumerate() {
        if let Some(Value::Arr(categories)) = argument(&mut params, position, name) {
            categories.retain(|category| !FOREIGN_LOG_CATEGORIES.contains(&category.val_str()));
        }
    }

    let reply = ctx.kernel("logging", params).await?;
    let foreign = FOREIGN_LOG_CATEGORIES.into_iter().fold(Value::obj(), |foreign, name| foreign.with(name, false));
    append_members(reply, 1, &foreign)
}

/// Core's reply begins with the block's hash and height, and ends with the deployments.
fn add_taproot(ctx: &Ctx, deployment_info: String) -> Result<String, RpcError> {
    let height = deployment_info.split(',').nth(1).and_then(|member| member.strip_prefix(r#""height":"#)?.parse().ok());
    let height = height.ok_or_else(|| RpcError::internal("the kernel's deployments have no height"))?;
    append_members(deployment_info, 2, &Value::obj().with("taproot", taproot(ctx.services.control.chain(), height)))
}

/// Adds members to the object that ends `depth` braces before the end of a reply. Parsing the reply would take a fifth of the call.
fn append_members(mut reply: String, depth: usize, members: &Value) -> Result<String, RpcError> {
    let braces = "}".repeat(depth);
    let Some(open) = reply.strip_suffix(&braces) else {
        return Err(RpcError::internal("the kernel's reply does not end with an object"));
    };

    reply.truncate(open.len());
    reply.push_str(&members.compact().replacen('{', ",", 1));
    reply.push_str(&braces[1..]);
    Ok(reply)
}

/// Completes a row of `getpeerinfo`.
pub(crate) fn with_starting_height(ctx: &Ctx, row: Value, peer: &PeerInfo) -> Value {
    if ctx.services.control.is_strict() { row } else { row.with("startingheight", peer.starting_height) }
}

/// The deployment as of the block at `height`.
fn taproot(chain: Network, height: i64) -> Value {
    let (since, min_activation_height, (start_time, timeout)) = match chain {
        Network::Bitcoin => (MAINNET_TAPROOT_HEIGHT, MAINNET_TAPROOT_HEIGHT, SIGNALLED),
        Network::Testnet => (TESTNET3_TAPROOT_HEIGHT, 0, SIGNALLED),
        _ => (0, 0, ALWAYS_ACTIVE),
    };
    if height < since {
        // Core no longer counts the signals, so the BIP9 state of an earlier block is unknown.
        return Value::obj().with("type", "buried").with("active", height + 1 == since).with("height", since);
    }
    let bip9 = Value::obj()
        .with("start_time", start_time)
        .with("timeout", timeout)
        .with("min_activation_height", min_activation_height)
        .with("status", "active")
        .with("since", since)
        .with("status_next", "active");
    Value::obj().with("type", "bip9").with("height", since).with("active", true).with("bip9", bip9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taproot_is_active_when_the_next_block_enforces_it() {
        for (chain, height, active) in [
            (Network::Bitcoin, 709_630, false),
            (Network::Bitcoin, 709_631, true),
            (Network::Bitcoin, 900_000, true),
            (Network::Testnet, 900_000, false),
            (Network::Signet, 0, true),
        ] {
            assert_eq!(taproot(chain, height).member("active").as_bool(), Some(active), "{chain} {height}");
        }
    }
}
