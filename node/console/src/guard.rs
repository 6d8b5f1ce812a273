//! The checks that every request passes before it is routed, and the security headers of every response.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, HeaderName, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use tracing::debug;

use crate::server::{App, Connection};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const HEADERS: [(&str, &str); 4] = [
    ("x-content-type-options", "nosniff"),
    // With `no-referrer`, browsers would send `Origin: null` with our own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error("This client's address is not allowed. Add it with -rpcallowip.")]
    Address,
    #[error("The console does not answer to this host name. Use localhost or the IP address that it listens on.")]
    Host,
    #[error("The request did not come from the console's own pages.")]
    Origin,
}

pub async fn check(
    State(app): State<Arc<App>>,
    Extension(connection): Extension<Arc<Connection>>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match admit(&app, connection.peer.ip(), &request) {
        Ok(()) => next.run(request).await,
        Err(refusal) => {
            debug!(target: "http", peer = %connection.peer, ?refusal, "console request refused");
            (StatusCode::FORBIDDEN, format!("{refusal}\n")).into_response()
        }
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

fn admit(app: &App, client: IpAddr, request: &Request) -> Result<(), Refusal> {
    if !app.node.admits(client) {
        return Err(Refusal::Address);
    }
    let host = header(request.headers(), HOST).ok_or(Refusal::Host)?;
    if !is_own_host(host, app.config.bind.ip()) {
        return Err(Refusal::Host);
    }
    let own_origin = match request.headers().get(ORIGIN) {
        Some(origin) => origin.as_bytes().strip_prefix(b"http://") == Some(host.as_bytes()),
        None => matches!(*request.method(), Method::GET | Method::HEAD),
    };
    if own_origin { Ok(()) } else { Err(Refusal::Origin) }
}

/// Host names other than `localhost` are refused, because their owner could rebind them to this machine. The port is
/// not checked, because a tunnel or a container may change it.
fn is_own_host(host: &str, bound: IpAddr) -> bool {
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else { return false };
    match authority.host().trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || !bound.is_loopback(),
        Err(_) => authority.host().eq_ignore_ascii_case("localhost"),
    }
}

pub fn header(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_addresses_are_own_hosts() {
        let (loopback, any) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([0, 0, 0, 0]));
        for host in ["localhost", "LOCALHOST:9", "127.0.0.1:8337", "[::1]:8337"] {
            assert!(is_own_host(host, loopback) && is_own_host(host, any), "{host}");
        }
        for host in ["", "node.example", "localhost.example", "127.0.0.1.example:8337", "node.example@localhost"] {
            assert!(!is_own_host(host, loopback) && !is_own_host(host, any), "{host}");
        }
        assert!(!is_own_host("192.0.2.7:8337", loopback) && is_own_host("192.0.2.7:8337", any));
    }
}
