//! The emergency stop: `freezewallet` and `unfreezewallet`.

use crate::args::Args;
use crate::backend::Ctx;
use crate::error::{RpcError, code};
use crate::json::Value;
use crate::local;
use crate::table::{Arg, Kind, Method, RpcResult};

use super::backend::Result;
use super::manage::with_warnings;
use super::select;

pub(super) const METHODS: &[Method] = &[
    Method::ours(
        "freezewallet",
        &[Arg::req("reason", Kind::Str).text()],
        "Stops all signing for the wallet, on every member.",
        local!(freezewallet),
    ),
    Method::ours("unfreezewallet", &[], "Lifts a freeze on this member.", local!(unfreezewallet)),
];

/// The wallet of the request's path, or else the only loaded one, or else the only one for which this node co-signs.
fn wallet_name(ctx: &Ctx) -> Result<String> {
    if let Some(name) = &ctx.wallet {
        return Ok(name.clone());
    }
    let wallets = ctx.wallets()?;
    match (wallets.list().as_slice(), wallets.unloaded_shares().as_slice()) {
        ([], [only]) => Ok(only.clone()),
        ([], [_, _, ..]) => Err(RpcError::new(
            code::RPC_WALLET_NOT_SPECIFIED,
            "This node co-signs for several wallets. Select one with -rpcwallet or the /wallet/<walletname> URI path.",
        )),
        _ => Ok(select::wallet(ctx)?.name().to_owned()),
    }
}

async fn freezewallet(ctx: Ctx, args: Args) -> RpcResult {
    let name = wallet_name(&ctx)?;
    let warnings = ctx.wallets()?.freeze(&name, args.str(0)?).await?;
    Ok(with_warnings(Value::obj().with("wallet", name).with("frozen", true), &warnings))
}

async fn unfreezewallet(ctx: Ctx, _args: Args) -> RpcResult {
    let name = wallet_name(&ctx)?;
    let warnings = ctx.wallets()?.unfreeze(&name).await?;
    Ok(with_warnings(Value::obj().with("wallet", name).with("frozen", false), &warnings))
}
