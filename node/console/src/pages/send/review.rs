//! The review of a drafted transaction, and its confirmation.
//!
//! The draft's PSBT stays in the session. Confirming signs exactly that transaction, so confirming twice pays once.

use std::sync::Arc;

use axum::response::Response;
use base64::Engine as _;
use bitcoin::SignedAmount;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::by_address;
use crate::json::Fields as _;
use crate::markup::format::{abbreviated, btc, count, grouped, time};
use crate::markup::{Tone, banner, card, copyable, hidden, table};
use crate::node::{CallError, CallResult};
use crate::outcome::Outcome;
use crate::page::{Page, download};
use crate::pages::policy::decision;
use crate::view::label::label;
use crate::view::layout;
use crate::view::replacement::{self, payee};

pub const PATH: &str = "/send/review";
/// Lock times from here on are Unix times, not heights.
const FIRST_LOCK_TIME: i64 = 500_000_000;

#[derive(Default)]
pub struct Draft<'a> {
    pub psbt: Value,
    /// The URL of the form that made the draft.
    pub back: String,
    /// The result of `decoderecipients`, if the recipients came from it.
    pub list: Value,
    /// The transaction that the payer chose to replace.
    pub replaces: Option<&'a str>,
}

/// The outcome that the review page shows.
pub async fn outcome(page: &Page, draft: Draft<'_>) -> CallResult<Outcome> {
    let mut review = page.rpc.call("reviewpsbt", json!([draft.psbt])).await?;
    for payment in review["payments"].as_array_mut().into_iter().flatten() {
        payment["label"] = page.rpc.call("getlabelinfo", json!([payment["address"]])).await.unwrap_or_default();
    }
    let balances = page.rpc.get("getbalances").await?;
    let policy = page.rpc.call("testsigningpolicy", json!([draft.psbt])).await.unwrap_or_default();
    let can_ask_others = policy["decision"] == "refuse" && others_can_sign(page).await;
    Ok(page.preview(json!({
        "wallet": page.rpc.wallet,
        "policy": policy,
        "can_ask_others": can_ask_others,
        "psbt": draft.psbt,
        "back": draft.back,
        "list": draft.list,
        "replaces": draft.replaces,
        "review": review,
        "height": balances["lastprocessedblock"]["height"],
    })))
}

/// Whether the other members reach the threshold without this one.
async fn others_can_sign(page: &Page) -> bool {
    let quorum = page.rpc.get("getquoruminfo").await.unwrap_or_default();
    quorum["members"].items().len() as i64 > quorum["threshold"].int()
}

/// The draft with this outcome ID.
fn kept(page: &Page, id: &str) -> CallResult<Arc<Outcome>> {
    let outcome = id.parse().ok().and_then(|id| page.session.outcome(id));
    outcome
        .filter(|draft| draft.result["review"].is_object() && draft.result["wallet"] == json!(page.rpc.wallet))
        .ok_or_else(|| CallError::invalid("This draft has expired. Check the history, then enter the payment again."))
}

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Review", content(&page)).await
}

fn sum(outputs: &Value) -> SignedAmount {
    outputs.items().iter().map(|output| output["amount"].amount()).sum()
}

