//! This member's signing policy: its rules in words, a template, a JSON editor and a dry run.
//!
//! A change that loosens the policy is set only after the operator has seen how.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::node::{CallError, CallResult};
use crate::page::{Outcome, Page};
use crate::view::format::{btc, duration};
use crate::view::icon::Icon;
use crate::view::member::{Name, chip, prose};
use crate::view::quorum::Quorum;
use crate::view::{Tone, badge, banner, card, card_with, empty, fee, hidden, layout, table};

const DAY_SECS: u32 = 86_400;

pub async fn show(page: Page) -> Response {
    page.show("Policy", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    let Some(quorum) = Quorum::load(page).await? else { return Ok(layout::watch_only()) };
    let current = page.rpc.get("getsigningpolicy").await?;
    let policy = &current["policy"];
    let editable = if policy.is_null() { json!({"rules": []}) } else { without_exponents(policy) };
    let version = html! { span.muted { "Version " (current["version"].int()) } };
    Ok(html! {
        p.lead { "The policy decides what this node signs. Every member has its own." }
        @if page.outcome.result["proposed"].is_string() { (question(page, &page.outcome.result)) }
        (card_with("Rules in force", version, summary(page, policy)))
        div.columns {
            (card("Set a simple policy", page.post("/policy/template", "stack", html! {
                p.muted {
                    "Sign small payments automatically and ask about the rest. Leave both fields empty to be asked \
                     about every payment. This replaces the rules, and keeps the fee caps and total limits."
                }
                div.pair {
                    label { "BTC per payment" input name="small" inputmode="decimal" value=(page.typed("small")); }
                    label { "BTC per day" input name="daily" inputmode="decimal" value=(page.typed("daily")); }
                }
                button { "Replace the policy" }
            })))
            (card("Dry run", html! {
                (page.post("/policy/test", "stack", html! {
                    label {
                        "Address or PSBT"
                        input.mono name="subject" value=(page.typed("subject")) required spellcheck="false";
                    }
                    div.pair {
                        label { "Amount in BTC" input name="amount" inputmode="decimal" value=(page.typed("amount")); }
                        label { "Requested by" select name="coordinator" {
                            option value="" { "This node" }
                            @for member in quorum.members().iter().filter(|member| !member["self"].is_true()) {
                                @let id = member["peerid"].text();
                                option value=(id) selected[page.typed("coordinator") == id] {
                                    (Name::of(page, id).short())
                                }
                            }
                        } }
                    }
                    button { "Test without signing" }
                }))
                @if page.outcome.result["decision"].is_string() { (decision(page, &page.outcome.result)) }
            }))
        }
        details.card open[!page.typed("policy").is_empty()] {
            summary { h2 { "Edit as JSON" } }
            (page.post("/policy", "stack", html! {
                (hidden("version", &current["version"].to_string()))
                textarea.mono name="policy" rows="20" spellcheck="false" aria-label="The policy as JSON" {
                    (page.typed_or("policy", &format!("{editable:#}")))
                }
                button.primary { "Save policy" }
            }))
        }
    })
}

/// Writes small amounts as decimal strings, which the node also accepts, instead of as `1e-6`.
fn without_exponents(value: &Value) -> Value {
    match value {
        Value::Number(number) if number.to_string().contains('e') => json!(number.as_f64().map(|btc| btc.to_string())),
        Value::Array(items) => items.iter().map(without_exponents).collect(),
        Value::Object(fields) => fields.iter().map(|(key, value)| (key.clone(), without_exponents(value))).collect(),
        other => other.clone(),
    }
}

fn limit(limit: &Value) -> Markup {
    html! { (btc(limit["amount"].amount())) " in " (duration(limit["seconds"].int())) }
}

fn summary(page: &Page, policy: &Value) -> Markup {
    if policy.is_null() {
        return empty(
            Icon::Policy,
            "No policy is set",
            html! { p { "This node signs nothing until you set one below." } },
        );
    }
    html! {
        (table(&["Rule", "Applies to", ">Action"], html! {
            @for rule in policy["rules"].items() {
                tr {
                    td { strong { bdi { (rule["name"].text()) } } }
                    td { (conditions(page, rule)) }
                    td.right { (action(rule["action"].text())) }
                }
            }
            tr.muted { td { "Otherwise" } td { "Requests that match no rule" } td.right { (action("refuse")) } }
        }))
        dl {
            dt { "Highest fee" }
            dd { @if policy["max_fee"].is_null() { "No cap" } @else { (btc(policy["max_fee"].amount())) } }
            dt { "Highest fee rate" }
            dd { @match policy["max_feerate"].as_f64() { Some(rate) => { (rate) " sat/vB" }, None => "No cap" } }
            @for cap in policy["limits"].items() { dt { "Total limit" } dd { (limit(cap)) } }
        }
    }
}

fn action(name: &str) -> Markup {
    match name {
        "sign" => badge(Tone::Good, "Sign"),
        "ask" => badge(Tone::Warn, "Ask me"),
        _ => badge(Tone::Bad, "Refuse"),
    }
}

fn conditions(page: &Page, rule: &Value) -> Markup {
    html! {
        @if rule["max_amount"].is_null() { "Payments of any amount" } @else {
            "Payments of up to " (btc(rule["max_amount"].amount()))
        }
        @if rule["limit"].is_object() { ", within " (limit(&rule["limit"])) }
        @if let Some(hours) = rule["hours"].as_str() { ", during " (hours) " UTC" }
        @if rule["coordinators"].is_array() {
            ", requested by " @for id in rule["coordinators"].items() { (chip(page, id.text())) " " }
        }
        @if rule["recipients"].is_array() {
            ", to:" @for recipient in rule["recipients"].items() { br; code { (recipient.text()) } }
        }
    }
}

/// The result of `testsigningpolicy` in words.
pub fn decision(page: &Page, result: &Value) -> Markup {
    let (tone, text) = match result["decision"].text() {
        "sign" => (Tone::Good, "This node would sign"),
        "ask" => (Tone::Warn, "This node would ask you first"),
        _ => (Tone::Bad, "This node would refuse"),
    };
    banner(
        tone,
        html! {
            strong { (text) }
            @if let Some(rule) = result["rule"].as_str() { ", by the rule “" bdi { (rule) } "”" }
            "."
            @if let Some(reason) = result["reason"].as_str() { p { (prose(page, reason)) } }
        },
    )
}

pub async fn dry_run(page: Page) -> Response {
    let tested = async {
        let subject = page.form.get("subject");
        // Every PSBT starts with these magic bytes, in base64.
        let psbt = if subject.starts_with("cHNidP8") {
            json!(subject)
        } else {
            let outputs = json!({subject: page.form.btc("amount")?});
            let funded = match page.rpc.call("walletcreatefundedpsbt", json!([[], outputs])).await {
                // This form has no field for a fee, and nothing is sent.
                Err(error) if fee::is_missing_estimate(&error) => {
                    page.rpc.call("walletcreatefundedpsbt", json!([[], outputs, 0, {"fee_rate": 1}])).await
                }
                funded => funded,
            };
            funded?["psbt"].take()
        };
        let coordinator = Some(page.form.get("coordinator")).filter(|id| !id.is_empty());
        Ok(page.preview(page.rpc.call("testsigningpolicy", json!([psbt, coordinator])).await?))
    };
    page.finish("/policy", tested.await)
}

/// Replaces the rules, and keeps the fee caps, the total limits and every other setting.
pub async fn apply_template(page: Page) -> Response {
    let applied = async {
        let rules = match (page.form.get("small"), page.form.get("daily")) {
            ("", "") => json!([{"name": "all", "action": "ask"}]),
            ("", _) | (_, "") => return Err(CallError::invalid("Enter both amounts, or leave both empty.")),
            _ => {
                let limit = json!({"amount": page.form.btc("daily")?, "seconds": DAY_SECS});
                let small =
                    json!({"name": "small", "action": "sign", "max_amount": page.form.btc("small")?, "limit": limit});
                json!([small, {"name": "rest", "action": "ask"}])
            }
        };
        let current = page.rpc.get("getsigningpolicy").await?;
        let mut policy = without_exponents(&current["policy"]);
        policy["rules"] = rules;
        propose(&page, &policy.to_string(), current["version"].int()).await
    };
    page.finish("/policy", applied.await)
}

pub async fn save(page: Page) -> Response {
    // The node gets the text as typed, with every digit and every key.
    let saved = async { propose(&page, page.form.verbatim("policy"), page.form.number("version")?.into()).await };
    page.finish("/policy", saved.await)
}

/// Sets a policy that loosens nothing. For any other, the outcome is the question whether to set it.
async fn propose(page: &Page, policy: &str, version: i64) -> CallResult<Outcome> {
    let loosens = match page.rpc.call("comparesigningpolicy", json!([policy])).await {
        Ok(compared) if compared["loosens"].items().is_empty() => return set(page, policy, version).await,
        Ok(compared) => compared["loosens"].clone(),
        Err(error) if error.code == CallError::FORBIDDEN => json!([format!("What it loosens is not known: {error}")]),
        Err(error) => return Err(error),
    };
    Ok(page.preview(json!({"wallet": page.rpc.wallet, "proposed": policy, "version": version, "loosens": loosens})))
}

fn question(page: &Page, proposal: &Value) -> Markup {
    let answer = html! {
        (hidden("proposal", page.query.get("outcome")))
        button.danger { "Loosen the policy" }
        a.button href=(page.url("/policy")) { "Keep the current policy" }
    };
    html! {
        div #loosens { (card("This change loosens the policy", html! {
            @for text in proposal["loosens"].items() { (banner(Tone::Warn, html! { (text.text()) })) }
            p.muted { "Nothing has changed yet." }
            (page.post("/policy/confirm", "actions", answer))
        })) }
    }
}

pub async fn confirm(page: Page) -> Response {
    let confirmed = async {
        let kept = page.session.outcome(page.form.number("proposal")?).unwrap_or_default();
        let policy = kept.result["proposed"].as_str().filter(|_| kept.result["wallet"] == json!(page.rpc.wallet));
        let policy = policy.ok_or_else(|| CallError::invalid("This change has expired. Enter it again."))?;
        set(&page, policy, kept.result["version"].int()).await
    };
    page.finish("/policy", confirmed.await)
}

/// Sets a policy, unless the one in force is no longer `version`.
async fn set(page: &Page, policy: &str, version: i64) -> CallResult<Outcome> {
    if page.rpc.get("getsigningpolicy").await?["version"] != version {
        return Err(CallError::invalid(
            "The policy changed while you edited it. Check the rules in force, then save again.",
        ));
    }
    Ok(Outcome::done("The policy is in force.", &page.rpc.call("setsigningpolicy", json!([policy])).await?))
}
