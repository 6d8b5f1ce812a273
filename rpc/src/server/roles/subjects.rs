//! Keeps payers and approvers to payments and messages.
//!
//! The methods that answer a request or abort a session also cover changes of members and imports of keys. Those bypass
//! the policy's limits, so they are left to administrators.

use keyless_api::error::{Reason, RpcError};
use keyless_api::json::Value;
use keyless_api_macros::reads;

use super::FORBIDDEN;
use crate::args::Args;
use crate::backend::Ctx;
use crate::methods;
use crate::server::dispatch::Dispatcher;

/// The values of `kind`, in lists of requests and of sessions, that belong to payments and messages.
const EVERYDAY_KINDS: [&str; 3] = ["payment", "transaction", "message"];

/// Refuses a call of a user with a limiting role, unless the ID in it names only payments and messages.
#[reads(approvesigning, rejectsigning, abortsigningsession)]
pub async fn check(dispatcher: &Dispatcher, method: &str, params: &Value, ctx: &Ctx) -> Result<(), RpcError> {
    // A request that was answered is no longer pending. Its coordinator's word on what it is suffices only to reject it.
    let (lists, subject): (&[&str], _) = match method {
        "approvesigning" => (&["listpendingapprovals"], "that waits for an answer"),
        "rejectsigning" => (&["listpendingapprovals", "listpaymentrequests"], "that waits for an answer"),
        "abortsigningsession" => (&["listsigningsessions"], "that is being signed"),
        _ => return Ok(()),
    };
    let row = &methods::declaration(method).ok_or_else(RpcError::method_not_found)?.method;
    let args = Args::bind(row, params.clone(), || methods::control::help_of(row, &*ctx.services.kernel))?;
    let prefix = args.str("id")?.to_ascii_lowercase();
    let mut kinds = Vec::new();
    for list in lists {
        let peek = (*list == "listpendingapprovals").then_some(true);
        let rows = dispatcher.call_for_value(list, Value::obj().with_opt("peek", peek), ctx.clone()).await?;
        let is_named = |row: &&Value| row.member("id").as_str().is_some_and(|id| id.starts_with(&prefix));
        let kind = |row: &Value| match *list {
            "listpaymentrequests" => "payment".to_owned(),
            _ => row.member("kind").val_str().to_owned(),
        };
        kinds.extend(rows.as_arr().unwrap_or_default().iter().filter(is_named).map(kind));
    }
    if kinds.is_empty() {
        let message = format!(
            "This ID names no payment or message {subject}. It may have ended or been answered; see listpaymentrequests."
        );
        return Err(RpcError::invalid_address_or_key(message).because(Reason::UnknownRequest));
    }
    if kinds.iter().all(|kind| EVERYDAY_KINDS.contains(&kind.as_str())) {
        return Ok(());
    }
    let user = &ctx.user;
    let message =
        format!("The user {user} may not call {method} for a change of members or keys. Ask an administrator.");
    Err(RpcError::new(FORBIDDEN, message).because(Reason::Forbidden))
}
