//! Logging in and out, and the session cookie.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::header::{COOKIE, REFERER, REFRESH, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use tracing::warn;

use crate::app::App;
use crate::connection::Connection;
use crate::guard::{header, own_origin};
use crate::page::{Form, Page};
use crate::sessions::Session;
use crate::view::{Tone, banner, layout};

/// The pause before a wrong password is answered, as on the RPC port.
const WRONG_PASSWORD_PAUSE: Duration = Duration::from_millis(250);
const COOKIE_ATTRIBUTES: &str = "Path=/; HttpOnly; SameSite=Strict";
/// The page that notifications link to. A login on it returns to it.
const APPROVALS: &str = "/approvals";

/// The cookie's name, and the attribute that it needs under HTTPS.
///
/// Browsers share cookies among the ports of a host. The port in the name keeps several consoles apart. With the prefix
/// `__Host-`, no other host of the domain can set the cookie.
fn cookie_name(app: &App, headers: &HeaderMap) -> (String, &'static str) {
    match own_origin(&app.config, headers) {
        Some(origin) if origin.is_https() => (format!("__Host-keyless-{}", origin.port()), "; Secure"),
        origin => (format!("keyless-{}", origin.map_or(0, |origin| origin.port())), ""),
    }
}

fn cookie(app: &App, headers: &HeaderMap, value: &str) -> String {
    let (name, secure) = cookie_name(app, headers);
    format!("{name}={value}; {COOKIE_ATTRIBUTES}{secure}")
}

/// The session that a request's cookie names.
pub fn session(app: &App, headers: &HeaderMap) -> Option<Arc<Session>> {
    let (name, _) = cookie_name(app, headers);
    // Cookies of other programs on this host need not be ASCII.
    let cookies = String::from_utf8_lossy(headers.get(COOKIE)?.as_bytes());
    let pairs = cookies.split(';').filter_map(|pair| pair.trim().split_once('='));
    pairs.filter(|(key, _)| *key == name).find_map(|(_, token)| app.sessions.find(token))
}

/// Checks RPC credentials. Wrong ones are logged and answered late.
pub async fn verify(app: &App, connection: &Connection, user: &str, password: &str) -> bool {
    let valid = app.node.check_password(user, password);
    if !valid {
        warn!(target: "rpc", "Web console: incorrect password attempt from {}", connection.peer);
        tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
    }
    valid
}

/// The answer to a request without a session.
pub fn required(app: &App, problem: Option<&str>) -> Response {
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
    (StatusCode::UNAUTHORIZED, layout::standalone(app, "Log in", content)).into_response()
}

pub async fn show(State(app): State<Arc<App>>, headers: HeaderMap) -> Response {
    match session(&app, &headers) {
        Some(_) => Redirect::to("/").into_response(),
        None => required(&app, None),
    }
}

pub async fn by_password(
    State(app): State<Arc<App>>,
    Extension(connection): Extension<Arc<Connection>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let form = Form::parse(&body);
    if !verify(&app, &connection, form.get("user"), form.verbatim("password")).await {
        return required(&app, Some("The user or the password is wrong."));
    }
    let session = app.sessions.open(form.get("user"));
    let came_from = header(&headers, REFERER).and_then(|url| url.parse::<Uri>().ok());
    let next = if came_from.is_some_and(|url| url.path() == APPROVALS) { APPROVALS } else { "/" };
    ([(SET_COOKIE, cookie(&app, &headers, &session.token))], Redirect::to(next)).into_response()
}

pub async fn by_link(State(app): State<Arc<App>>, Path(token): Path<String>, headers: HeaderMap) -> Response {
    let Some(session) = app.sessions.redeem_link(&token) else {
        return required(&app, Some("This link has been used or has expired. Run the command again for a new one."));
    };
    // A redirect would lose the SameSite cookie if the link was clicked on another site, such as a web terminal.
    let headers = [(SET_COOKIE, cookie(&app, &headers, &session.token)), (REFRESH, "0; url=/".to_owned())];
    (headers, layout::standalone(&app, "Logged in", html! { h1 { "Logged in" } a href="/" { "Continue" } }))
        .into_response()
}

pub async fn log_out(headers: HeaderMap, page: Page) -> Response {
    page.session.close();
    let expired = format!("{}; Max-Age=0", cookie(&page.app, &headers, ""));
    ([(SET_COOKIE, expired)], Redirect::to("/login")).into_response()
}
