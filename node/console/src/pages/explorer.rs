//! Regtest: pages for blocks and transactions.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{abbreviated, address, btc, bytes, count, grouped, time};
use crate::markup::{Tone, badge, card, card_with, copyable, hidden, table};
use crate::node::{CallError, CallResult};
use crate::page::Page;
use crate::view::{layout, pager};

const PAGE_SIZE: usize = 15;
/// How many blocks are searched for a transaction that no index or wallet knows.
const SEARCH_DEPTH: usize = 200;

fn block_link(page: &Page, hash: &Value, text: Markup) -> Markup {
    html! { a href=(page.url_with("/blocks/block", &[("hash", hash.text())])) { (text) } }
}

fn transaction_link(page: &Page, txid: &Value, block: &Value) -> Markup {
    html! {
        a href=(page.url_with("/blocks/transaction", &[("txid", txid.text()), ("block", block.text())])) {
            (abbreviated(txid.text()))
        }
    }
}

pub async fn show_blocks(page: Page) -> Response {
    layout::page(&page, "Blocks", blocks(&page).await).await
}

async fn blocks(page: &Page) -> CallResult<Markup> {
    let tip = page.rpc.get("getblockchaininfo").await?["blocks"].int();
    let mut headers = Vec::new();
    for height in (0..=tip).rev().skip(page.page_number() * PAGE_SIZE).take(PAGE_SIZE) {
        let hash = page.rpc.call("getblockhash", json!([height])).await?;
        headers.push(page.rpc.call("getblockheader", json!([hash])).await?);
    }
    let mempool = page.rpc.get("getrawmempool").await?;
    Ok(html! {
        form.inline action="/blocks/search" role="search" {
            @if let Some(wallet) = &page.rpc.wallet { (hidden("wallet", wallet)) }
            input name="q" placeholder="Height, block hash or transaction ID"
                aria-label="Height, block hash or transaction ID" required;
            button { "Search" }
        }
        @if !mempool.items().is_empty() {
            (card_with("Mempool", badge(Tone::Warn, &count(mempool.items().len() as i64, "transaction")), html! {
                div.actions {
                    @for txid in mempool.items().iter().take(PAGE_SIZE) { (transaction_link(page, txid, &Value::Null)) }
                }
            }))
        }
        (card("Newest blocks", html! {
            (table(&["Height", "Hash", "Time", ">Transactions"], html! {
                @for header in &headers {
                    tr {
                        td { (block_link(page, &header["hash"], html! { (grouped(header["height"].int())) })) }
                        td { (abbreviated(header["hash"].text())) }
                        td.muted { (time(header["time"].int())) }
                        td.right data-label="Transactions" { (header["nTx"].int()) }
                    }
                }
            }))
            (pager(page, headers.last().is_some_and(|header| header["height"] != 0)))
        }))
    })
}

pub async fn search(page: Page) -> Response {
    let text = page.query.get("q");
    let block = match text.parse::<u32>() {
        Ok(height) => page.rpc.call("getblockhash", json!([height])).await,
        Err(_) => match page.rpc.call("getblockheader", json!([text])).await {
            Ok(_) => Ok(json!(text)),
            Err(_) => return page.redirect("/blocks/transaction", &[("txid", text)]),
        },
    };
    match block {
        Ok(hash) => page.redirect("/blocks/block", &[("hash", hash.text())]),
        Err(error) => page.finish("/blocks", Err(error)),
    }
}

pub async fn show_block(page: Page) -> Response {
    let content = page.rpc.call("getblock", json!([page.query.get("hash"), 2])).await.map(|block| {
        let neighbours = [("previousblockhash", "Previous"), ("nextblockhash", "Next")];
        html! {
            (card(&format!("Height {}", grouped(block["height"].int())), html! { dl {
                dt { "Hash" } dd { (copyable(block["hash"].text())) }
                dt { "Time" } dd { (time(block["time"].int())) }
                dt { "Confirmations" } dd { (grouped(block["confirmations"].int())) }
                dt { "Size" } dd { (bytes(block["size"].int())) }
                @for (key, name) in neighbours.into_iter().filter(|(key, _)| block[key].is_string()) {
                    dt { (name) } dd { (block_link(&page, &block[key], abbreviated(block[key].text()))) }
                }
            } }))
            (card("Transactions", table(&["ID", "Fee", ">Value of outputs"], html! {
                @for tx in block["tx"].items() {
                    tr {
                        td { (transaction_link(&page, &tx["txid"], &block["hash"])) }
                        td.muted {
                            @if tx["vin"][0]["coinbase"].is_string() { "Block reward" } @else {
                                (btc(tx["fee"].amount()))
                            }
                        }
                        td.right { (btc(tx["vout"].items().iter().map(|output| output["value"].amount()).sum())) }
                    }
                }
            })))
        }
    });
    layout::page(&page, "Block", content).await
}

