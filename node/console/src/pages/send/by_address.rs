//! A payment through `sendtoaddress`, for a user whose `-rpcwhitelist` lacks the methods that sign a reviewed PSBT.
//!
//! The wallet selects the coins again when it pays, so the fee is an estimate. An idempotency key makes two confirmations pay once.

use axum::response::Response;
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::node::CallResult;
use crate::outcome::Outcome;
use crate::page::Page;
use crate::sessions::random_token;
use crate::view::fee;

/// Whether this user pays this way.
pub fn applies(page: &Page) -> bool {
    let may_call = |method| page.rpc.may_call(method);
    may_call("sendtoaddress") && !["decoderecipients", "reviewpsbt", "sendpsbt"].into_iter().all(may_call)
}

/// Funds the payment without signing it. The outcome is a draft for the review, with the arguments of `sendtoaddress`.
pub async fn draft(page: &Page) -> CallResult<Outcome> {
    let form = &page.form;
    let (recipient, amount, subtract) = (form.get("address"), form.btc("amount")?, form.find("subtract").is_some());
    let mut params = fee::options(form)?;
    let mut options = params.clone();
    options["subtractFeeFromOutputs"] = json!(if subtract { vec![0] } else { Vec::new() });
    let funded = page.rpc.call("walletcreatefundedpsbt", json!([[], {recipient: amount}, 0, options])).await?;
    let analysis = page.rpc.call("analyzepsbt", json!([funded["psbt"]])).await.unwrap_or_default();
    let paid = json!(amount.parse::<f64>().ok()).amount() - funded["fee"].amount() * i64::from(subtract);
    for (name, value) in [
        ("address", json!(recipient)),
        ("amount", json!(amount)),
        ("comment", json!(form.get("comment"))),
        ("subtractfeefromamount", json!(subtract)),
        ("idempotency_key", json!(format!("console-{}", random_token()))),
        ("wait", json!(false)),
    ] {
        params[name] = value;
    }
    Ok(page.preview(json!({
        "wallet": page.rpc.wallet,
        "back": page.url(&page.path),
        "policy": page.rpc.call("testsigningpolicy", json!([funded["psbt"]])).await.ok(),
        "review": {
            "payments": [{"address": recipient, "amount": paid.to_btc()}],
            "fee": funded["fee"],
            "vsize": analysis["estimated_vsize"],
        },
        "sendtoaddress": params,
    })))
}

pub async fn send(page: &Page, params: &Value) -> CallResult<Response> {
    let started = page.rpc.call("sendtoaddress", params.clone()).await?;
    Ok(page.redirect("/send/status", &[("id", started["session"].text())]))
}
