//! Name lookups and outgoing connections: direct, through a SOCKS5 proxy, or through the I2P bridge.
//!
//! The owner runs each as a task, except a dial that an RPC call awaits and that ends at once. Follows Core's `ConnectNode`.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rand::seq::SliceRandom;
use socket2::{Domain, Socket, Type};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::config::{Proxies, Proxy};
use super::i2p;
use super::net_addr::{Net, NetAddr};
use super::stream::{self, Stream};

/// Addresses tried for one name.
const MAX_RESOLVED: usize = 256;
/// Addresses taken from one DNS seed, so that no single seed fills the address book.
const MAX_FROM_SEED: usize = 32;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// An open outgoing connection.
#[derive(Debug)]
pub(crate) struct Dialed {
    pub(crate) stream: Stream,
    /// Unknown for a name that a proxy looked up.
    pub(crate) remote: Option<NetAddr>,
    /// Our end, where the socket does not know it.
    pub(crate) me: Option<NetAddr>,
    /// Has to live as long as the connection.
    pub(crate) session: Option<Box<i2p::Session>>,
    /// The addresses of a name that were tried and failed.
    pub(crate) failed: Vec<NetAddr>,
}

/// Why a dial failed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct DialError {
    text: String,
    /// The proxy is at fault.
    pub(crate) by_proxy: bool,
    /// An unused I2P session, for the next dial.
    pub(crate) session: Option<Box<i2p::Session>>,
    /// The addresses of a name that were tried and failed.
    pub(crate) failed: Vec<NetAddr>,
}

impl DialError {
    fn of_node(reason: impl ToString) -> Self {
        Self { text: reason.to_string(), by_proxy: false, session: None, failed: Vec::new() }
    }
}

/// How to reach a node.
#[derive(Debug)]
pub(crate) enum Route {
    /// Through the proxy if there is one, else directly.
    Address(NetAddr, Option<Proxy>),
    /// `host:port`, looked up by the proxy.
    ProxiedName(String, Proxy),
    /// `host:port`, looked up on this machine.
    Name(String, Box<NameRules>),
    I2p(i2p::Way, NetAddr),
}

/// The owner's state that applies to the results of a lookup.
#[derive(Debug, Default)]
pub(crate) struct NameRules {
    pub(crate) proxies: Proxies,
    pub(crate) cjdns_reachable: bool,
    /// A name with one of these addresses is not dialed.
    pub(crate) connected: Vec<NetAddr>,
}

/// The SOCKS5 proxy for an address. Private and local addresses have none.
pub(crate) fn proxy_for<'a>(proxies: &'a Proxies, address: &NetAddr) -> Option<&'a Proxy> {
    proxies.of(address.net()).filter(|_| address.is_routable() && address.net() != Net::I2p)
}

/// Connects. Each TCP connection, to a node or a SOCKS5 proxy, has `deadline` to open.
pub(crate) async fn dial(route: Route, deadline: Duration) -> Result<Dialed, DialError> {
    match route {
        Route::Address(address, proxy) => to_address(address, proxy.as_ref(), deadline).await,
        Route::ProxiedName(name, proxy) => {
            let parts = name.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
            let (host, port) = parts.ok_or_else(|| DialError::of_node("invalid port"))?;
            let stream = through(&proxy, host, port, deadline).await?;
            Ok(Dialed { stream, remote: None, me: None, session: None, failed: Vec::new() })
        }
        Route::Name(name, rules) => to_any(&node_addresses(name).await?, &rules, deadline).await,
        Route::I2p(way, address) => match i2p::dial(way, &address).await {
            Ok(i2p::Connected { stream, me, session }) => Ok(Dialed {
                stream: Stream::Tcp(stream),
                remote: Some(address),
                me: Some(me),
                session,
                failed: Vec::new(),
            }),
            Err((error, session)) => {
                Err(DialError { text: error.to_string(), by_proxy: error.is_of_bridge(), session, failed: Vec::new() })
            }
        },
    }
}

