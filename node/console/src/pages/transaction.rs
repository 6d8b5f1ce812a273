//! One transaction, its notes, and what can be done while it is unconfirmed: speeding it up and cancelling it.

use axum::response::Response;
use bitcoin::Transaction;
use bitcoin::consensus::encode::deserialize_hex;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::send::review::{self, Draft};
use crate::json::Fields as _;
use crate::markup::format::{abbreviated, address, btc, btc_change, grouped, time};
use crate::markup::{card, card_with, copyable, table};
use crate::node::{CallError, CallResult, ErrorKind};
use crate::outcome::Outcome;
use crate::page::Page;
use crate::view::notes::Notes;
use crate::view::{fee, history, layout};

pub const PATH: &str = "/wallet/transaction";

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Transaction", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    let txid = page.query.get("txid");
    let tx = page.rpc.call("gettransaction", json!([txid])).await?;
    let row = if page.rpc.may_call("listhistory") {
        page.rpc.call("listhistory", json!([{"txid": txid}])).await?["transactions"][0].clone()
    } else {
        history::from_core_entry(&tx)
    };
    let title = if row["category"].is_null() { "Summary" } else { history::category(&row).1 };
    let (fee, notes) = (row["fee"].amount().abs(), Notes::load(page, txid).await);
    Ok(html! {
        div #summary { (card_with(title, history::status(&row), html! {
            p.value.large { (btc_change(row["amount"].amount())) }
            dl {
                dt { "ID" } dd { (copyable(tx["txid"].text())) }
                dt { "Date" } dd { (time(row["time"].int())) }
                @if !row["fee"].is_null() {
                    dt { "Fee" }
                    dd {
                        (btc(fee))
                        @if let Some(vsize) = row["vsize"].as_f64() {
                            span.muted { (format!(" · {:.1} sat/vB, included above", fee.to_sat() as f64 / vsize)) }
                        }
                    }
                }
                @if let Some(height) = tx["blockheight"].as_i64() { dt { "Block" } dd { (grouped(height)) } }
                @for (key, name) in [("replaces_txid", "Replaces"), ("replaced_by_txid", "Replaced by")] {
                    @if let Some(other) = row[key].as_str() {
                        dt { (name) } dd { a href=(page.url_with(PATH, &[("txid", other)])) { (abbreviated(other)) } }
                    }
                }
            }
            @if page.is_regtest() {
                p { a href=(page.url_with("/blocks/transaction", &[("txid", txid)])) { "Show its inputs and outputs" } }
            }
        })) }
        @if row["status"] == "unconfirmed" { (remedies(page, &tx, &row)) }
        (notes.card(page, row["comment"].text(), row["details"].items()))
        @if !row["details"].items().is_empty() {
            (card("Payments", table(&["Address", "Label", "Note", ">Amount"], html! {
                @for detail in row["details"].items() {
                    tr {
                        td { (address(detail["address"].text())) }
                        td { bdi { (detail["label"].text()) } }
                        td { (notes.of_output(page, &detail["vout"])) }
                        td.right { (btc_change(detail["amount"].amount())) }
                    }
                }
            })))
        }
    })
}

fn remedies(page: &Page, tx: &Value, row: &Value) -> Markup {
    let txid = tx["txid"].text();
    let has_one_output = deserialize_hex::<Transaction>(tx["hex"].text()).is_ok_and(|tx| tx.output.len() == 1);
    // Only a transaction whose inputs are all the wallet's has a fee, and can be replaced.
    let is_own = !row["fee"].is_null();
    let fields = html! {
        p.muted {
            @if is_own {
                "A replacement with a higher fee needs the same approvals as a payment. This transaction can still \
                 confirm until its replacement has."
            } @else {
                "The wallet can spend this deposit back to itself, with a fee that pays for both transactions (child \
                 pays for parent). The fee comes out of the deposit."
            }
        }
        (fee::fields(page, "2"))
        @if has_one_output && row["category"] == "send" {
            label.choice {
                input type="checkbox" name="subtract" checked[!page.typed("subtract").is_empty()];
                "This payment has no change. Take the extra fee from the recipient instead of from another coin."
            }
        }
        div.actions {
            button.primary name="action" value=(if is_own { "bump" } else { "child" }) { "Speed up" }
            @if row["category"] == "send" { button.danger name="action" value="cancel" { "Cancel the payment" } }
        }
    };
    html! { div.narrow { (card("Not confirming?", page.post_to(&page.url_with(PATH, &[("txid", txid)]), "stack", fields))) } }
}

pub async fn save_note(page: Page) -> Response {
    let txid = page.query.get("txid");
    let saved = async {
        let vout = page.form.find("vout").map(|_| page.form.number("vout")).transpose()?;
        let result = page.rpc.call("setnote", json!([txid, page.form.get("note"), vout])).await?;
        Ok(Outcome::done("The note is saved.", &result))
    };
    page.finish_with(PATH, &[("txid", txid)], saved.await)
}

/// Drafts a fee bump, a cancellation or a child, for review.
pub async fn draft(page: Page) -> Response {
    let txid = page.query.get("txid");
    let drafted = async {
        let mut options = fee::options(&page.form)?;
        let (method, option, value, replaces) = match page.form.get("action") {
            "bump" => ("psbtbumpfee", "psbt_version", json!(0), Some(txid)),
            "cancel" => ("cancelpayment", "psbt", json!(true), Some(txid)),
            "child" => ("bumpdeposit", "psbt", json!(true), None),
            _ => return Err(CallError::invalid("Choose whether to speed up or to cancel.")),
        };
        options[option] = value;
        if method == "psbtbumpfee" && page.form.find("subtract").is_some() {
            options["original_change_index"] = json!(0);
        }
        let psbt = page.rpc.call(method, json!([txid, options])).await?["psbt"].clone();
        let back = page.url_with(PATH, &[("txid", txid)]);
        review::outcome(&page, Draft { psbt, back, replaces, list: Value::Null }).await
    };
    match drafted.await {
        Ok(outcome) => page.finish(review::PATH, Ok(outcome)),
        Err(error) => page.finish_with(PATH, &[("txid", txid)], Err(with_advice(error))),
    }
}

/// Adds the next step to Core's messages.
fn with_advice(error: CallError) -> CallError {
    let advice = if error.kind == ErrorKind::HasDescendants {
        "A later transaction spends its output. Speed up that one instead: its fee then pays for both."
    } else if error.kind == ErrorKind::BumpTooSmall {
        "Enter a higher fee rate, or leave the field empty."
    } else {
        return fee::with_advice(error);
    };
    CallError { message: format!("{}. {advice}", error.message), ..error }
}
