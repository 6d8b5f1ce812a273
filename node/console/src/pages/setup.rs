//! Setting up a quorum: exchange codes, compare fingerprints, create the wallet. Also the recovery of a lost share.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::members::new_epoch;
use crate::json::Fields as _;
use crate::node::CallResult;
use crate::page::{Outcome, Page};
use crate::view::member::Name;
use crate::view::{Tone, badge, banner, card, copyable, hidden, quorum, table};

/// The codes that other members can pass to `addcosigner`, from the result of `getcosignerinfo`. The one most likely
/// to work from another machine comes first.
fn own_codes(info: &Value) -> Vec<String> {
    let mut addresses: Vec<&str> = info["addresses"].items().iter().map(|address| address.text()).collect();
    addresses.sort_by_key(|address| address.starts_with("/ip4/127.") || address.starts_with("/ip6/::1/"));
    let peer_id = info["peerid"].text();
    addresses
        .iter()
        .map(|address| format!("{peer_id}@{}", address.trim_end_matches(&format!("/p2p/{peer_id}"))))
        .collect()
}

pub async fn show(page: Page) -> Response {
    page.show("Set up a quorum", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    let (info, cosigners) = (page.rpc.get("getcosignerinfo").await?, page.rpc.get("enumeratecosigners").await?);
    let (codes, cosigners) = (own_codes(&info), cosigners.items());
    let invitations = page.rpc.pending_approvals(&page.wallets, true).await.unwrap_or_default();
    Ok(html! {
        @if !codes.is_empty() {
            p.lead { "Every operator does steps 1 and 2. One of you then creates the wallet for all." }
        }
        @if invitations.iter().any(|request| request["wallet"].is_null()) {
            (banner(Tone::Warn, html! {
                "Another member invites this node to a wallet. "
                a href=(page.url("/approvals")) { "Review the invitation" }
            }))
        }
        div #codes { (card(if codes.is_empty() { "Your code" } else { "1. Give your code to the others" }, html! {
            @if let Some((code, others)) = codes.split_first() {
                (copyable(code))
                @if !others.is_empty() {
                    details {
                        summary { "Codes for this node's other addresses" }
                        div.stack { @for code in others { (copyable(code)) } }
                    }
                }
                p.muted {
                    "Your fingerprint is " (Name::of(page, info["peerid"].text()).full_chip())
                    ". Read it to the others in person or by voice."
                }
            } @else {
                (banner(Tone::Plain, html! {
                    "This node does not listen for other members. To get a code, restart it with "
                    code { "-cosignerbind=0.0.0.0" } "."
                }))
            }
        })) }
        @if !codes.is_empty() {
            div #cosigners { (card("2. Add their codes and compare fingerprints", html! {
                (page.post("/setup/add", "inline", html! {
                    input.mono name="code" value=(page.typed("code")) placeholder="12D3KooW…@address"
                        aria-label="Another member's code" required spellcheck="false";
                    button { "Add member" }
                }))
                @if !cosigners.is_empty() {
                    (table(&["Fingerprint", "State", ">Action"], html! {
                        @for peer in cosigners { (cosigner_row(page, peer)) }
                    }))
                }
            })) }
        }
        div #create {
            @let title = if codes.is_empty() { "Create a wallet" } else { "3. Create the wallet" };
            (card(title, create_form(page, cosigners, codes.is_empty())))
        }
        (quorum::sessions(page).await)
        details #recover .card open[!page.typed("recovered").is_empty()] {
            summary { h2 { "Recover a lost share" } }
            (page.post("/setup/recover", "stack", html! {
                p.muted {
                    "After exchanging codes, the other members can deal this node a new share. If their operators \
                     must approve, submit this again once they have."
                }
                label { "Wallet name" input name="recovered" value=(page.typed("recovered")) required; }
                label {
                    "Peer ID of the lost member" input.mono name="lost" value=(page.typed("lost"));
                    small { "Only if this node has a new identity." }
                }
                button { "Ask for a new share" }
            }))
        }
    })
}

fn cosigner_row(page: &Page, peer: &Value) -> Markup {
    let id = peer["peerid"].text();
    html! {
        tr id={ "cosigner-" (id) } {
            td { (Name::of(page, id).full_chip()) }
            td {
                @if peer["online"].is_true() { (badge(Tone::Good, "Connected")) } @else {
                    (badge(Tone::Warn, "Not connected")) span.muted { " It must be running and have your code." }
                }
            }
            td.right {
                @if peer["wallets"].items().is_empty() {
                    (page.post("/setup/remove", "", html! { (hidden("peerid", id)) button.small { "Remove" } }))
                } @else {
                    span.muted {
                        "Member of "
                        bdi { (peer["wallets"].items().iter().map(|name| name.text()).collect::<Vec<_>>().join(", ")) }
                    }
                }
            }
        }
    }
}

fn create_form(page: &Page, cosigners: &[Value], standalone: bool) -> Markup {
    if cosigners.is_empty() && !standalone {
        return html! {
            p.muted {
                "Add at least one other member first. With two others, the wallet survives the loss of any one member."
            }
        };
    }
    let members = cosigners.len() + 1;
    page.post("/setup/create", "stack", html! {
        div.pair {
            label { "Wallet name" input name="name" value=(page.typed("name")) required; }
            @if !standalone {
                label { "Members that must sign" select name="threshold" {
                    @for threshold in members / 2 + 1..=members {
                        option value=(threshold) selected[page.typed("threshold") == threshold.to_string()] {
                            (threshold) " of " (members)
                            @if threshold == members { " (one lost share loses the coins)" }
                        }
                    }
                } }
            }
        }
        // The wallet gets exactly the members that the operator saw.
        @for peer in cosigners { (hidden("member", peer["peerid"].text())) }
        @if !standalone {
            label.choice {
                input type="checkbox" name="compared" required; "I have compared every fingerprint with its operator"
            }
        }
        button.primary { "Create wallet" }
    })
}

pub async fn add(page: Page) -> Response {
    let result = page.rpc.call("addcosigner", json!([page.form.get("code")])).await;
    let done = |result: Value| {
        Outcome::done(
            format!("Added {}. Compare this fingerprint with its operator.", result["peerid"].text()),
            &result,
        )
    };
    page.finish("/setup", result.map(done))
}

pub async fn remove(page: Page) -> Response {
    let result = page.rpc.call("removecosigner", json!([page.form.get("peerid")])).await;
    page.finish("/setup", result.map(|result| Outcome::done("Removed.", &result)))
}

pub async fn create(mut page: Page) -> Response {
    let created = async {
        let mut params = json!({"wallet_name": page.form.get("name"), "load_on_startup": true});
        let members: Vec<&str> = page.form.all("member").collect();
        if !members.is_empty() {
            params["quorum"] = json!({"threshold": page.form.number("threshold")?, "members": members});
        }
        page.rpc.for_wallet(None).call("createwallet", params).await
    };
    match created.await {
        Ok(result) => {
            page.rpc.wallet = Some(result["name"].text().to_owned());
            let message = "The wallet is ready. On every member, set a policy and a passphrase, then make a backup.";
            page.finish("/", Ok(Outcome::done(message, &result)))
        }
        Err(error) => page.finish("/setup", Err(error)),
    }
}

pub async fn recover(page: Page) -> Response {
    let lost = Some(page.form.get("lost")).filter(|id| !id.is_empty());
    let result = page.rpc.for_wallet(None).call("repairshare", json!([page.form.get("recovered"), lost])).await;
    page.finish("/setup", result.map(|result| new_epoch(&result)))
}
