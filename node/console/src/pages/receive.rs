//! New addresses, with a QR code of their BIP21 URI.

use axum::response::Response;
use bitcoin::{Amount, Denomination};
use keyless_api::books::ReceiveRequest;
use maud::{Markup, html};
use serde_json::json;

use crate::markup::format::{self, btc};
use crate::markup::icon::Icon;
use crate::markup::{Tone, banner, card, empty, qr};
use crate::node::{CallError, CallResult};
use crate::page::Page;
use crate::quorum::Quorum;
use crate::results::from_btc;
use crate::results::wallet::AddressInfo;
use crate::view::layout;
use crate::view::quorum::{retired_banner, warnings_with_remedy};

const ADDRESS_TYPES: [(&str, &str); 5] = [
    ("", "The wallet's default"),
    ("bech32m", "Taproot"),
    ("bech32", "Native SegWit"),
    ("p2sh-segwit", "Nested SegWit"),
    ("legacy", "Legacy"),
];

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Receive", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    page.require_wallet().await?;
    // A whitelist may allow new addresses and nothing about the quorum.
    let quorum = Quorum::load(page).await.ok().flatten();
    if let Some(successor) = quorum.as_ref().and_then(|quorum| quorum.info.successor.as_deref()) {
        return Ok(retired_banner(successor));
    }
    let has_fallback = quorum.as_ref().is_some_and(|quorum| quorum.info.fallback.is_some());
    let types = ADDRESS_TYPES.into_iter().filter(|(value, _)| !has_fallback || *value == "bech32m");
    let request = match page.query.find("address") {
        Some(address) => request(page, address).await?,
        None => empty(Icon::Receive, "No address selected", html! { p { "Create a new address for each payment." } }),
    };
    Ok(html! {
        @if let Some(quorum) = &quorum { div #alerts .stack { (warnings_with_remedy(page, quorum, "/move")) } }
        div.columns {
            section #request .card { (request) }
            (card("New address", page.post("/receive", "stack", html! {
                label {
                    "Label" input name="label" value=(page.typed("label")) placeholder="Optional";
                    small { "The other members see it too." }
                }
                label {
                    "Amount in BTC"
                    input name="amount" inputmode="decimal" value=(page.typed("amount")) placeholder="Optional";
                }
                label {
                    "Address type"
                    select name="type" {
                        @for (value, name) in types {
                            option value=(value) selected[page.typed("type") == value] { (name) }
                        }
                    }
                }
                button.primary { "Create address" }
            })))
        }
    })
}

async fn request(page: &Page, address: &str) -> CallResult<Markup> {
    // The address comes from the URL, which anyone could have written.
    let info = page.rpc.call::<AddressInfo>("getaddressinfo", json!([address])).await?;
    if !info.ismine {
        return Err(CallError::invalid("This address does not belong to the wallet."));
    }
    let amount = match page.query.btc("amount") {
        Ok(amount) => Some(amount),
        Err(_) => requested(page, address).await,
    };
    let uri =
        format!("bitcoin:{address}{}", amount.as_ref().map_or(String::new(), |amount| format!("?amount={amount}")));
    let paid = |confirmations: u32| page.rpc.if_allowed("getreceivedbyaddress", json!([address, confirmations]));
    let [seen, received] = [paid(0).await?, paid(1).await?].map(|btc| from_btc(btc.unwrap_or_default()));
    let label = info.labels.first().map_or("", String::as_str);
    Ok(html! {
        div.centered {
            h2 #label { @if label.is_empty() { "Your address" } @else { bdi { (label) } } }
            @if let Some(code) = qr::code(&uri) { (code) }
            @if let Some(amount) = &amount { p { "Requests " (amount) " BTC" } }
            p #address { (format::address(address)) }
            div.actions {
                button type="button" data-copy=(address) { (Icon::Copy) span { "Copy address" } }
                button type="button" data-copy=(uri) { (Icon::Copy) span { "Copy payment link" } }
            }
        }
        @if received.is_positive() { (banner(Tone::Good, html! { "Received " (btc(received)) })) }
        @if seen > received { (banner(Tone::Warn, html! { (btc(seen - received)) " is incoming. Its sender can take it back until it confirms." })) }
    })
}

/// The amount that any member has requested for an address.
async fn requested(page: &Page, address: &str) -> Option<String> {
    let requests = page.rpc.get::<Vec<ReceiveRequest>>("listreceiverequests").await.ok()?;
    let amount = requests.iter().find(|request| request.address == address)?.amount?;
    (amount > Amount::ZERO).then(|| amount.to_string_in(Denomination::Bitcoin))
}

pub async fn create(page: Page) -> Response {
    let created = async {
        let amount = if page.form.get("amount").is_empty() { String::new() } else { page.form.btc("amount")? };
        let kind = Some(page.form.get("type")).filter(|kind| !kind.is_empty());
        let address = page.rpc.call::<String>("getnewaddress", json!([page.form.get("label"), kind])).await?;
        if !amount.is_empty() && page.rpc.may_call("setreceiverequest") {
            page.rpc.act("setreceiverequest", json!([address, amount])).await?;
        }
        Ok(page.redirect("/receive", &[("address", &address), ("amount", &amount)]))
    };
    created.await.unwrap_or_else(|error| page.finish("/receive", Err(error)))
}
