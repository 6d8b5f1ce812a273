//! Getting a share from the other members: on a new machine in a member's place, or on a member that has lost its own.

use axum::response::Response;
use keyless_api::members::OwnInfo;
use keyless_api::shares::{Recovered, RemoteWallet, Repaired};
use maud::{Markup, html};
use serde_json::json;

use super::{fingerprint_field, pasted_lines};
use crate::markup::icon::Icon;
use crate::markup::{card, empty, hidden};
use crate::node::{CallError, CallResult, ErrorKind};
use crate::page::Page;
use crate::pages::members::new_epoch;
use crate::pages::setup;
use crate::view::layout;
use crate::view::member::chip;

pub const PATH: &str = "/recovery/takeover";
pub const OWN_SHARE: &str = "/recovery/share";

pub async fn show(page: Page) -> Response {
    let content = page.rpc.get::<OwnInfo>("getcosignerinfo").await.map(|own| {
        html! {
            p.lead { "This machine takes the place of a member. It may have the same name." }
            div.narrow.stack {
                div #codes { (card("1. Send your code to the members that stay", setup::own_code(&page, &own))) }
                @if own.listening {
                    div #lines { (card("2. Enter their answers", page.post(PATH, "stack", html! {
                        label {
                            "Their lines"
                            small { "Each of them opens Recovery, chooses \"Replace a member\", and gets a line to send you." }
                            textarea.mono name="lines" rows="6" required spellcheck="false" { (page.typed("lines")) }
                        }
                        (fingerprint_field(&page, "The wallet's fingerprint"))
                        button.primary { "Take the place" }
                    }))) }
                }
            }
        }
    });
    layout::page(&page, "Take a member's place", content).await
}

/// Leads to the next steps, also if the repair waits for approvals. Other errors lead back to the form.
async fn finish(mut page: Page, form: &str, wallet: &str, repaired: CallResult<Repaired>) -> Response {
    let goes_on = repaired.as_ref().err().is_none_or(|error| error.kind == ErrorKind::AwaitingApproval);
    // The wallet may still be scanning the chain.
    if page.rpc.loaded_wallets().await.is_ok_and(|loaded| loaded.iter().any(|name| name == wallet)) {
        page.rpc.wallet = Some(wallet.to_owned());
    }
    page.finish(
        if goes_on { super::PATH } else { form },
        repaired.map(|new| new_epoch(new.epoch, &new.outcome.warnings)),
    )
}

pub async fn submit(page: Page) -> Response {
    let params = json!([pasted_lines(page.form.get("lines")), page.form.get("fingerprint")]);
    let repaired = page.rpc.for_wallet(None).call::<Recovered>("recovershare", params).await;
    let wallet = repaired.as_ref().map(|result| result.wallet.clone()).unwrap_or_default();
    finish(page, PATH, &wallet, repaired.map(|result| result.repair)).await
}

pub async fn show_own(page: Page) -> Response {
    layout::page(&page, "Get the share back", own_places(&page).await).await
}

async fn own_places(page: &Page) -> CallResult<Markup> {
    let places = page.rpc.get::<Vec<RemoteWallet>>("listremotewallets").await?;
    Ok(html! {
        @if places.is_empty() {
            div.card { (empty(Icon::Members, "No share is missing", html! {
                p { "No connected member reports a wallet in which this node lacks its share." }
                a.button href=(page.url(PATH)) { "This is a new machine" }
            })) }
        }
        @for place in &places {
            div.narrow { (card(&place.wallet, html! {
                p { "Reported by " @for member in &place.reported_by { (chip(page, member)) " " } }
                (page.post("/setup/recover", "stack", html! {
                    (hidden("recovered", &place.wallet))
                    (fingerprint_field(page, "The wallet's fingerprint, which the others see under Recovery"))
                    button.primary { "Ask for a new share" }
                }))
            })) }
        }
    })
}

pub async fn recover_own(page: Page) -> Response {
    let wallet = page.form.verbatim("recovered").to_owned();
    let params = json!([wallet, page.form.get("lost"), page.form.get("fingerprint")]);
    let repaired = page.rpc.for_wallet(None).call("repairshare", params).await.map_err(|error| {
        // The node's message shows the reported fingerprint, which would invite copying it.
        if error.kind != ErrorKind::FingerprintMismatch {
            return error;
        }
        CallError::invalid("The members report another fingerprint. Have an operator read out all 16 digits again.")
    });
    finish(page, OWN_SHARE, &wallet, repaired).await
}
