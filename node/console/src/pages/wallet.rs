//! The balance, its chart, and the transaction history.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::node::CallResult;
use crate::page::Page;
use crate::view::format::{abbreviated, address, btc, btc_change, count, grouped, time};
use crate::view::icon::Icon;
use crate::view::{Tone, badge, card, card_with, chart, copyable, empty, pager, table};

const PAGE_SIZE: usize = 20;
/// How many of the newest entries the chart covers.
const CHART_ENTRIES: usize = 1000;

pub async fn show(page: Page) -> Response {
    page.show("Balance", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    let balances = page.rpc.get("getbalances").await?;
    let [trusted, pending, immature] =
        ["trusted", "untrusted_pending", "immature"].map(|key| balances["mine"][key].amount());
    let recent = page.rpc.call("listtransactions", json!(["*", CHART_ENTRIES])).await?;
    let listed = page.rpc.call("listtransactions", json!(["*", PAGE_SIZE + 1, page.page_number() * PAGE_SIZE])).await?;
    let history = if listed.items().is_empty() {
        empty(Icon::Wallet, "No transactions yet", html! { p { "Payments to and from this wallet will appear here." } })
    } else {
        let rows = html! { @for entry in listed.items().iter().rev().take(PAGE_SIZE) { (row(page, entry)) } };
        table(&["Transaction", "Label or address", "Date", "Status", ">Amount"], rows)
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
                    a.button href=(page.url("/receive")) { (Icon::Receive) "Receive" }
                    a.button.primary href=(page.url("/send")) { (Icon::Send) "Send" }
                }
            }
            @if let Some(chart) = chart::balance(recent.items(), trusted + pending + immature) { (chart) }
        }
        (card("History", html! { (history) (pager(page, listed.items().len() > PAGE_SIZE)) }))
    })
}

fn kind(entry: &Value) -> (Icon, &'static str) {
    match entry["category"].text() {
        "send" => (Icon::Send, "Sent"),
        "receive" => (Icon::Receive, "Received"),
        _ => (Icon::Block, "Mined"),
    }
}

fn status(entry: &Value) -> Markup {
    match entry["confirmations"].int() {
        _ if entry["abandoned"].is_true() => badge(Tone::Plain, "Abandoned"),
        _ if chart::is_void(entry) => badge(Tone::Plain, "Replaced"),
        0 => badge(Tone::Warn, "Unconfirmed"),
        _ if entry["category"] == "immature" => badge(Tone::Plain, "Maturing"),
        confirmations @ ..6 => badge(Tone::Good, &count(confirmations, "confirmation")),
        _ => badge(Tone::Good, "Confirmed"),
    }
}

fn row(page: &Page, entry: &Value) -> Markup {
    let (icon, kind) = kind(entry);
    let note = [&entry["comment"], &entry["label"]].into_iter().map(|note| note.text()).find(|note| !note.is_empty());
    html! {
        tr {
            td {
                a.with-icon href=(page.url_with("/wallet/transaction", &[("txid", entry["txid"].text())])) {
                    (icon) (kind)
                }
            }
            td { @match note { Some(note) => bdi { (note) }, None => (abbreviated(entry["address"].text())) } }
            td.muted { (time(entry["time"].int())) }
            td { (status(entry)) }
            td.right { (btc_change(entry["amount"].amount())) }
        }
    }
}

pub async fn show_transaction(page: Page) -> Response {
    page.show("Transaction", transaction(&page).await).await
}

async fn transaction(page: &Page) -> CallResult<Markup> {
    let tx = page.rpc.call("gettransaction", json!([page.query.get("txid")])).await?;
    let txid = tx["txid"].text();
    Ok(html! {
        (card_with("Summary", status(&tx), html! {
            p.value.large { (btc_change(tx["amount"].amount())) }
            dl {
                dt { "ID" } dd { (copyable(txid)) }
                dt { "Date" } dd { (time(tx["time"].int())) }
                @if !tx["fee"].is_null() { dt { "Fee" } dd { (btc(-tx["fee"].amount())) } }
                @if let Some(height) = tx["blockheight"].as_i64() { dt { "Block" } dd { (grouped(height)) } }
                @if let Some(comment) = tx["comment"].as_str() { dt { "Note" } dd { bdi { (comment) } } }
            }
            @if page.is_regtest() {
                p { a href=(page.url_with("/blocks/transaction", &[("txid", txid)])) { "Show its inputs and outputs" } }
            }
        }))
        (card("Payments", table(&["Type", "Address", "Label", ">Amount"], html! {
            @for detail in tx["details"].items() {
                tr {
                    td { (kind(detail).1) }
                    td { (address(detail["address"].text())) }
                    td { bdi { (detail["label"].text()) } }
                    td.right { (btc_change(detail["amount"].amount())) }
                }
            }
        })))
    })
}