fn content(page: &Page) -> CallResult<Markup> {
    let id = page.query.get("outcome");
    let outcome = kept(page, id)?;
    let (draft, comment) = (&outcome.result, outcome.fields.get("comment"));
    let review = &draft["review"];
    let (payments, paid, fee) = (review["payments"].items(), sum(&review["payments"]), review["fee"].amount());
    let name = |payment: &Value| {
        let listed = draft["list"]["recipients"].items().iter().find(|listed| listed["address"] == payment["address"]);
        html! {
            bdi { (listed.map_or("", |listed| listed["name"].text())) }
            @if let Some(note) = listed.and_then(|listed| listed["note"].as_str()) { p.muted { bdi { (note) } } }
            @if !payment["label"]["text"].text().is_empty() { (label(page, &payment["label"])) }
        }
    };
    Ok(html! {
        div.narrow.stack {
            (card(replacement::title(&review["replaces"]), html! {
                @if payments.is_empty() { p { "Every output returns to this wallet." } } @else {
                    p #paid .value.large { (btc(paid)) }
                }
                (replacement::notice(page.rpc.wallet.as_deref(), &review["replaces"]))
                dl {
                    @if let [payment] = payments {
                        dt { "To" } dd { (payee(payment)) " " (name(payment)) }
                    } @else if !payments.is_empty() {
                        dt { "To" } dd { (count(payments.len() as i64, "recipient")) ", listed below" }
                    }
                    dt { @if draft["psbt"].is_null() { "Estimated fee" } @else { "Fee" } }
                    dd #fee {
                        (btc(fee))
                        @if let Some(vsize) = review["vsize"].as_f64() {
                            span.muted { (format!(" · {:.1} sat/vB", fee.to_sat() as f64 / vsize)) }
                        }
                    }
                    dt { "Total" } dd { strong { (btc(paid + fee)) } }
                    @if !comment.is_empty() { dt { "Note" } dd { bdi { (comment) } } }
                }
                @if paid.is_positive() && fee * 10 > paid {
                    (banner(Tone::Warn, html! { "The fee is more than a tenth of the amount." }))
                }
                (warnings(draft))
                @if draft["policy"].is_object() { (decision(page, &draft["policy"])) }
                @if draft["can_ask_others"].is_true() {
                    p { "The other members can sign without this node, if their operators approve and their policies allow it." }
                }
                (page.post("/send/confirm", "actions", html! {
                    (hidden("draft", id))
                    @if draft["can_ask_others"].is_true() {
                        button.primary name="ask_others" value="yes" { "Ask the other members" }
                    } @else { button.primary { "Sign and send" } }
                    a.button href={ (draft["back"].text()) "&outcome=" (id) } { "Edit" }
                }))
            }))
            @if payments.len() > 1 {
                (card("Recipients", table(&["Address", "Name", ">Amount"], html! {
                    @for payment in payments {
                        tr { td { (payee(payment)) } td { (name(payment)) } td.right { (btc(payment["amount"].amount())) } }
                    }
                })))
            }
            @if draft["psbt"].is_string() { (particulars(page, id, draft)) }
        }
    })
}

fn warnings(draft: &Value) -> Markup {
    let (review, lock_time) = (&draft["review"], draft["review"]["locktime"].int());
    let remarks = [draft["list"]["warnings"].items(), draft["list"]["skipped"].items()].concat();
    html! {
        @if review["sent"].is_string() { (banner(Tone::Plain, html! { "This transaction has already been sent." })) }
        @if review["inputs"].items().iter().any(|coin| coin["locked"].is_true()) {
            (banner(Tone::Warn, html! { "This transaction spends a frozen coin." }))
        }
        @if lock_time > draft["height"].int() {
            (banner(Tone::Warn, html! {
                "This transaction cannot confirm until after "
                @if lock_time < FIRST_LOCK_TIME { "block " (grouped(lock_time)) } @else { (time(lock_time)) } "."
            }))
        }
        @if !remarks.is_empty() {
            (banner(Tone::Warn, html! { @for text in &remarks { p { bdi { (text.text()) } } } }))
        }
    }
}

fn particulars(page: &Page, id: &str, draft: &Value) -> Markup {
    let review = &draft["review"];
    html! {
        details.card {
            summary { h2 { "Coins, change and PSBT" } }
            div.stack {
                (table(&["Part", "Coin or address", ">Amount"], html! {
                    @for coin in review["inputs"].items() {
                        tr {
                            td { "Spends" }
                            td { (abbreviated(&format!("{}:{}", coin["txid"].text(), coin["vout"]))) }
                            td.right { (btc(coin["amount"].amount())) }
                        }
                    }
                    @for change in review["change"].items() {
                        tr { td { "Change" } td { (payee(change)) } td.right { (btc(change["amount"].amount())) } }
                    }
                }))
                div #psbt { (copyable(draft["psbt"].text())) }
                (page.post("/send/download", "actions", html! {
                    (hidden("draft", id)) button data-download { "Download the unsigned PSBT" }
                }))
            }
        }
    }
}

