//! This member's audit log.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::json;

use crate::json::Fields as _;
use crate::markup::format::{abbreviated, capitalized, count, time};
use crate::markup::icon::Icon;
use crate::markup::{Tone, badge, card_with, empty, table};
use crate::node::{CallError, CallResult};
use crate::outcome::Outcome;
use crate::page::Page;
use crate::view::member::{chip, prose};
use crate::view::{layout, pager};

const PAGE_SIZE: usize = 30;

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Audit log", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    if page.rpc.get("getwalletinfo").await.is_ok_and(|wallet| wallet["quorum"].is_null()) {
        return Ok(layout::watch_only());
    }
    let entries = page.rpc.call("getauditlog", json!([PAGE_SIZE, page.page_number() * PAGE_SIZE])).await?;
    let rows = html! {
        @for entry in entries.items().iter().rev() {
            @let tone = match (entry["kind"].text(), entry["outcome"].text()) {
                ("blame", _) | (_, "refuse" | "refused" | "rejected") => Tone::Bad,
                (_, "ask" | "wait" | "delegate") => Tone::Warn,
                ("signed", _) | (_, "sign" | "approved") => Tone::Good,
                _ => Tone::Plain,
            };
            tr {
                td.muted { (entry["number"].int()) }
                td.muted { (time(entry["time"].int())) }
                td.nowrap { strong { (capitalized(entry["kind"].text())) } " " (badge(tone, entry["outcome"].text())) }
                td { @if let Some(member) = entry["peerid"].as_str() { (chip(page, member)) } }
                td { @if let Some(user) = entry["user"].as_str() { bdi { (user) } } }
                td {
                    p.detail { (prose(page, entry["detail"].text())) }
                    @if let Some(txid) = entry["txid"].as_str() { p.muted { "Transaction " (abbreviated(txid)) } }
                }
            }
        }
    };
    let verify = page.post("/audit", "", html! { button.small { "Verify the hash chain" } });
    Ok(html! {
        p.lead { "What this node was asked to sign, what it decided and what it signed." }
        (card_with("Entries", verify, html! {
            @if entries.items().is_empty() {
                (empty(Icon::Audit, "No entries yet", html! {
                    p { "Requests, approvals and changes of policy will appear here." }
                }))
            } @else {
                (table(&["No.", "Time", "Event", "Member", "User", "Detail"], rows))
            }
            (pager(page, entries[0]["number"].int() > 0))
        }))
    })
}

pub async fn verify(page: Page) -> Response {
    let verified = page.rpc.get("verifyauditlog").await.and_then(|result| {
        if !result["valid"].is_true() {
            return Err(CallError::invalid(format!("The audit log is damaged: {}", result["error"].text())));
        }
        let (records, head) = (count(result["entries"].int(), "record"), result["head"].text());
        Ok(Outcome::done(format!("The hash chain of {records} is intact. Its head is {head}."), &result))
    });
    page.finish("/audit", verified)
}