/// Looks in the given block, the mempool and the index, then in the wallet, then in the newest blocks.
async fn find_transaction(page: &Page, txid: &str) -> CallResult {
    let in_block = |hash: Value| page.rpc.call("getrawtransaction", json!([txid, 2, hash]));
    match in_block(json!(page.query.find("block").filter(|hash| !hash.is_empty()))).await {
        Err(error) if error.code == CallError::NOT_FOUND => {}
        found => return found,
    }
    if let Ok(mut tx) = page.rpc.call("gettransaction", json!([txid])).await {
        return in_block(tx["blockhash"].take()).await;
    }
    let tip = page.rpc.get("getblockchaininfo").await?["blocks"].int();
    for height in (0..=tip).rev().take(SEARCH_DEPTH) {
        if let Ok(tx) = in_block(page.rpc.call("getblockhash", json!([height])).await?).await {
            return Ok(tx);
        }
    }
    Err(CallError::invalid(format!(
        "This transaction is not in the mempool, the wallet or the newest {SEARCH_DEPTH} blocks. To search all blocks, \
         start the node with -txindex."
    )))
}

fn output(output: &Value) -> Markup {
    let script = &output["scriptPubKey"];
    html! {
        td {
            @match script["address"].as_str() {
                Some(text) => (address(text)), None => span.muted { (script["type"].text()) }
            }
        }
        td.right { @if !output.is_null() { (btc(output["value"].amount())) } }
    }
}

/// Adds the spent outputs, which `getrawtransaction` gives only for a confirmed transaction.
async fn with_prevouts(page: &Page, txid: &str) -> CallResult {
    let mut tx = find_transaction(page, txid).await?;
    let inputs = tx["vin"].as_array_mut().into_iter().flatten();
    for input in inputs.filter(|input| input["prevout"].is_null() && input["txid"].is_string()) {
        input["prevout"] = match page.rpc.call("getrawtransaction", json!([input["txid"], 1])).await {
            Ok(parent) => parent["vout"].items().iter().find(|output| output["n"] == input["vout"]).cloned().into(),
            Err(_) => page.rpc.call("gettxout", json!([input["txid"], input["vout"], false])).await.unwrap_or_default(),
        };
    }
    Ok(tx)
}

pub async fn show_transaction(page: Page) -> Response {
    let content = with_prevouts(&page, page.query.get("txid")).await.map(|tx| {
        let state = match tx["confirmations"].int() {
            0 => badge(Tone::Warn, "Unconfirmed"),
            confirmations => badge(Tone::Good, &count(confirmations, "confirmation")),
        };
        html! {
            (card_with("Summary", state, html! { dl {
                dt { "ID" } dd { (copyable(tx["txid"].text())) }
                dt { "Size" } dd { (grouped(tx["vsize"].int())) " vB" }
                @if !tx["fee"].is_null() { dt { "Fee" } dd { (btc(tx["fee"].amount())) } }
                @if let Some(hash) = tx["blockhash"].as_str() {
                    dt { "Block" } dd { (block_link(&page, &tx["blockhash"], abbreviated(hash))) }
                }
            } }))
            (card("Inputs", table(&["Spends", "Address", ">Amount"], html! {
                @for input in tx["vin"].items() {
                    tr {
                        td.nowrap {
                            @if input["coinbase"].is_string() { "Block reward" } @else {
                                (transaction_link(&page, &input["txid"], &Value::Null)) ":" (input["vout"].int())
                            }
                        }
                        (output(&input["prevout"]))
                    }
                }
            })))
            (card("Outputs", table(&["No.", "Address", ">Amount"], html! {
                @for entry in tx["vout"].items() { tr { td.muted { (entry["n"].int()) } (output(entry)) } }
            })))
        }
    });
    layout::page(&page, "Transaction", content).await
}
