//! Pages without navigation, which reveal nothing about the node but its network.

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Response};
use maud::{Markup, html};

use crate::app::App;
use crate::markup::document::{brand, document};
use crate::markup::{Tone, banner};

pub fn page(app: &App, title: &str, content: Markup) -> Html<String> {
    document(title, html! { body.standalone { main { (brand(app.config.network)) div.card { (content) } } } })
}

pub fn refusal(app: &App, reason: &str) -> Html<String> {
    page(app, "Refused", html! { h1 { "Refused" } p { (reason) } a.button href="/" { "Back to the console" } })
}

/// The answer to a request without a session.
pub fn login(app: &App, problem: Option<&str>) -> Response {
    let content = html! {
        h1 { "Log in" }
        @if let Some(problem) = problem { (banner(Tone::Bad, html! { (problem) })) }
        p.muted { "On the node's machine, this command prints a link that logs you in:" }
        pre.command { "keyless-cli -chain=" (app.config.network.to_core_arg()) " -ui" }
        p.divider { "or use your RPC credentials" }
        form.stack method="post" action="/login" {
            label { "User" input name="user" autocomplete="username" autocapitalize="none" autofocus; }
            label { "Password" input name="password" type="password" autocomplete="current-password" required; }
            button.primary { "Log in" }
        }
    };
    (StatusCode::UNAUTHORIZED, page(app, "Log in", content)).into_response()
}
