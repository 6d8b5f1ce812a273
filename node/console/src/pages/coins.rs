//! Coin control: the wallet's coins, freezing them, and choosing some for a payment.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::send::form::chosen_coins;
use crate::json::Fields as _;
use crate::node::{CallError, CallResult};
use crate::page::{Outcome, Page};
use crate::view::format::{abbreviated, btc, count};
use crate::view::icon::Icon;
use crate::view::{Tone, badge, card, card_with, empty, table};

const PAGE_SIZE: usize = 100;

pub async fn show(page: Page) -> Response {
    page.show("Coins", content(&page).await).await
}

/// A locked coin in the form of `listunspent`, which leaves those out.
async fn frozen_coin(page: &Page, lock: &Value) -> CallResult {
    let tx = page.rpc.call("gettransaction", json!([lock["txid"], true, true])).await?;
    let output = &tx["decoded"]["vout"][lock["vout"].int() as usize];
    let detail = tx["details"].items().iter().find(|detail| detail["vout"] == lock["vout"]);
    Ok(json!({
        "txid": lock["txid"], "vout": lock["vout"], "amount": output["value"], "confirmations": tx["confirmations"],
        "address": output["scriptPubKey"]["address"], "label": detail.map(|detail| &detail["label"]),
    }))
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    let (unspent, locks) = (page.rpc.call("listunspent", json!([0])).await?, page.rpc.get("listlockunspent").await?);
    let mut free: Vec<&Value> = unspent.items().iter().collect();
    free.sort_by_key(|coin| (-coin["amount"].amount(), coin["txid"].text(), coin["vout"].int()));
    let (number, mut frozen) = (page.page_number(), Vec::new());
    for lock in locks.items().iter().skip(number * PAGE_SIZE).take(PAGE_SIZE) {
        frozen.push(frozen_coin(page, lock).await?);
    }
    let total = html! {
        span.muted { (count(free.len() as i64, "coin")) " · " (btc(free.iter().map(|coin| coin["amount"].amount()).sum())) }
    };
    let link = |number: usize| page.url_with("/coins", &[("page", &number.to_string())]);
    Ok(html! {
        p.lead { "The wallet never chooses a frozen coin for a payment. A coin stays frozen across restarts." }
        (card_with("Spendable", total, html! {
            @if free.is_empty() { (empty(Icon::Coins, "No spendable coins", html! {})) } @else {
                (list(page, "free", free.iter().copied().skip(number * PAGE_SIZE).take(PAGE_SIZE), html! {
                    button.primary name="action" value="spend" { "Pay with these coins" }
                    button name="action" value="freeze" { "Freeze" }
                }))
            }
        }))
        @if !frozen.is_empty() {
            (card("Frozen", list(page, "frozen", frozen.iter(), html! { button name="action" value="unfreeze" { "Unfreeze" } })))
        }
        nav.actions.pager aria-label="Pages" {
            @if number > 0 { a.button href=(link(number - 1)) { "Previous" } }
            @if free.len().max(locks.items().len()) > (number + 1) * PAGE_SIZE { a.button href=(link(number + 1)) { "Next" } }
        }
    })
}

/// The checkboxes stand outside their form, and each row has an ID, so a live update keeps every tick on its coin.
fn list<'a>(page: &Page, form: &str, coins: impl Iterator<Item = &'a Value>, buttons: Markup) -> Markup {
    html! {
        (table(&["Coin", "Label or address", "Status", ">Amount"], html! {
            @for coin in coins {
                @let outpoint = format!("{}:{}", coin["txid"].text(), coin["vout"]);
                tr id={ (form) "-" (outpoint) } {
                    td { label.choice { input type="checkbox" form=(form) name="coin" value=(outpoint); (abbreviated(&outpoint)) } }
                    td { a href=(page.url_with("/wallet/transaction", &[("txid", coin["txid"].text())])) {
                        @match coin["label"].text() { "" => (abbreviated(coin["address"].text())), label => bdi { (label) } }
                    } }
                    td {
                        @if coin["confirmations"].int() > 0 { (badge(Tone::Good, "Confirmed")) } @else {
                            (badge(Tone::Warn, "Unconfirmed"))
                        }
                    }
                    td.right { (btc(coin["amount"].amount())) }
                }
            }
        }))
        @if page.rpc.is_offered_form("/coins") {
            form id=(form) .actions method="post" action=(page.url("/coins")) {
                input type="hidden" name="csrf" value=(page.session.csrf);
                (buttons)
            }
        }
    }
}

pub async fn act(page: Page) -> Response {
    let action = page.form.get("action");
    let done = async {
        let coins = chosen_coins(&page)?;
        let (unlock, verb) = match action {
            _ if coins.is_empty() => return Err(CallError::invalid("Tick at least one coin.")),
            "freeze" => (false, "Froze"),
            "unfreeze" => (true, "Unfroze"),
            _ => return Ok(page.preview(Value::Null)),
        };
        let result = page.rpc.call("lockunspent", json!([unlock, coins, true])).await?;
        Ok(Outcome::done(format!("{verb} {}.", count(coins.len() as i64, "coin")), &result))
    };
    let outcome = done.await;
    page.finish(if action == "spend" && outcome.is_ok() { "/send" } else { "/coins" }, outcome)
}
