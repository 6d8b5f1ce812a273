//! The frame around every page of a session: navigation, notices and error states.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};

use super::member::prose;
use crate::markup::document::{brand, document};
use crate::markup::icon::Icon;
use crate::markup::{banner, empty};
use crate::node::{CallError, CallResult};
use crate::page::{Page, url};

/// A path, its icon and its label.
type Entry = (&'static str, Icon, &'static str);

const OVERVIEW: &[Entry] = &[("/", Icon::Overview, "Overview")];
const WALLET: &[Entry] = &[
    ("/wallet", Icon::Wallet, "Balance"),
    ("/receive", Icon::Receive, "Receive"),
    ("/send", Icon::Send, "Send"),
    ("/coins", Icon::Coins, "Coins"),
    ("/addresses", Icon::Book, "Address book"),
    ("/export", Icon::Export, "Export and import"),
];
const QUORUM: &[Entry] = &[
    ("/approvals", Icon::Approvals, "Approvals"),
    ("/members", Icon::Members, "Members"),
    ("/policy", Icon::Policy, "Policy"),
    ("/share", Icon::Backup, "Share and backup"),
    ("/recovery", Icon::Recovery, "Recovery"),
    ("/audit", Icon::Audit, "Audit log"),
    ("/setup", Icon::Setup, "Set up"),
];
const REGTEST: &[Entry] = &[("/faucet", Icon::Faucet, "Mine and faucet"), ("/blocks", Icon::Block, "Blocks")];

/// Renders the content, or the error in its place, inside the layout.
pub async fn page(page: &Page, title: &str, content: CallResult<Markup>) -> Response {
    let content = if page.rpc.is_offered_page(&page.path) { content } else { Err(page.rpc.beyond_role()) };
    let (status, content) = content.map_or_else(|error| failure(page, &error), |content| (StatusCode::OK, content));
    let pending = page.rpc.pending_approvals(&page.wallets, true).await.map_or(0, |requests| requests.len());
    let body = html! {
        body data-live {
            a.skip href="#content" { "Skip to content" }
            aside.sidebar {
                div.topbar {
                    (brand(page.app.config.network))
                    button #menu type="button" aria-expanded="false" aria-controls="navigation" { (Icon::Menu) "Menu" }
                }
                (navigation(page, pending))
            }
            div.pane {
                p #offline role="status" hidden { "The connection to the node is lost. This page is out of date." }
                main #content tabindex="-1" {
                    h1 { (title) }
                    div #notices .stack {
                        @for (tone, text) in &page.outcome.notices { (banner(*tone, prose(page, text))) }
                    }
                    (content)
                }
            }
        }
    };
    let title = if pending > 0 { format!("({pending}) {title}") } else { title.to_owned() };
    (status, document(&title, body)).into_response()
}

fn navigation(page: &Page, pending: usize) -> Markup {
    let groups = [("", OVERVIEW), ("Wallet", WALLET), ("Quorum", QUORUM)];
    let is_current = |path: &str| page.path == path || page.path.starts_with(&format!("{path}/")) && path != "/";
    let mut entries = groups.iter().flat_map(|(_, entries)| *entries).chain(REGTEST);
    let section = entries.find(|(path, ..)| is_current(path)).map_or("/", |(path, ..)| path);
    html! {
        nav #navigation aria-label="Console" {
            @if let Some(current) = &page.rpc.wallet {
                details.switcher {
                    summary { small { "Wallet" } strong { (wallet_name(current)) } }
                    @for name in &page.wallets { a href=(url(section, Some(name), &[])) { (wallet_name(name)) } }
                    @if page.rpc.is_offered_page("/setup") { a href=(page.url("/setup")) { "New wallet…" } }
                }
            }
            @for (heading, entries) in groups.into_iter().chain(page.is_regtest().then_some(("Regtest", REGTEST))) {
                div.group {
                    @if !heading.is_empty() { p { (heading) } }
                    @for (path, icon, label) in entries.iter().filter(|(path, ..)| page.rpc.is_offered_page(path)) {
                        a href=(page.url(path)) aria-current=[is_current(path).then_some("page")] {
                            (icon) (label)
                            @if *path == "/approvals" && pending > 0 { span.count { (pending) } }
                        }
                    }
                }
            }
            div.account {
                @if let Some(roles) = page.app.node.limiting_roles(&page.session.user) {
                    p #role .muted { bdi { (page.session.user) } " · " (roles) }
                }
                button.small type="button" data-switch-theme title="Switch between light and dark" {
                    (Icon::Theme) "Theme"
                }
                (page.post_to("/logout", "", html! {
                    button.small title={ "Logged in as " (page.session.user) } { "Log out" }
                }))
            }
        }
    }
}

fn wallet_name(name: &str) -> &str {
    if name.is_empty() { "(unnamed)" } else { name }
}

fn failure(page: &Page, error: &CallError) -> (StatusCode, Markup) {
    let message = html! { p { (prose(page, &error.message)) } };
    let (status, content) = match error.code {
        CallError::NO_WALLET if page.rpc.wallet.is_none() => (StatusCode::OK, no_wallet(page)),
        CallError::NO_WALLET => {
            let explanation = html! { (message) a.button href="/" { "Go to the overview" } };
            (StatusCode::NOT_FOUND, empty(Icon::Wallet, "This wallet is not loaded", explanation))
        }
        CallError::WARMING_UP => (StatusCode::SERVICE_UNAVAILABLE, empty(Icon::Info, "The node is starting", message)),
        CallError::FORBIDDEN => (StatusCode::FORBIDDEN, empty(Icon::Backup, "Not allowed", message)),
        CallError::NOT_FOUND | CallError::INVALID_INPUT => {
            (StatusCode::NOT_FOUND, empty(Icon::Info, "Not found", message))
        }
        CallError::UNKNOWN_METHOD => {
            let explanation = html! { p { "The node was started with " code { "-disablewallet" } "." } };
            (StatusCode::OK, empty(Icon::Wallet, "Wallets are turned off", explanation))
        }
        _ => (StatusCode::INTERNAL_SERVER_ERROR, empty(Icon::Warning, "This page cannot be shown", message)),
    };
    (status, html! { div.card { (content) } })
}

pub fn no_wallet(page: &Page) -> Markup {
    let explanation = html! {
        @if page.rpc.is_offered_page("/setup") {
            p { "Exchange codes with the other members, then create a wallet together." }
            a.button.primary href="/setup" { "Set up a quorum" }
            @if page.rpc.is_offered_page("/recovery") { a href="/recovery" { "Restore or replace a member" } }
        } @else {
            p { "The node's administrator creates it together with the other members." }
        }
    };
    empty(Icon::Members, "No wallet yet", explanation)
}

pub fn watch_only() -> Markup {
    let explanation = html! { p { "This node holds no share of it, so it has no quorum here and cannot sign." } };
    html! { div.card { (empty(Icon::Wallet, "This wallet is watch-only", explanation)) } }
}