/// Tries the addresses of one name in order.
async fn to_any(found: &[SocketAddr], rules: &NameRules, deadline: Duration) -> Result<Dialed, DialError> {
    let mut last = DialError::of_node("the name has no address");
    let mut failed = Vec::new();
    for address in checked(found, rules)? {
        match to_address(address, proxy_for(&rules.proxies, &address), deadline).await {
            Ok(dialed) => return Ok(Dialed { failed, ..dialed }),
            Err(error) => last = error,
        }
        if !last.by_proxy {
            failed.push(address);
        }
    }
    Err(DialError { failed, ..last })
}

/// Refuses a name if any of its addresses is invalid or already connected.
fn checked(found: &[SocketAddr], rules: &NameRules) -> Result<Vec<NetAddr>, DialError> {
    let check = |socket: &SocketAddr| {
        let address = NetAddr::from(*socket).as_cjdns(rules.cjdns_reachable);
        if !address.is_valid() {
            Err(DialError::of_node(format!("the name resolves to the invalid address {address}")))
        } else if rules.connected.contains(&address) {
            Err(DialError::of_node(format!("already connected to {address}")))
        } else {
            Ok(address)
        }
    };
    found.iter().map(check).collect()
}

async fn to_address(address: NetAddr, proxy: Option<&Proxy>, deadline: Duration) -> Result<Dialed, DialError> {
    let stream = match (proxy, address.socket()) {
        (Some(proxy), _) => through(proxy, &address.host(), address.port(), deadline).await?,
        (None, Some(socket)) => {
            let opened = timeout(deadline, open(socket)).await;
            Stream::Tcp(opened.map_err(|_| DialError::of_node("timeout"))?.map_err(DialError::of_node)?)
        }
        (None, None) => return Err(DialError::of_node("its network needs a proxy")),
    };
    Ok(Dialed { stream, remote: Some(address), me: None, session: None, failed: Vec::new() })
}

/// Like [`TcpStream::connect`], but done at the first poll if the system connects at once, as it does within one machine.
async fn open(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    if let Err(error) = socket.connect(&address.into())
        && error.raw_os_error() != Some(libc::EINPROGRESS)
    {
        return Err(error);
    }

    let stream = TcpStream::from_std(socket.into())?;
    if stream.peer_addr().is_err() {
        stream.writable().await?;
    }
    stream.take_error()?.map_or(Ok(stream), Err)
}

async fn through(proxy: &Proxy, host: &str, port: u16, deadline: Duration) -> Result<Stream, DialError> {
    let opened = stream::through_within(proxy, host, port, deadline).await;
    opened.map_err(|error| DialError {
        by_proxy: error.is_of_proxy(),
        text: error.to_string(),
        session: None,
        failed: Vec::new(),
    })
}

async fn resolve(name: impl tokio::net::ToSocketAddrs, limit: usize) -> Result<Vec<SocketAddr>, DialError> {
    match timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(name)).await {
        Ok(found) => Ok(found.map_err(DialError::of_node)?.take(limit).collect()),
        Err(_) => Err(DialError::of_node("the name lookup timed out")),
    }
}

/// Looks up a node. The order is random, so that the resolver does not choose the peer.
async fn node_addresses(name: impl tokio::net::ToSocketAddrs) -> Result<Vec<SocketAddr>, DialError> {
    let mut found = resolve(name, MAX_RESOLVED).await?;
    found.shuffle(&mut rand::thread_rng());
    Ok(found)
}

/// Looks up a DNS seed. A failure gives an empty answer.
pub(crate) async fn seed_addresses(seed: impl tokio::net::ToSocketAddrs) -> Vec<SocketAddr> {
    resolve(seed, MAX_FROM_SEED).await.unwrap_or_default()
}

#[cfg(test)]
mod tests;
