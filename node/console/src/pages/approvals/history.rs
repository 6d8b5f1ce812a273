//! The recent requests of all members: who asked, who answered what, and how each ended.

use maud::{Markup, html};
use serde_json::json;

use crate::markup::format::{abbreviated, address, btc, capitalized, count, relative_time};
use crate::markup::{self, Tone, badge, card};
use crate::page::{Page, url};
use crate::results::payment::{Course, Effect, RECORDED_RECIPIENTS, sum};
use crate::view::member::{chip, person, prose};
use crate::view::payment::{answers, note};

/// How many requests of each kind are shown.
const RECENT: usize = 25;

/// The newest comes first. Empty if there is no wallet, or the user may not list them.
pub async fn load(page: &Page) -> Vec<Course> {
    let mut courses = Vec::new();
    for method in ["listpaymentrequests", "listchangerequests"] {
        let listed = page.rpc.for_wallet(None).call::<Vec<Course>>(method, json!([RECENT])).await.unwrap_or_default();
        courses.extend(listed);
    }
    courses.sort_by_key(|course| course.asked);
    courses.reverse();
    courses
}

pub fn table(page: &Page, courses: &[Course]) -> Markup {
    let rows = html! {
        @for course in courses {
            tr {
                td { (subject(course)) @if page.wallets.len() > 1 { p.muted { bdi { (course.wallet) } } } }
                td { (person(page, &course.coordinator, course.user.as_deref())) p.muted { (relative_time(course.asked)) } }
                td {
                    (state(page, course))
                    (answers(page, &course.answers))
                }
            }
        }
    };
    html! {
        @if !courses.is_empty() {
            div #history { (card("Recent requests", markup::table(&["Request", "Asked by", "State"], rows))) }
        }
    }
}

fn subject(course: &Course) -> Markup {
    html! {
        @match (course.kind.as_deref(), course.payments.as_slice()) {
            (Some("reshare"), _) => { "Change the quorum to " (course.threshold) " of " (course.members.len()) },
            (Some(kind), _) => (capitalized(kind)),
            (None, []) => { "Payment back to this wallet" },
            (None, [payment]) => {
                (btc(payment.amount))
                @if let Some(text) = payment.address.as_deref() { p { "to " (address(text)) } }
            },
            (None, payments) => {
                @let is_cut = payments.len() >= RECORDED_RECIPIENTS;
                @if is_cut { "At least " } (btc(sum(payments))) " to " (count(payments.len() as i64, "recipient")) @if is_cut { " or more" }
            },
        }
        @if let Some(comment) = &course.comment { div.muted { (note(comment)) } }
    }
}

fn state(page: &Page, course: &Course) -> Markup {
    let stands = |status: &str| matches!(status, "pending" | "confirmed");
    let state = course.outcome.as_deref().filter(|outcome| !stands(outcome)).unwrap_or(&course.state);
    let current = course.versions.iter().rfind(|version| stands(&version.status));
    let state = match current {
        Some(version) if matches!(state, "paid" | "replaced" | "conflicted") && version.status == "pending" => {
            if version.effect == Effect::Cancellation && !course.payments.is_empty() {
                "cancelling"
            } else if state == "paid" {
                "paid, unconfirmed"
            } else {
                "being replaced"
            }
        }
        _ => state,
    };
    // A cancellation has its payment's note, beside which "Paid" would mislead.
    let words = if course.payments.is_empty() { state.replace("paid", "done") } else { state.to_owned() };
    let tone = match state {
        "paid" | "signed" | "done" => Tone::Good,
        "waiting" | "partially_signed" | "cancelling" | "being replaced" | "paid, unconfirmed" => Tone::Warn,
        "expired" | "aborted" | "cancelled" | "replaced" | "abandoned" => Tone::Plain,
        _ => Tone::Bad,
    };
    // The answers of a rejected payment already say why.
    let reason = course.reason.as_deref().filter(|_| state != "rejected" || course.answers.is_empty());
    html! {
        (badge(tone, &capitalized(&words.replace('_', " "))))
        @if let Some(txid) = current.map(|version| &version.txid).filter(|txid| course.txid.as_ref() != Some(*txid)) {
            @let link = url("/wallet/transaction", Some(&course.wallet), &[("txid", txid)]);
            p.muted { "by " a href=(link) { (abbreviated(txid)) } }
        }
        @if let Some(reason) = reason { p.muted { (prose(page, &capitalized(reason))) } }
        @if !course.waiting_for.is_empty() {
            p.muted { "for " @for member in &course.waiting_for { (chip(page, member)) " " } }
        }
        @if let Some(obstacle) = course.obstacle.as_ref().filter(|it| !it.is_approval() || course.waiting_for.is_empty()) {
            p { (prose(page, &obstacle.message)) }
        }
    }
}
