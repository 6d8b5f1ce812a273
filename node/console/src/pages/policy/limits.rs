//! The settings that bind every request, whichever rule matches: their form, and how much of each limit is used.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::change::Current;
use super::fields::{self, Initial, decimal_field, duration_fields, limit_fields};
use crate::json::Fields as _;
use crate::markup::format::{btc, duration};
use crate::markup::{Tone, badge, card, progress};
use crate::node::{CallError, CallResult};
use crate::outcome::Outcome;
use crate::page::Page;
use crate::view::layout;
use crate::view::quorum::Quorum;

pub const PATH: &str = "/policy/limits";

/// The most total limits that a policy can have.
const MAX_LIMITS: usize = 8;

const SWITCHES: [(&str, &str); 3] = [
    ("cross_scheme", "Let the taproot key sign by ECDSA, and the ECDSA key in taproot scripts (rarely needed)"),
    ("distinct_approver", "The user who asks for a payment cannot also approve it"),
    ("messages", "Let the rules decide on signing messages too"),
];

/// Whether a switch is on. Only `cross_scheme` is on in a policy that omits it.
pub fn is_on(policy: &Value, switch: &str) -> bool {
    policy[switch].as_bool().unwrap_or(switch == "cross_scheme")
}

pub fn describe(limit: &Value) -> Markup {
    html! { (btc(limit["amount"].amount())) " in " (duration(limit["seconds"].int())) }
}

/// The `limits_used` of `getsigningpolicy`, each with a bar.
pub fn usage(limits: &[Value]) -> Markup {
    let bar = |limit: &Value| {
        let (most, used) = (limit["amount"].amount(), limit["used"].amount());
        let is_used_up = !limit["remaining"].amount().is_positive();
        html! {
            div {
                p {
                    strong { @match limit["rule"].as_str() { Some(rule) => { "Rule “" bdi { (rule) } "”" }, None => "Total" } }
                    ": " (describe(limit)) " " @if is_used_up { (badge(Tone::Warn, "Used up")) }
                }
                (progress("Part of the limit that is used", if is_used_up { 1.0 } else { used.to_btc() / most.to_btc() }))
                p.muted { (btc(used)) " used, " (btc(limit["remaining"].amount())) " left" }
            }
        }
    };
    html! {
        @if !limits.is_empty() {
            div #usage { (card("Use of the limits", html! {
                @for limit in limits { (bar(limit)) }
                p.muted { "Each counts all that this node has signed in its time, under any rule and with fees." }
            })) }
        }
    }
}

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Caps and limits", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    if Quorum::load(page).await?.is_none() {
        return Ok(layout::watch_only());
    }
    let current = Current::load(page).await?;
    let (policy, mut values) = (&current.policy, Initial::default());
    // A member without a policy starts from the node's defaults.
    for (name, default) in [("max_fee", json!(0.1)), ("max_feerate", json!(1_000))] {
        values.set(name, policy.get(name).unwrap_or(&default));
    }
    for (number, limit) in policy["limits"].items().iter().enumerate() {
        values.set_limit(&format!("limit{number}"), limit);
    }
    SWITCHES.iter().filter(|(name, _)| is_on(policy, name)).for_each(|(name, _)| values.set(name, &json!("on")));
    values.set_duration("delay", policy["loosening_delay"].int());
    let values = values.or_typed(page);
    let form = html! {
        (current.version_field())
        div.pair {
            (decimal_field(&values, "max_fee", "Highest fee in BTC", "No cap"))
            (decimal_field(&values, "max_feerate", "Highest fee rate in sat/vB", "No cap"))
        }
        @for number in 0..MAX_LIMITS.min(policy["limits"].items().len() + 2) {
            fieldset { legend { "Total limit " (number + 1) } (limit_fields(&values, &format!("limit{number}"))) }
        }
        p.muted { "This node refuses a payment beyond a cap or a total limit. No approval overrides that." }
        @for (name, text) in SWITCHES {
            label.choice { input type="checkbox" name=(name) checked[values.find(name).is_some()]; (text) }
        }
        fieldset { legend { "Loosening delay" } (duration_fields(&values, "delay", "Wait for", "0")) }
        p.muted { "Any later loosening waits this long, also a shorter delay. Tightening is immediate." }
        div.actions { button.primary { "Save limits" } a.button href=(page.url("/policy")) { "Cancel" } }
    };
    Ok(html! { div.narrow { (card("For every request", page.post(PATH, "stack", form))) } })
}

async fn apply(page: &Page) -> CallResult<Outcome> {
    let form = &page.form;
    let mut current = Current::at(page, form.number("version")?.into()).await?;
    let limits = (0..MAX_LIMITS).filter_map(|number| fields::limit(form, &format!("limit{number}")).transpose());
    current.policy["limits"] = limits.collect::<CallResult>()?;
    current.policy["max_fee"] = json!(fields::amount(form, "max_fee")?);
    current.policy["max_feerate"] = json!(form.decimal("max_feerate")?);
    for (name, _) in SWITCHES {
        current.policy[name] = json!(form.find(name).is_some());
    }
    if form.find("delay_length").is_some() {
        let unreadable = || CallError::invalid("Enter the loosening delay as a whole number, or 0 for none.");
        current.policy["loosening_delay"] = json!(fields::seconds(form, "delay").ok_or_else(unreadable)?);
    }
    current.propose(page).await
}

pub async fn save(page: Page) -> Response {
    let outcome = apply(&page).await;
    page.finish(if outcome.is_ok() { "/policy" } else { PATH }, outcome)
}
