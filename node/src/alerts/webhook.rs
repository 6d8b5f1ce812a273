//! One signed POST, over TLS or not. Redirects are not followed. A URL's path may be a secret, and is never logged.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::signature::Secret;
use super::unix_time;

/// From the first packet to the head of the answer.
const DEADLINE: Duration = Duration::from_secs(10);

/// Where to post.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    /// The name that the server's certificate must have. `None` without TLS.
    tls_name: Option<ServerName<'static>>,
    /// As the `Host` header has it.
    authority: String,
    host: String,
    port: u16,
    path: String,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target").field("authority", &self.authority).finish_non_exhaustive()
    }
}

/// What is wrong with a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("it is not a URL such as https://hooks.example.com/path")]
    NotAUrl,
    #[error("it must begin with https:// or http://")]
    Scheme,
    #[error("a user name in it is not sent; use a secret path")]
    UserName,
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Self, TargetError> {
        let uri: Uri = text.parse().map_err(|_| TargetError::NotAUrl)?;
        let authority = uri.authority().ok_or(TargetError::NotAUrl)?;
        let (uses_tls, default_port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err(TargetError::Scheme),
        };
        if authority.as_str().contains('@') {
            return Err(TargetError::UserName);
        }
        let host = authority.host();
        // `Uri` accepts a port that is not a number.
        if host.is_empty() || (authority.as_str().len() > host.len() && authority.port_u16().is_none()) {
            return Err(TargetError::NotAUrl);
        }
        let host = host.trim_matches(['[', ']']).to_owned();
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            tls_name: uses_tls.then(|| host.clone().try_into()).transpose().map_err(|_| TargetError::NotAUrl)?,
            authority: authority.to_string(),
            host,
            port: authority.port_u16().unwrap_or(default_port),
            path: format!("{}{query}", uri.path()),
        })
    }
}

impl Target {
    pub fn authority(&self) -> &str {
        &self.authority
    }

    pub fn path(&self) -> &str {
        &self.path
    }

    pub fn uses_tls(&self) -> bool {
        self.tls_name.is_some()
    }

    pub fn is_loopback(&self) -> bool {
        self.host.parse().map_or(self.host == "localhost", |address: IpAddr| address.is_loopback())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum PostError {
    #[error("no answer within {} s", DEADLINE.as_secs())]
    Deadline,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error("it answered {0}")]
    Status(StatusCode),
}

impl PostError {
    /// Whether any other post would fail too, because the server is down, overloaded or not trusted.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Status(status) => matches!(status.as_u16(), 429 | 502..=504),
            _ => true,
        }
    }
}

pub struct Client {
    tls: TlsConnector,
    secret: Secret,
}

impl Client {
    pub fn new(authorities: RootCertStore, secret: Secret) -> Result<Self, rustls::Error> {
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(authorities)
            .with_no_client_auth();
        Ok(Self { tls: Arc::new(config).into(), secret })
    }

    /// Posts on a connection of its own.
    pub async fn post(&self, target: &Target, id: &str, content_type: &str, body: Bytes) -> Result<(), PostError> {
        let time = unix_time();
        let request = Request::builder()
            .method(Method::POST)
            .uri(&target.path)
            .header(HOST, &target.authority)
            .header(CONTENT_TYPE, content_type)
            .header(USER_AGENT, concat!("keyless/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", id)
            .header("webhook-timestamp", time)
            .header("webhook-signature", self.secret.sign(id, time, &body))
            .body(Full::new(body))?;
        let posted = async {
            let stream = TcpStream::connect((target.host.as_str(), target.port)).await?;
            match &target.tls_name {
                Some(name) => exchange(self.tls.connect(name.clone(), stream).await?, request).await,
                None => exchange(stream, request).await,
            }
        };
        tokio::time::timeout(DEADLINE, posted).await.unwrap_or(Err(PostError::Deadline))
    }
}

async fn exchange<S>(stream: S, request: Request<Full<Bytes>>) -> Result<(), PostError>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // Ends with this function, however that ends.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let status = sender.send_request(request).await?.status();
    if status.is_success() { Ok(()) } else { Err(PostError::Status(status)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_checked_at_the_start() {
        for (text, expected) in [
            ("http://[::1]:8080/hook?key=1", ("::1", 8080, "/hook?key=1", false)),
            ("http://localhost", ("localhost", 80, "/", false)),
            ("https://hooks.example?key=1", ("hooks.example", 443, "/?key=1", true)),
        ] {
            let target: Target = text.parse().unwrap();
            assert_eq!((target.host.as_str(), target.port, target.path(), target.uses_tls()), expected);
        }
        for (text, error) in [
            ("", TargetError::NotAUrl),
            ("/hook", TargetError::NotAUrl),
            ("http://host:x/", TargetError::NotAUrl),
            ("ftp://host/", TargetError::Scheme),
            ("http://user:pass@host/", TargetError::UserName),
        ] {
            assert_eq!(text.parse::<Target>(), Err(error), "{text}");
        }
    }
}
