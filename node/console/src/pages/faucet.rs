//! Regtest: mining, and a faucet that pays from the current wallet.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::node::{CallError, CallResult};
use crate::page::{Outcome, Page};
use crate::view::format::{btc, count, grouped};
use crate::view::{Tone, card, card_with};

/// A block reward can be spent after this many further blocks.
const MATURITY: u32 = 100;
const MAX_BLOCKS: u32 = 1000;
/// An unspendable output, so that mining leaves the wallet's history alone.
const NOBODY: &str = "raw(6a)";

pub async fn show(page: Page) -> Response {
    page.show("Mine and faucet", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    let (chain, mempool) = (page.rpc.get("getblockchaininfo").await?, page.rpc.get("getmempoolinfo").await?);
    let balance = page.rpc.get("getbalances").await.ok().map(|balances| balances["mine"]["trusted"].amount());
    Ok(html! {
        div.columns {
            div.stack {
                (card_with("Mine", html! { span.muted { "Height " (grouped(chain["blocks"].int())) } }, html! {
                    p.muted { (count(mempool["size"].int(), "transaction")) " in the mempool." }
                    (page.post("/faucet/mine", "inline", html! {
                        input name="blocks" type="number" min="1" max=(MAX_BLOCKS) value="1"
                            aria-label="Number of blocks" required;
                        button.primary { "Mine blocks" }
                    }))
                }))
                @if balance.is_some() {
                    (card("Fund this wallet", page.post("/faucet/fund", "stack", html! {
                        p.muted {
                            "Mines one block to this wallet, and " (MATURITY) " more so that its reward can be spent."
                        }
                        button { "Mine a reward" }
                    })))
                }
            }
            @if let Some(balance) = balance {
                (card_with("Faucet", html! {
                    span.muted { (btc(balance)) " available" }
                }, page.post("/faucet", "stack", html! {
                    p.muted {
                        "Pays from this wallet, subject to the members' policies, and confirms the payment with a \
                         block."
                    }
                    label {
                        "Address" input.mono name="address" value=(page.typed("address")) required spellcheck="false";
                    }
                    label {
                        "Amount in BTC"
                        input name="amount" inputmode="decimal" value=(page.typed_or("amount", "1")) required;
                    }
                    button { "Pay and confirm" }
                })))
            } @else {
                (card("Faucet", html! {
                    p.muted { "The faucet pays from a wallet. " a href="/setup" { "Create one" } " first." }
                }))
            }
        }
    })
}

async fn mine_to_nobody(page: &Page, blocks: u32) -> CallResult {
    page.rpc.call("generatetodescriptor", json!([blocks, NOBODY])).await
}

pub async fn mine(page: Page) -> Response {
    let mined = async {
        let blocks = page.form.number("blocks").ok().filter(|blocks| (1..=MAX_BLOCKS).contains(blocks));
        let blocks = blocks.ok_or_else(|| CallError::invalid(format!("Enter from 1 to {MAX_BLOCKS} blocks.")))?;
        mine_to_nobody(&page, blocks).await?;
        Ok(Outcome::done(format!("Mined {}.", count(blocks.into(), "block")), &Value::Null))
    };
    page.finish("/faucet", mined.await)
}

pub async fn fund(page: Page) -> Response {
    let funded = async {
        let address = page.rpc.call("getnewaddress", json!(["Block reward"])).await?;
        page.rpc.call("generatetoaddress", json!([1, address])).await?;
        mine_to_nobody(&page, MATURITY).await?;
        Ok(Outcome::done("The block reward is in the wallet and can be spent.", &Value::Null))
    };
    page.finish("/faucet", funded.await)
}

pub async fn pay(page: Page) -> Response {
    let paid = async {
        let amount = page.form.btc("amount")?;
        // Regtest rarely has fee estimates.
        let params = json!({"address": page.form.get("address"), "amount": amount, "comment": "Faucet", "fee_rate": 2});
        let txid = page.rpc.call("sendtoaddress", params).await?;
        let mut outcome = Outcome::done(format!("Paid {amount} BTC in transaction {}.", txid.text()), &Value::Null);
        if let Err(error) = mine_to_nobody(&page, 1).await {
            outcome.notices.push((Tone::Warn, format!("It is not confirmed: {error}")));
        }
        Ok(outcome)
    };
    page.finish("/faucet", paid.await)
}
