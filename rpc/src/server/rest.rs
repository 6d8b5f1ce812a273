//! `-rest`: blocks, transactions and the mempool, without a password, as JSON, hex or bytes.
//!
//! Core's own handlers answer. Nothing is refused by user: whoever may connect may ask.

use std::sync::Arc;

use keyless_api::error::RpcError;
use keyless_api::json::Value;
use tokio::runtime::Handle;

use super::http1::{Request, Response};
use crate::backend::{Ctx, RestReply};
use crate::blocking::{self, InPlace};
use crate::compat;

pub const PREFIX: &str = "/rest/";

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
/// All that Core's handlers use.
const CONTENT_TYPES: [&str; 3] = [JSON, TEXT, "application/octet-stream"];

/// Answers a request under [`PREFIX`].
pub async fn answer(request: &Request, ctx: Ctx, tasks: Handle) -> Response {
    if let Some(status) = ctx.services.kernel.warmup() {
        return fail(503, &format!("Service temporarily unavailable: {status}"));
    }
    let answered = InPlace::new(tasks, ask_core(request.body.clone(), ctx)).await;
    let answered = answered.unwrap_or_else(|| Err(RpcError::internal("the call was interrupted")));
    answered.unwrap_or_else(|error| fail(500, &error.message))
}

async fn ask_core(content: Vec<u8>, ctx: Ctx) -> Result<Response, RpcError> {
    let kernel = Arc::clone(&ctx.services.kernel);
    let target = ctx.uri.clone();
    let RestReply { status, content_type, body } = blocking::run(move || kernel.rest(&target, &content)).await?;

    if let Some(method) = completed_as(&ctx.uri).filter(|_| content_type == JSON) {
        let mut text = String::from_utf8(body).map_err(|error| RpcError::internal(error.to_string()))?;
        text.truncate(text.trim_end().len());
        return Ok(Response::json(status, compat::node::complete(&ctx, method, Value::Null, text).await?));
    }
    let content_type = CONTENT_TYPES.into_iter().find(|known| *known == content_type).unwrap_or_default();
    Ok(Response { status, content_type, body, ..Response::default() })
}

/// The method whose fields of other releases the reply for `target` has too.
fn completed_as(target: &str) -> Option<&'static str> {
    let routes = [("/rest/deploymentinfo", "getdeploymentinfo"), ("/rest/mempool/contents", "getrawmempool")];
    routes.into_iter().find_map(|(prefix, method)| target.starts_with(prefix).then_some(method))
}

/// A refusal, with Core's line end.
fn fail(status: u16, text: &str) -> Response {
    Response { content_type: TEXT, ..Response::text(status, &format!("{text}\r\n")) }
}
