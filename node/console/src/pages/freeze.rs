//! The emergency stop.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::json;

use crate::markup::card;
use crate::outcome::Outcome;
use crate::page::Page;
use crate::quorum::Quorum;

const DEFAULT_REASON: &str = "emergency stop in the console";

/// The button that freezes the wallet, or the one that lifts the freeze.
pub fn control(page: &Page, quorum: &Quorum) -> Markup {
    let freeze = html! {
        label { "Reason, shown to all members" input name="reason" maxlength="500" placeholder="Optional"; }
        button.danger data-confirm="Stop all signing? Each member's administrator must lift the freeze." { "Freeze wallet" }
    };
    let unfreeze = html! {
        button data-confirm="Let this node sign again? Waiting payments will continue." { "Unfreeze this node" }
        span.muted { "Each member's administrator lifts the freeze for that member." }
    };
    // A frozen member can freeze again those that have lifted the freeze.
    let can_freeze = !quorum.is_frozen() || quorum.health.ready > 0;
    let can_unfreeze = quorum.is_frozen() && page.rpc.is_offered_form("/unfreeze");
    html! {
        @if can_unfreeze || (can_freeze && page.rpc.is_offered_form("/freeze")) {
            div #freeze { (card("Emergency stop", html! {
                @if can_freeze { (page.post("/freeze", "filters", freeze)) }
                @if can_unfreeze { (page.post("/unfreeze", "actions", unfreeze)) }
            })) }
        }
    }
}

pub async fn freeze(page: Page) -> Response {
    let reason = Some(page.form.get("reason")).filter(|reason| !reason.is_empty()).unwrap_or(DEFAULT_REASON);
    let result = page.rpc.act("freezewallet", json!([reason])).await;
    page.finish("/", result.map(|warnings| Outcome::done("The wallet is frozen.", &warnings)))
}

pub async fn unfreeze(page: Page) -> Response {
    let result = page.rpc.act("unfreezewallet", json!([])).await;
    page.finish("/", result.map(|warnings| Outcome::done("The freeze is lifted on this node.", &warnings)))
}
