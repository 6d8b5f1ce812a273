//! Saves a changed policy. A change that loosens the policy is set only after the operator has seen how.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{duration, time};
use crate::markup::{Tone, banner, card, hidden};
use crate::node::{CallError, CallResult};
use crate::outcome::Outcome;
use crate::page::Page;
use crate::view::member::prose;

/// The policy in force, in a form that can be changed and sent back.
pub struct Current {
    pub policy: Value,
    pub version: i64,
}

impl Current {
    /// From the result of `getsigningpolicy`. Outside regtest, a member's first policy refuses cross-scheme signatures.
    pub fn of(page: &Page, result: &Value) -> Self {
        let policy = match &result["policy"] {
            Value::Null => json!({"cross_scheme": page.is_regtest(), "rules": []}),
            policy => without_exponents(policy),
        };
        Self { policy, version: result["version"].int() }
    }

    pub async fn load(page: &Page) -> CallResult<Self> {
        Ok(Self::of(page, &page.rpc.get("getsigningpolicy").await?))
    }

    /// Fails unless the policy in force still has this version.
    pub async fn at(page: &Page, version: i64) -> CallResult<Self> {
        Some(Self::load(page).await?).filter(|current| current.version == version).ok_or_else(|| {
            CallError::invalid("The policy changed while you edited it. Check the rules in force, then save again.")
        })
    }

    /// The field that tells which policy a form was filled in for.
    pub fn version_field(&self) -> Markup {
        hidden("version", &self.version.to_string())
    }

    pub async fn propose(&self, page: &Page) -> CallResult<Outcome> {
        propose(page, &self.policy.to_string(), self.version).await
    }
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

/// Sets a policy that loosens nothing. For any other, the outcome is the question whether to set it.
pub async fn propose(page: &Page, policy: &str, version: i64) -> CallResult<Outcome> {
    let compared = match page.rpc.call("comparesigningpolicy", json!([policy])).await {
        Ok(compared) if compared["loosens"].items().is_empty() => return set(page, policy, version).await,
        Ok(compared) => compared,
        Err(error) if error.code == CallError::FORBIDDEN => {
            json!({"loosens": [format!("What it loosens is not known: {error}")]})
        }
        Err(error) => return Err(error),
    };
    Ok(page.preview(json!({
        "wallet": page.rpc.wallet, "proposed": policy, "version": version, "loosens": compared["loosens"],
        "delay": compared["delay"],
    })))
}

pub fn question(page: &Page, proposal: &Value) -> Markup {
    let answer = html! {
        (hidden("proposal", page.query.get("outcome")))
        button.danger { "Loosen the policy" }
        a.button href=(page.url("/policy")) { "Keep the current policy" }
    };
    html! {
        div #loosens { (card("This change loosens the policy", html! {
            @for text in proposal["loosens"].items() { (banner(Tone::Warn, prose(page, text.text()))) }
            p.muted {
                "Nothing has changed yet."
                @if let Some(seconds) = proposal["delay"].as_i64() { " The loosening will wait for " (duration(seconds)) "." }
            }
            (page.post("/policy/confirm", "actions", answer))
        })) }
    }
}

/// The `scheduled` of `getsigningpolicy`.
pub fn scheduled(page: &Page, change: &Value) -> Markup {
    html! {
        div #scheduled { (card("A looser policy is scheduled", html! {
            @for text in change["loosens"].items() { (banner(Tone::Warn, prose(page, text.text()))) }
            p { "It takes effect at " (time(change["effective"].int())) ". Saving any other change cancels it." }
            (page.post("/policy/cancel", "actions", html! { button.danger { "Cancel the change" } }))
        })) }
    }
}

pub async fn cancel(page: Page) -> Response {
    let cancelled = page.rpc.call("cancelpolicychange", json!([])).await;
    page.finish("/policy", cancelled.map(|result| Outcome::done("The change is cancelled.", &result)))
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
    Current::at(page, version).await?;
    let result = page.rpc.call("setsigningpolicy", json!([policy])).await?;
    Ok(if result["scheduled"].is_object() {
        Outcome::done("The change is scheduled. Until then, the rules in force are those below.", &Value::Null)
    } else {
        Outcome::done("The policy is in force.", &result)
    })
}
