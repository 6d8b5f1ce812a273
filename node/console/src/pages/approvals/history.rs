//! The recent requests of all members: who asked, who answered what, and how each ended.

use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{abbreviated, address, btc, capitalized, count, relative_time};
use crate::markup::{self, Tone, badge, card};
use crate::page::{Page, url};
use crate::view::member::{chip, prose};

/// How many requests of each kind are shown.
const RECENT: usize = 25;

/// The newest comes first. Empty if there is no wallet, or the user may not list them.
pub async fn load(page: &Page) -> Vec<Value> {
    let mut courses = Vec::new();
    for method in ["listpaymentrequests", "listchangerequests"] {
        let listed = page.rpc.for_wallet(None).call(method, json!([RECENT])).await.unwrap_or_default();
        courses.extend_from_slice(listed.items());
    }
    courses.sort_by_key(|course| course["asked"].int());
    courses.reverse();
    courses
}

pub fn table(page: &Page, courses: &[Value]) -> Markup {
    let rows = html! {
        @for course in courses {
            tr {
                td { (subject(course)) @if page.wallets.len() > 1 { p.muted { bdi { (course["wallet"].text()) } } } }
                td { (chip(page, course["coordinator"].text())) (user(course)) p.muted { (relative_time(course["asked"].int())) } }
                td { (state(page, course)) (answers(page, &course["answers"])) }
            }
        }
    };
    html! {
        @if !courses.is_empty() {
            div #history { (card("Recent requests", markup::table(&["Request", "Asked by", "State"], rows))) }
        }
    }
}

fn subject(course: &Value) -> Markup {
    html! {
        @match (course["kind"].as_str(), course["payments"].items()) {
            (Some("reshare"), _) => { "Change the quorum to " (course["threshold"].int()) " of " (course["members"].items().len()) },
            (Some(kind), _) => (capitalized(kind)),
            (None, []) => { "Payment back to this wallet" },
            (None, [payment]) => {
                (btc(payment["amount"].amount()))
                @if let Some(text) = payment["address"].as_str() { p { "to " (address(text)) } }
            },
            (None, payments) => { "Payment to " (count(payments.len() as i64, "recipient")) },
        }
    }
}

fn state(page: &Page, course: &Value) -> Markup {
    let stands = |status: &str| matches!(status, "pending" | "confirmed");
    let state = course["outcome"].as_str().filter(|outcome| !stands(outcome)).unwrap_or(course["state"].text());
    let current = course["versions"].items().iter().rfind(|version| stands(version["status"].text()));
    let tone = match state {
        "paid" | "signed" | "done" => Tone::Good,
        "waiting" | "partially_signed" => Tone::Warn,
        "expired" | "aborted" | "cancelled" | "replaced" | "abandoned" => Tone::Plain,
        _ => Tone::Bad,
    };
    // The answers of a rejected payment already say why.
    let reason = course["reason"].as_str().filter(|_| state != "rejected" || course["answers"].items().is_empty());
    html! {
        (badge(tone, &capitalized(&state.replace('_', " "))))
        @if let Some(txid) = current.map(|version| version["txid"].text()).filter(|txid| course["txid"] != *txid) {
            @let link = url("/wallet/transaction", course["wallet"].as_str(), &[("txid", txid)]);
            p.muted { "by " a href=(link) { (abbreviated(txid)) } }
        }
        @if let Some(reason) = reason { p.muted { (prose(page, &capitalized(reason))) } }
        @if !course["waiting_for"].items().is_empty() {
            p.muted { "for " @for member in course["waiting_for"].items() { (chip(page, member.text())) " " } }
        }
    }
}

/// The user who asked or answered, after the member's name. The user of the cookie file is nobody in particular.
pub fn user(row: &Value) -> Markup {
    html! { @if let Some(name) = row["user"].as_str().filter(|name| *name != "__cookie__") { " user " bdi { (name) } } }
}

pub fn answers(page: &Page, answers: &Value) -> Markup {
    html! {
        @for answer in answers.items() {
            p {
                (chip(page, answer["member"].text())) (user(answer))
                @if answer["approved"].is_true() { " approved" } @else { " " strong { "rejected" } }
                @if !answer["reason"].text().is_empty() { ": " bdi { (answer["reason"].text()) } }
            }
        }
    }
}
