//! The session cookie.

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;

use crate::app::App;
use crate::guard::own_origin;
use crate::sessions::Session;

const ATTRIBUTES: &str = "Path=/; HttpOnly; SameSite=Strict";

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

/// The `Set-Cookie` header that gives the cookie this value.
pub fn set(app: &App, headers: &HeaderMap, value: &str) -> String {
    let (name, secure) = cookie_name(app, headers);
    format!("{name}={value}; {ATTRIBUTES}{secure}")
}

/// The session that a request's cookie names.
pub fn session(app: &App, headers: &HeaderMap) -> Option<Arc<Session>> {
    let (name, _) = cookie_name(app, headers);
    // Cookies of other programs on this host need not be ASCII.
    let cookies = String::from_utf8_lossy(headers.get(COOKIE)?.as_bytes());
    let pairs = cookies.split(';').filter_map(|pair| pair.trim().split_once('='));
    let session = pairs.filter(|(key, _)| *key == name).find_map(|(_, token)| app.sessions.find(token))?;

    // A login may have been completed just after its person's removal.
    (!session.proof.is_passkey() || app.node.people().logged_in(&session.proof).is_some()).then_some(session)
}
