//! The requests of all wallets that wait for this member's operator, and what became of the recent requests of all members.

mod history;

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{address, btc, relative_time};
use crate::markup::icon::Icon;
use crate::markup::{Tone, badge, banner, empty, hidden};
use crate::outcome::Outcome;
use crate::page::{Page, url};
use crate::view::label::label;
use crate::view::member::{Name, chip, prose};
use crate::view::{layout, replacement};

pub async fn show(page: Page) -> Response {
    let history = history::load(&page).await;
    let content = page.rpc.pending_approvals(&page.wallets, true).await.map(|requests| {
        html! {
            @if requests.is_empty() {
                div.card { (empty(Icon::Approvals, "Nothing is waiting for you", html! {
                    p { "Payments that your policy asks about, and changes of members, appear here as they arrive." }
                })) }
            }
            @for request in &requests { (card(&page, request, &history)) }
            (history::table(&page, &history))
        }
    });
    layout::page(&page, "Approvals", content).await
}

fn card(page: &Page, request: &Value, history: &[Value]) -> Markup {
    let (id, wallet) = (request["id"].text(), request["wallet"].as_str());
    let (is_payment, is_message) = (request["txid"].is_string(), request["address"].is_string());
    let asker = history.iter().find(|course| course["id"] == id && course["coordinator"] == request["coordinator"]);
    let title = match wallet {
        None => "Invitation to a wallet",
        Some(_) if is_payment => replacement::title(&request["replaces"]),
        Some(_) if is_message => "Message to sign",
        Some(_) => "Change of shares",
    };
    html! {
        // The ID keeps a live update from turning this card into another request's.
        section id={ "request-" (id) } .card.request {
            header {
                h2 { (title) @if let Some(wallet) = wallet { span.muted { " · " bdi { (wallet) } } } }
                span.muted { "Asked " (relative_time(request["asked"].int())) }
            }
            (replacement::notice(wallet, &request["replaces"]))
            @if !request["earlier_answers"].items().is_empty() {
                (banner(Tone::Warn, html! {
                    strong { "This payment was rejected before." } (history::answers(page, &request["earlier_answers"]))
                }))
            }
            @for payment in request["payments"].items() {
                div {
                    p.value { (btc(payment["amount"].amount())) }
                    @match payment["address"].as_str() {
                        Some(text) => p { "to " (address(text)) },
                        None => p { "to the script " code { (payment["scriptPubKey"].text()) } },
                    }
                    (label(page, &payment["label"]))
                }
            }
            @if is_payment && request["payments"].items().is_empty() { p { "Every output returns to this wallet." } }
            @if is_message {
                pre { (request["message"].text()) }
            } @else if let Some(description) = request["message"].as_str() {
                p { (prose(page, description)) }
            }
            @for input in request["sighash"].items() {
                (banner(Tone::Bad, html! {
                    "Input " (input["input"].int()) " uses the sighash type " (input["type"].text())
                    ". Whoever has that signature can change the transaction afterwards."
                }))
            }
            @for course in history.iter().filter(|course| course["id"] == id).take(1) { (history::answers(page, &course["answers"])) }
            dl {
                dt { "Requested by" } dd { (Name::of(page, request["coordinator"].text()).full_chip()) (asker.map(history::user).unwrap_or_default()) }
                @if is_message { dt { "Signing address" } dd { (address(request["address"].text())) } }
                @if is_payment {
                    dt { "Fee" }
                    dd {
                        @if request["fee"].is_null() { (badge(Tone::Bad, "Unknown")) } @else {
                            (btc(request["fee"].amount()))
                        }
                    }
                    dt { "Change" } dd { (btc(request["change"].amount())) }
                }
                dt { "Rule or reason" } dd { (prose(page, request["rule"].text())) }
                @if !request["agreed"].items().is_empty() {
                    dt { "Said to have agreed" }
                    dd { @for member in request["agreed"].items() { (chip(page, member.text())) " " } }
                }
                dt { "You answer for" } dd { (chip(page, request["member"].text())) }
                dt { "Expires" } dd { (relative_time(request["expires"].int())) }
            }
            @if !is_payment && !is_message && !page.rpc.is_administrator() { footer { "An administrator answers this." } } @else { footer {
                // The notice above says that such a replacement can never confirm.
                @if !request["replaces"]["confirmed"].is_true() {
                    (page.post_to(&url("/approvals/approve", wallet, &[]), "", html! {
                        (hidden("id", id)) button.primary { "Approve" }
                    }))
                }
                (page.post_to(&url("/approvals/reject", wallet, &[]), "inline", html! {
                    (hidden("id", id))
                    input name="reason" placeholder="Reason (optional)" aria-label="Reason for rejecting";
                    button.danger { "Reject" }
                }))
            } }
        }
    }
}

pub async fn approve(page: Page) -> Response {
    let result = page.rpc.call("approvesigning", json!([page.form.get("id")])).await;
    page.finish("/approvals", result.map(|result| Outcome::done("Approved.", &result)))
}

pub async fn reject(page: Page) -> Response {
    let result = page.rpc.call("rejectsigning", json!([page.form.get("id"), page.form.get("reason")])).await;
    let message = "Rejected. The others can still sign without this node, unless a rule requires its approval.";
    page.finish("/approvals", result.map(|result| Outcome::done(message, &result)))
}
