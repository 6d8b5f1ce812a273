//! The node and the current wallet's quorum at a glance.

use axum::response::Response;
use maud::{Markup, html};
use serde_json::Value;

use super::freeze;
use super::recovery::steps;
use crate::json::Fields as _;
use crate::markup::format::{btc, bytes, count, grouped, relative_time};
use crate::markup::{Tone, badge, banner, card, card_with, progress, stat};
use crate::node::{CallError, CallResult};
use crate::page::Page;
use crate::view::member::prose;
use crate::view::quorum::{self, Quorum};
use crate::view::{graph, layout};

pub async fn show(page: Page) -> Response {
    layout::page(&page, "Overview", content(&page).await).await
}

async fn content(page: &Page) -> CallResult<Markup> {
    let chain = page.rpc.get("getblockchaininfo").await?;
    let (network, mempool) = (page.rpc.get("getnetworkinfo").await?, page.rpc.get("getmempoolinfo").await?);
    let quorum = Quorum::load(page).await;
    let wallet_warnings = quorum
        .as_ref()
        .ok()
        .and_then(Option::as_ref)
        .map(|quorum| html! { (quorum.warning_banners(page)) (steps::pointer(page, quorum)) });
    let (quorum, balances) = match quorum {
        Ok(Some(quorum)) => {
            let section = quorum_section(page, &quorum).await;
            (html! { (section) (freeze::control(page, &quorum)) }, page.rpc.get("getbalances").await.ok())
        }
        Ok(None) => (layout::watch_only(), page.rpc.get("getbalances").await.ok()),
        Err(error) if error.code == CallError::NO_WALLET && page.rpc.wallet.is_none() => {
            (html! { div.card { (layout::no_wallet(page)) } }, None)
        }
        Err(error) if error.code == CallError::UNKNOWN_METHOD => (html! {}, None),
        Err(error) => (banner(Tone::Warn, prose(page, &error.message)), None),
    };
    // Core's permanent note on its own version would teach operators to ignore warnings.
    let (notes, warnings): (Vec<&str>, Vec<&str>) =
        chain["warnings"].items().iter().map(|warning| warning.text()).partition(|text| text.contains("pre-release"));
    let pending = page.rpc.pending_approvals(&page.wallets, true).await.unwrap_or_default();
    Ok(html! {
        (wallet_warnings.unwrap_or_default())
        @if !pending.is_empty() {
            (banner(Tone::Warn, html! {
                @if page.rpc.is_offered_form("/approvals/approve") { "Waiting for your answer: " } @else { "Waiting for an approver: " }
                a href=(page.url("/approvals")) { (count(pending.len() as i64, "request")) }
            }))
        }
        @for warning in warnings { (banner(Tone::Warn, html! { (warning) })) }
        div #stats .stats {
            @if let Some(balances) = balances {
                @let incoming = balances["mine"]["untrusted_pending"].amount();
                (stat("Balance", btc(balances["mine"]["trusted"].amount()), html! {
                    @if incoming.is_positive() { (btc(incoming)) " incoming" } @else { "Available to spend" }
                }))
            }
            (stat("Block height", html! { (grouped(chain["blocks"].int())) }, sync_state(page, &chain)))
            (stat("Bitcoin peers", html! { (network["connections"].int()) }, html! {
                (network["connections_out"].int()) " outbound, " (network["connections_in"].int()) " inbound"
            }))
            (stat("Mempool", html! { (grouped(mempool["size"].int())) " " span.unit { "tx" } }, html! {
                (bytes(mempool["bytes"].int()))
            }))
        }
        (quorum)
        (quorum::sessions(page).await)
        @for note in notes { p { small { "Bitcoin Core: " (note) } } }
    })
}

fn sync_state(page: &Page, chain: &Value) -> Markup {
    let behind = chain["headers"].int() - chain["blocks"].int();
    let fraction = chain["verificationprogress"].as_f64().unwrap_or_default();
    html! {
        @if behind > 1 || chain["initialblockdownload"].is_true() && !page.is_regtest() {
            (progress("Sync progress", fraction))
            (format!("Syncing, {:.1}%", fraction * 100.0))
            @if behind > 0 { ", " (count(behind, "block")) " to go" }
        } @else if chain["blocks"] == 0 {
            "No blocks yet"
        } @else {
            "Synced, " (relative_time(chain["time"].int()))
        }
    }
}

async fn quorum_section(page: &Page, quorum: &Quorum) -> Markup {
    let (tone, verdict) = quorum.verdict();
    let total = quorum.members().len();
    let signing = match quorum.info["refuses"].as_str() {
        Some(reason) => (Tone::Bad, format!("This node signs nothing: {reason}")),
        None => {
            let short = quorum.ready() < total as i64 && tone == Tone::Good;
            let text = format!("{} of {total} members are ready; {} must sign.", quorum.ready(), quorum.threshold());
            (if short { Tone::Warn } else { tone }, text)
        }
    };
    let policy = match page.rpc.get("getsigningpolicy").await {
        Ok(policy) if policy["policy"].is_null() => (Tone::Bad, "None is set, so this node signs nothing.".to_owned()),
        Ok(policy) if policy["version"] == 0 => (Tone::Warn, "The regtest default signs every payment.".to_owned()),
        Ok(policy) => {
            let rules = count(policy["policy"]["rules"].items().len() as i64, "rule");
            (Tone::Good, format!("Version {}, with {rules}.", policy["version"]))
        }
        Err(error) => (Tone::Plain, error.message),
    };
    let passphrase = match (quorum.is_encrypted(), quorum.is_locked()) {
        (false, _) => (Tone::Warn, "The share is stored without one."),
        (true, true) => (Tone::Warn, "The share is locked and cannot sign."),
        (true, false) => (Tone::Good, "The share is encrypted and unlocked."),
    };
    let checks = [
        ("Members", "/members", signing),
        ("Policy", "/policy", policy),
        ("Passphrase", "/share", (passphrase.0, passphrase.1.to_owned())),
        ("Backup", "/share", quorum.backup_state()),
    ];
    html! {
        div #quorum .columns.wide-first {
            @let title = format!("{}-of-{total} quorum", quorum.threshold());
            (card_with(&title, badge(tone, verdict), graph::draw(page, quorum)))
            (card("Health", html! {
                div.checks {
                    @for (title, path, (tone, text)) in &checks {
                        a class=(tone.class()) href=(page.url(path)) {
                            (tone.icon()) div { strong { (title) } p.muted { (prose(page, text)) } }
                        }
                    }
                }
                @if let Some(fraction) = quorum.wallet["scanning"]["progress"].as_f64() {
                    p.muted {
                        (format!("Rescanning the chain, {:.0}%", fraction * 100.0)) (progress("Rescan", fraction))
                    }
                }
                @if quorum.is_embedded() {
                    (banner(Tone::Plain, html! { "All members run in this process, which protects nothing." }))
                }
            }))
        }
    }
}