pub async fn save(page: Page) -> Response {
    let file = kept(&page, page.form.get("draft")).and_then(|draft| {
        let bytes = base64::engine::general_purpose::STANDARD.decode(draft.result["psbt"].text());
        let bytes = bytes.map_err(|error| CallError::internal(format!("The PSBT is not in base64: {error}")))?;
        Ok(download(&format!("{}.psbt", draft.result["review"]["txid"].text()), bytes))
    });
    file.unwrap_or_else(|error| page.finish("/send", Err(error)))
}

pub async fn confirm(page: Page) -> Response {
    let draft = match kept(&page, page.form.get("draft")) {
        Ok(draft) => draft,
        Err(error) => return page.finish("/send", Err(error)),
    };
    send(&page, &draft).await.unwrap_or_else(|error| {
        // The review stays, and its Edit link still has what was typed.
        let notices = vec![(Tone::Bad, error.message)];
        page.finish(PATH, Ok(Outcome { notices, fields: draft.fields.clone(), result: draft.result.clone() }))
    })
}

async fn send(page: &Page, outcome: &Outcome) -> CallResult<Response> {
    let draft = &outcome.result;
    if draft["sendtoaddress"].is_object() {
        return by_address::send(page, &draft["sendtoaddress"]).await;
    }
    let sessions = page.rpc.get("listsigningsessions").await?;
    let is_this_payment = |session: &&Value| {
        session["kind"] == "payment" && session["state"] != "failed" && session["txid"] == draft["review"]["txid"]
    };
    if let Some(session) = sessions.items().iter().find(is_this_payment) {
        return Ok(page.redirect("/send/status", &[("id", session["id"].text())]));
    }
    // An imported PSBT names no transaction to replace, but its review has shown the one that it does.
    let is_imported = outcome.fields.find("psbt").is_some();
    let replaces = if is_imported { &draft["review"]["replaces"]["txids"][0] } else { &draft["replaces"] };
    let (comment, ask_others) = (outcome.fields.get("comment"), page.form.find("ask_others").is_some());
    let mut options = json!({"comment": comment, "replaces": replaces, "wait": false, "ask_others": ask_others});
    options["notes"] = notes(draft);
    let started = page.rpc.call("sendpsbt", json!([draft["psbt"], options])).await?;
    if let Err(error) = label_recipients(page, draft["list"]["recipients"].items()).await {
        tracing::warn!(target: "http", %error, "the names of a payment's recipients were not saved as labels");
    }
    Ok(match started["session"].as_str() {
        Some(id) => page.redirect("/send/status", &[("id", id)]),
        None => page.redirect("/wallet/transaction", &[("txid", started["txid"].text())]),
    })
}

/// The note of each address: its memo, after its name in the list if the address keeps another label.
fn notes(draft: &Value) -> Value {
    let note = |listed: &Value| {
        let payment = draft["review"]["payments"].items().iter().find(|paid| paid["address"] == listed["address"])?;
        let label = payment["label"]["text"].text();
        let name = listed["name"].as_str().filter(|name| !label.is_empty() && *name != label);
        let text = Vec::from_iter(name.into_iter().chain(listed["note"].as_str())).join(": ");
        (!text.is_empty()).then(|| (listed["address"].text().to_owned(), json!(text)))
    };
    Value::Object(draft["list"]["recipients"].items().iter().filter_map(note).collect())
}

/// Makes each recipient's name the label of its address, unless that has one.
async fn label_recipients(page: &Page, recipients: &[Value]) -> CallResult<()> {
    for recipient in recipients.iter().filter(|recipient| recipient["name"].is_string()) {
        let known = page.rpc.call("getaddressinfo", json!([recipient["address"]])).await?;
        if known["labels"][0].text().is_empty() {
            page.rpc.call("setlabel", json!([recipient["address"], recipient["name"]])).await?;
        }
    }
    Ok(())
}
