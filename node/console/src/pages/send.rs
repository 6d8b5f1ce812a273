//! A payment in three steps: the form, a review with the fee, and the progress of signing.
//!
//! The review fixes an idempotency key, so confirming it twice pays once.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::policy::decision;
use crate::json::Fields as _;
use crate::node::{CallError, CallResult};
use crate::page::{Outcome, Page};
use crate::sessions::random_token;
use crate::view::format::{address, btc, relative_time};
use crate::view::member::{chip, prose};
use crate::view::quorum::{self, Quorum};
use crate::view::{Tone, badge, banner, card, card_with, copyable, hidden, layout};

/// Confirmation targets in blocks.
const TARGETS: [(&str, &str); 3] =
    [("6", "Normal: about an hour"), ("2", "Fast: about 20 minutes"), ("144", "Economy: about a day")];

pub async fn show(page: Page) -> Response {
    page.show("Send", form(&page).await).await
}

async fn form(page: &Page) -> CallResult<Markup> {
    let Some(quorum) = Quorum::load(page).await? else { return Ok(layout::watch_only()) };
    let balances = page.rpc.get("getbalances").await?;
    let available = html! { span.muted { (btc(balances["mine"]["trusted"].amount())) " available" } };
    Ok(html! {
        @if quorum.is_locked() {
            (banner(Tone::Warn, html! {
                "This node's share is locked. " a href=(page.url("/share")) { "Unlock it" } " to send."
            }))
        } @else if quorum.ready() < quorum.threshold() {
            (banner(Tone::Warn, html! { "Too few " a href=(page.url("/members")) { "members" } " are ready to sign." }))
        }
        div #payment .narrow {
            (card_with("New payment", available, page.post("/send", "stack", html! {
                label {
                    "Address"
                    input.mono name="address" value=(page.typed("address")) required spellcheck="false"
                        autocapitalize="none";
                }
                label {
                    "Amount in BTC"
                    input name="amount" inputmode="decimal" value=(page.typed("amount")) placeholder="0.00" required;
                }
                label.choice {
                    input type="checkbox" name="subtract" checked[!page.typed("subtract").is_empty()];
                    "Subtract the fee from the amount"
                }
                div.pair {
                    label {
                        "Speed"
                        select name="target" {
                            @for (blocks, name) in TARGETS {
                                option value=(blocks) selected[page.typed("target") == blocks] { (name) }
                            }
                        }
                    }
                    label {
                        "Or a fee rate in sat/vB"
                        input name="rate" inputmode="decimal" value=(page.typed("rate")) placeholder="Optional";
                    }
                }
                label { "Note" input name="comment" value=(page.typed("comment")) placeholder="Optional"; }
                button.primary { "Review payment" }
            })))
        }
        (quorum::sessions(page).await)
    })
}

pub async fn prepare(page: Page) -> Response {
    match draft(&page).await {
        Ok(draft) => page.finish("/send/review", Ok(page.preview(draft))),
        Err(error) => page.finish("/send", Err(error)),
    }
}

/// Funds the payment without signing it. `params` of the result are the arguments for `sendtoaddress`.
async fn draft(page: &Page) -> CallResult {
    let form = &page.form;
    let (recipient, amount, subtract) = (form.get("address"), form.btc("amount")?, form.find("subtract").is_some());
    let (fee_key, fee_choice) = match form.get("rate") {
        "" => ("conf_target", json!(form.number("target")?)),
        rate => ("fee_rate", json!(rate)),
    };
    let options = json!({fee_key: fee_choice, "subtractFeeFromOutputs": if subtract { vec![0] } else { Vec::new() }});
    let funded = page.rpc.call("walletcreatefundedpsbt", json!([[], {recipient: amount}, 0, options])).await?;
    let analysis = page.rpc.call("analyzepsbt", json!([funded["psbt"]])).await.unwrap_or_default();
    Ok(json!({
        "wallet": page.rpc.wallet,
        "amount": amount.parse::<f64>().ok(),
        "fee": funded["fee"],
        "vsize": analysis["estimated_vsize"],
        "policy": page.rpc.call("testsigningpolicy", json!([funded["psbt"]])).await.ok(),
        "params": {
            "address": recipient,
            "amount": amount,
            "comment": form.get("comment"),
            "subtractfeefromamount": subtract,
            fee_key: fee_choice,
            "idempotency_key": format!("console-{}", random_token()),
            "wait": false,
        },
    }))
}

fn check_draft(page: &Page, draft: &Value) -> CallResult<()> {
    if draft["params"].is_object() && draft["wallet"] == json!(page.rpc.wallet) {
        return Ok(());
    }
    Err(CallError::invalid("This draft has expired. Check the history, then enter the payment again."))
}

pub async fn show_review(page: Page) -> Response {
    page.show("Review payment", review(&page)).await
}

