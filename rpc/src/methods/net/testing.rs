//! Hidden methods by which tests steer the network.

use std::time::Duration;

use keyless_api::error::{RpcError, code};
use keyless_api::json::Value;
use keyless_api_macros::reads;

use super::{note_dialing, usage_error};
use crate::args::{Args, hex_of};
use crate::backend::Ctx;
use crate::table::RpcResult;

/// Bytes of a message's type on the wire.
const MESSAGE_TYPE_BYTES: usize = 12;

#[reads]
pub async fn addconnection(ctx: Ctx, args: Args) -> RpcResult {
    if !ctx.services.control.is_regtest() {
        return Err(RpcError::misc("addconnection is for regression testing (-regtest mode) only."));
    }
    let (address, kind, v2) = (args.str("address")?, args.str("connection_type")?.trim(), args.bool("v2transport")?);
    if !matches!(kind, "outbound-full-relay" | "block-relay-only" | "addr-fetch" | "feeler") {
        return Err(usage_error(&ctx, "addconnection", code::RPC_INVALID_PARAMETER));
    }
    let network = &ctx.services.network;
    if v2 && !network.v2_transport() {
        let text = "Error: Adding v2transport connections requires -v2transport init flag to be set.";
        return Err(RpcError::invalid_parameter(text));
    }

    note_dialing();
    if !network.add_connection(address, kind, v2).await? {
        let text = "Error: Already at capacity for specified connection type.";
        return Err(RpcError::new(code::RPC_CLIENT_NODE_CAPACITY_REACHED, text));
    }
    Ok(Value::obj().with("address", address).with("connection_type", kind))
}

#[reads]
pub async fn sendmsgtopeer(ctx: Ctx, args: Args) -> RpcResult {
    let peer: i64 = args.int("peer_id")?;
    let message = args.str("msg_type")?;
    if message.len() > MESSAGE_TYPE_BYTES {
        let text = format!("Error: msg_type too long, max length is {MESSAGE_TYPE_BYTES}");
        return Err(RpcError::invalid_parameter(text));
    }
    let payload = match args.str("msg")? {
        "" => Vec::new(),
        _ => hex_of(args.get("msg"), "msg").map_err(|_| RpcError::invalid_parameter("Error parsing input for msg"))?,
    };
    if !ctx.services.network.send_message(peer, message, &payload).await? {
        return Err(RpcError::misc("Error: Could not send message to peer"));
    }
    Ok(Value::obj())
}

/// Core's scheduler, and then what the network does every few minutes.
#[reads]
pub async fn mockscheduler(ctx: Ctx, args: Args) -> RpcResult {
    let delta_secs: i64 = args.int("delta_time")?;
    ctx.kernel("mockscheduler", Value::arr([delta_secs])).await?;
    let by = Duration::from_secs(u64::try_from(delta_secs).unwrap_or(0));
    ctx.services.network.advance_schedule(by).await?;
    Ok(Value::Null)
}
