//! Logging in and out.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::header::{REFERER, REFRESH, SET_COOKIE};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use tracing::warn;

use crate::app::App;
use crate::connection::Connection;
use crate::form::Form;
use crate::guard::header;
use crate::origin::Origin;
use crate::page::Page;
use crate::sessions::{Proof, Session, token_of_link};
use crate::{cookie, standalone};

/// The pause before a wrong password is answered, as on the RPC port.
const WRONG_PASSWORD_PAUSE: Duration = Duration::from_millis(250);
/// The page that notifications link to. A login on it returns to it.
const APPROVALS: &str = "/approvals";

/// Checks RPC credentials. Wrong ones are logged and answered late.
pub async fn verify(app: &App, connection: &Connection, user: &str, password: &str) -> bool {
    let valid = app.node.check_password(user, password);
    if !valid {
        warn!(target: "rpc", "Web console: incorrect password attempt from {}", connection.peer);
        tokio::time::sleep(WRONG_PASSWORD_PAUSE).await;
    }
    valid
}

pub async fn show(State(app): State<Arc<App>>, Extension(origin): Extension<Origin>, headers: HeaderMap) -> Response {
    match cookie::session(&app, &headers) {
        Some(_) => Redirect::to("/").into_response(),
        None => standalone::login(&app, &origin, None),
    }
}

pub async fn by_password(
    State(app): State<Arc<App>>,
    Extension(connection): Extension<Arc<Connection>>,
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let form = Form::parse(&body);
    if !verify(&app, &connection, form.get("user"), form.verbatim("password")).await {
        return standalone::login(&app, &origin, Some("The user or the password is wrong."));
    }
    let session = app.sessions.open(form.get("user"), Proof::Password);
    app.node.log_access(&session.user, "login", &format!("with a password, from {}", connection.peer.ip())).await;
    enter(&app, &headers, &session)
}

/// Answers a login's form with the cookie and the first page.
pub fn enter(app: &App, headers: &HeaderMap, session: &Session) -> Response {
    let came_from = header(headers, REFERER).and_then(|url| url.parse::<Uri>().ok());
    let next = if came_from.is_some_and(|url| url.path() == APPROVALS) { APPROVALS } else { "/" };
    ([(SET_COOKIE, cookie::set(app, headers, &session.token))], Redirect::to(next)).into_response()
}

pub async fn by_link(
    State(app): State<Arc<App>>,
    Extension(origin): Extension<Origin>,
    Path(token): Path<String>,
    headers: HeaderMap,
) -> Response {
    let token = match token_of_link(&token) {
        Ok(token) => token,
        Err(error) => return standalone::login(&app, &origin, Some(&error.to_string())),
    };
    let Some(session) = app.sessions.redeem_link(&token) else {
        return standalone::login(
            &app,
            &origin,
            Some("This link has been used or has expired. Run the command again for a new one."),
        );
    };
    app.node.log_access(&session.user, "login", "with a link").await;

    // A redirect would lose the SameSite cookie if the link was clicked on another site, such as a web terminal.
    let headers = [(SET_COOKIE, cookie::set(&app, &headers, &session.token)), (REFRESH, "0; url=/".to_owned())];
    (headers, standalone::page(&app, "Logged in", html! { h1 { "Logged in" } a href="/" { "Continue" } }))
        .into_response()
}

pub async fn log_out(headers: HeaderMap, page: Page) -> Response {
    page.session.close();
    let expired = format!("{}; Max-Age=0", cookie::set(&page.app, &headers, ""));
    ([(SET_COOKIE, expired)], Redirect::to("/login")).into_response()
}