fn review(page: &Page) -> CallResult<Markup> {
    let (draft, id) = (&page.outcome.result, page.query.get("outcome"));
    check_draft(page, draft)?;
    let (params, fee) = (&draft["params"], draft["fee"].amount());
    let paid = draft["amount"].amount() - fee * i64::from(params["subtractfeefromamount"].is_true());
    Ok(html! {
        div.narrow { (card("The recipient gets", html! {
            p.value.large { (btc(paid)) }
            dl {
                dt { "To" } dd { (address(params["address"].text())) }
                dt { "Estimated fee" }
                dd #fee {
                    (btc(fee))
                    @if let Some(vsize) = draft["vsize"].as_f64() {
                        span.muted { (format!(" · {:.1} sat/vB", fee.to_sat() as f64 / vsize)) }
                    }
                }
                dt { "Total" } dd { strong { (btc(paid + fee)) } }
                @if params["comment"] != "" { dt { "Note" } dd { bdi { (params["comment"].text()) } } }
            }
            @if fee * 10 > paid { (banner(Tone::Warn, html! { "The fee is more than a tenth of the amount." })) }
            @if draft["policy"].is_object() { (decision(page, &draft["policy"])) }
            (page.post("/send/confirm", "actions", html! {
                (hidden("draft", id))
                button.primary { "Sign and send" }
                a.button href=(page.url_with("/send", &[("outcome", id)])) { "Edit" }
            }))
        })) }
    })
}

pub async fn confirm(page: Page) -> Response {
    let started = async {
        let draft = page.form.number("draft").ok().and_then(|id| page.session.outcome(id)).unwrap_or_default();
        check_draft(&page, &draft.result)?;
        let started = page.rpc.call("sendtoaddress", draft.result["params"].clone()).await?;
        Ok(page.redirect("/send/status", &[("id", started["session"].text())]))
    };
    started.await.unwrap_or_else(|error| page.finish("/send", Err(error)))
}

pub async fn show_status(page: Page) -> Response {
    page.show("Payment", status(&page).await).await
}

async fn status(page: &Page) -> CallResult<Markup> {
    let (sessions, id) = (page.rpc.get("listsigningsessions").await?, page.query.get("id"));
    let payment = sessions.items().iter().find(|session| session["id"] == id && session["kind"] == "payment");
    let payment =
        payment.ok_or_else(|| CallError::invalid("This payment is no longer listed. Look for it in the history."))?;
    let is_signing = |session: &&Value| session["kind"] == "transaction" && session["txid"] == payment["txid"];
    let step = sessions.items().iter().find(is_signing).map(|session| session["state"].text());
    let (current, tone, state) = match (payment["state"].text(), step) {
        ("done", _) => (4, Tone::Good, "Sent"),
        ("failed", _) => (0, Tone::Bad, "Failed"),
        (_, None) => (0, Tone::Plain, "Preparing"),
        (_, Some("signing")) => (2, Tone::Plain, "Signing"),
        (_, Some("waiting for approval")) => (1, Tone::Warn, "Waiting for approval"),
        (_, Some(_)) => (1, Tone::Plain, "Asking the members"),
    };
    let steps = ["Select coins", "Members check it and approve", "Members sign", "Broadcast"];
    let txid = payment["txid"].text();
    let requests = page.rpc.get("listpendingapprovals").await.unwrap_or_default();
    let asks_operator = requests.items().iter().any(|request| request["txid"] == txid);
    Ok(html! {
        div #status .narrow { (card_with("Progress", html! { div role="status" { (badge(tone, state)) } }, html! {
            @if let Some(error) = payment["error"].as_str() {
                (banner(Tone::Bad, prose(page, error)))
                div.actions { a.button href=(page.url("/send")) { "New payment" } }
            } @else {
                ol.steps {
                    @for (index, name) in steps.into_iter().enumerate() {
                        li.done[index < current] aria-current=[(index == current).then_some("step")] {
                            strong { (name) }
                            @if index == current && !payment["waiting_for"].items().is_empty() {
                                p.muted {
                                    "Waiting for "
                                    @for member in payment["waiting_for"].items() { (chip(page, member.text())) " " }
                                }
                            }
                        }
                    }
                }
                @if current == steps.len() {
                    (copyable(txid))
                    div.actions {
                        a.button.primary href=(page.url_with("/wallet/transaction", &[("txid", txid)])) {
                            "View transaction"
                        }
                    }
                } @else {
                    @if asks_operator {
                        (banner(Tone::Warn, html! {
                            "This node's policy asks you too. " a href=(page.url("/approvals")) { "Answer the request" }
                        }))
                    }
                    p.muted {
                        "You can leave this page. The payment stays open and expires "
                        (relative_time(payment["expires"].int())) "."
                    }
                    (page.post("/sessions/abort", "actions", html! {
                        (hidden("id", id)) button.danger { "Cancel payment" }
                    }))
                }
            }
        })) }
    })
}

pub async fn abort(page: Page) -> Response {
    let result = page.rpc.call("abortsigningsession", json!([page.form.get("id")])).await;
    page.finish("/", result.map(|result| Outcome::done("The session has ended on this node.", &result)))
}
