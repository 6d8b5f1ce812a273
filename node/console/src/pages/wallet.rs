//! The balance, its chart, and the history with its search and filters.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{abbreviated, btc, btc_change, capitalized, time};
use crate::markup::icon::Icon;
use crate::markup::{Tone, banner, card_with, empty, hidden, table};
use crate::node::{CallError, CallResult};
use crate::page::Page;
use crate::view::history::{self, CATEGORIES, STATUSES};
use crate::view::{chart, layout, pager};

const PAGE_SIZE: usize = 20;
/// How many of the newest transactions the chart covers.
const CHART_ROWS: usize = 250;
/// The query parameters that are options of `listhistory`.
const FILTERS: [&str; 5] = ["search", "category", "status", "from", "to"];

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Balance", content(&page).await).await
}

/// The rows of this page, and whether older ones exist.
async fn listed(page: &Page, is_filtered: bool) -> CallResult<(Vec<Value>, bool)> {
    let skip = page.page_number() * PAGE_SIZE;
    if !is_filtered && !page.rpc.may_call("listhistory") {
        let entries = page.rpc.call("listtransactions", json!(["*", PAGE_SIZE + 1, skip])).await?;
        let rows = entries.items().iter().rev().take(PAGE_SIZE).map(history::from_core_entry);
        return Ok((rows.collect(), entries.items().len() > PAGE_SIZE));
    }
    let mut options = json!({"count": PAGE_SIZE, "skip": skip});
    for name in FILTERS {
        options[name] = json!(page.query.get(name));
    }
    let found = page.rpc.call("listhistory", json!([options])).await?;
    Ok((found["transactions"].items().to_vec(), found["more"].is_true()))
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    let balances = page.rpc.get("getbalances").await?;
    let [trusted, pending, immature] =
        ["trusted", "untrusted_pending", "immature"].map(|key| balances["mine"][key].amount());
    let recent = page.rpc.call("listhistory", json!([{"count": CHART_ROWS}])).await.unwrap_or_default();
    let is_filtered = FILTERS.iter().any(|name| !page.query.get(name).is_empty());
    let history = match listed(page, is_filtered).await {
        Err(error) if error.code == CallError::INVALID_INPUT => banner(Tone::Bad, html! { (error.message) }),
        Err(error) => return Err(error),
        Ok((rows, _)) if rows.is_empty() && is_filtered => empty(Icon::Info, "No transaction matches", html! {}),
        Ok((rows, _)) if rows.is_empty() => empty(
            Icon::Wallet,
            "No transactions yet",
            html! { p { "Payments to and from this wallet will appear here." } },
        ),
        Ok((rows, has_older)) => html! {
            (table(&["Transaction", "Note, label or address", "Date", "Status", ">Amount"], html! {
                @for entry in &rows { (row(page, entry)) }
            }))
            (pager(page, has_older))
        },
    };
    Ok(html! {
        section.card {
            header {
                div {
                    p #balance .value.large { (btc(trusted)) }
                    p.muted {
                        "Available to spend"
                        @if pending.is_positive() { " · " (btc(pending)) " incoming" }
                        @if immature.is_positive() { " · " (btc(immature)) " mined and maturing" }
                    }
                }
                div.actions {
                    @if page.rpc.is_offered_page("/receive") { a.button href=(page.url("/receive")) { (Icon::Receive) "Receive" } }
                    @if page.rpc.is_offered_page("/send") { a.button.primary href=(page.url("/send")) { (Icon::Send) "Send" } }
                }
            }
            @if let Some(chart) = chart::balance(recent["transactions"].items(), trusted + pending + immature) { (chart) }
        }
        div #history {
            (card_with("History", html! { a.button.small href=(page.url("/export")) { "Export" } }, html! {
                @if page.rpc.may_call("listhistory") { (filters(page)) }
                (history)
            }))
        }
    })
}

fn filters(page: &Page) -> Markup {
    let query = &page.query;
    html! {
        form.filters action="/wallet" role="search" {
            (hidden("wallet", page.rpc.wallet.as_deref().unwrap_or_default()))
            label { "Search" input type="search" name="search" value=(query.get("search")) placeholder="Note, label, address, amount or ID"; }
            label { "Type" select name="category" {
                option value="" { "All" }
                @for (value, _, name) in CATEGORIES { option value=(value) selected[query.get("category") == value] { (name) } }
            } }
            label { "Status" select name="status" {
                option value="" { "All" }
                @for value in STATUSES { option value=(value) selected[query.get("status") == value] { (capitalized(value)) } }
            } }
            label { "From (UTC)" input type="date" name="from" value=(query.get("from")); }
            label { "To (UTC)" input type="date" name="to" value=(query.get("to")); }
            button { "Filter" }
        }
    }
}

fn row(page: &Page, entry: &Value) -> Markup {
    let (icon, kind) = history::category(entry);
    let (first, others) = (&entry["details"][0], entry["details"].items().len().saturating_sub(1));
    html! {
        tr.void[!history::counts_toward_balance(entry)] {
            td {
                a.with-icon href=(page.url_with("/wallet/transaction", &[("txid", entry["txid"].text())])) {
                    (icon) (kind)
                }
            }
            td {
                @if let Some(comment) = entry["comment"].as_str().or(first["note"].as_str()) { bdi { (comment) } } @else {
                    @match first["label"].text() { "" => (abbreviated(first["address"].text())), label => bdi { (label) } }
                    @if others > 0 { span.muted { " and " (others) " more" } }
                }
            }
            td.muted { (time(entry["time"].int())) }
            td { (history::status(entry)) }
            td.right { (btc_change(entry["amount"].amount())) }
        }
    }
}
