//! `estimatesmartfee` with Core 32's `options` and `estimator`, and with an estimate that was set on regtest.

use keyless_api::error::RpcError;
use keyless_api::json::Value;

use super::params::{argument, parse, positional, take};
use crate::backend::Ctx;

/// The only estimator of the linked Core.
const BLOCK_POLICY: &str = "block_policy";

pub(super) async fn estimate(ctx: &Ctx, mut params: Value) -> Result<String, RpcError> {
    let control = &ctx.services.control;
    let names_estimator = !control.is_strict() && is_automatic(&take_options(&mut params))?;
    let reply = parse(&ctx.kernel("estimatesmartfee", params.clone()).await?)?;

    // Core has checked the target.
    let target = argument(&mut params, 0, "conf_target").and_then(|target| u16::try_from(target.as_i64()?).ok());
    let has_data = reply.find("feerate").is_some();
    let set = control.regtest().zip(target).and_then(|(regtest, target)| regtest.fee_estimate(target, has_data));
    let Some((rate, blocks)) = set.or_else(|| control.default_fee_estimate().filter(|_| !has_data).zip(Some(0))) else {
        return Ok(reply.with_opt("estimator", (has_data && names_estimator).then_some(BLOCK_POLICY)).compact());
    };

    // Like Core's estimates, it is enough for the mempool, and for no fewer than two blocks.
    let blocks = reply.member("blocks").as_i64().unwrap_or_default().max(blocks.into()).max(2);
    Ok(Value::obj().with("feerate", rate.max(control.mempool_min_fee())).with("blocks", blocks).compact())
}

/// Removes the third argument, which the linked Core would refuse.
fn take_options(params: &mut Value) -> Value {
    if let Some(options) = take(params, "options") {
        return options;
    }
    positional(params).filter(|values| values.len() == 3).and_then(Vec::pop).unwrap_or(Value::Null)
}

/// Whether the options leave the choice of the estimator to the node.
fn is_automatic(options: &Value) -> Result<bool, RpcError> {
    if !options.is_null() && options.as_obj().is_none() {
        let kind = options.type_name();
        return Err(RpcError::type_error(format!("JSON value of type {kind} is not of expected type object")));
    }
    let estimator = options.member("fee_rate_estimator");
    match estimator.as_str() {
        None if estimator.is_null() => Ok(true),
        Some("auto") => Ok(true),
        Some(BLOCK_POLICY) => Ok(false),
        _ => Err(RpcError::invalid_parameter(format!(
            "This node has no fee_rate_estimator {}. Use \"auto\" or \"{BLOCK_POLICY}\".",
            estimator.compact()
        ))),
    }
}
