//! Co-signer addresses, as operators write them and as the transport dials them.
//!
//! Two notations are read: multiaddresses (`/ip4/192.0.2.1/tcp/8336`, `/onion3/<name>:8336`) and the notation of
//! `bitcoin.conf` (`host`, `host:port`, `[v6]:port`). Both become a multiaddress. Nothing here looks up a name.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bitcoin::Network;
use data_encoding::BASE32_NOPAD;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use crate::bitcoin::socket::short_ipv4;
use crate::bitcoin::{Net, NetAddr, Nets};

/// The co-signer port lies this far above the port of the Bitcoin network.
const PORT_OFFSET: u16 = 3;
/// RFC 1035.
const MAX_NAME_BYTES: usize = 253;

/// The chain's default co-signer port.
pub fn default_port(network: Network) -> u16 {
    crate::bitcoin::Config::new(network).default_port.saturating_add(PORT_OFFSET)
}

/// Why a text is not a usable address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    #[error("the host is missing")]
    NoHost,
    #[error("'{0}' is neither an IP address nor a host name")]
    BadHost(String),
    #[error("'{0}' is not an address of that IP version")]
    BadIp(String),
    #[error("the port is missing")]
    NoPort,
    #[error("'{0}' is not a port from 1 to 65535")]
    BadPort(String),
    #[error("it is not a valid version 3 onion address; check it for typing errors")]
    BadOnion,
    #[error("co-signers cannot be reached through I2P")]
    I2p,
    #[error("only TCP on /ip4, /ip6, /dns, /dns4, /dns6 and /onion3 is supported")]
    Unsupported,
    #[error("{0} does not name one host; use the address at which this node reaches the co-signer")]
    NotUnicast(IpAddr),
    #[error("a listener needs an IP address of this computer")]
    NotAnIp,
    #[error("an onion address cannot be bound; listen on 127.0.0.1 and use -listenonion")]
    OnionListener,
    #[error("'{0}' is not the PeerId of this node")]
    NotOwnPeer(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Ip(IpAddr),
    /// A DNS name, and the networks whose addresses may be taken from it.
    Name(String, Nets),
    /// With `.onion`, in lower case, and with a valid checksum.
    Onion(String),
}

/// A host and a TCP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) host: Host,
    pub(crate) port: u16,
}

impl Endpoint {
    /// `None` unless the address is a host and a TCP port, and nothing else.
    pub(crate) fn of(address: &Multiaddr) -> Option<Self> {
        let (host, port) = match &address.iter().collect::<Vec<_>>()[..] {
            [Protocol::Ip4(ip), Protocol::Tcp(port)] => (Ok(Host::Ip((*ip).into())), *port),
            [Protocol::Ip6(ip), Protocol::Tcp(port)] => (Ok(Host::Ip((*ip).into())), *port),
            [Protocol::Dns(name), Protocol::Tcp(port)] => (named_host(name, &[Net::Ipv4, Net::Ipv6]), *port),
            [Protocol::Dns4(name), Protocol::Tcp(port)] => (named_host(name, &[Net::Ipv4]), *port),
            [Protocol::Dns6(name), Protocol::Tcp(port)] => (named_host(name, &[Net::Ipv6]), *port),
            [Protocol::Onion3(onion)] => (onion_host(&BASE32_NOPAD.encode(onion.hash())), onion.port()),
            _ => return None,
        };
        Some(Self { host: host.ok()?, port })
    }

    pub(crate) fn check_dialable(&self) -> Result<(), AddressError> {
        match self.host {
            Host::Ip(ip) if ip.is_unspecified() || ip.is_multicast() => Err(AddressError::NotUnicast(ip)),
            _ if self.port == 0 => Err(AddressError::BadPort(self.port.to_string())),
            _ => Ok(()),
        }
    }

    fn to_multiaddr(&self) -> Result<Multiaddr, AddressError> {
        let host = match &self.host {
            Host::Ip(ip) => Protocol::from(*ip),
            Host::Name(name, nets) if !nets.has(Net::Ipv6) => Protocol::Dns4(name.into()),
            Host::Name(name, nets) if !nets.has(Net::Ipv4) => Protocol::Dns6(name.into()),
            Host::Name(name, _) => Protocol::Dns(name.into()),
            Host::Onion(name) => {
                let text = format!("/onion3/{}:{}", name.trim_end_matches(".onion"), self.port);
                return text.parse().map_err(|_| AddressError::BadOnion);
            }
        };
        Ok(Multiaddr::from(host).with(Protocol::Tcp(self.port)))
    }
}

/// Parses the address of another member, without its PeerId.
pub fn parse_remote(text: &str, default_port: Option<u16>) -> Result<Multiaddr, AddressError> {
    let endpoint = parse(trim_pasted(text), default_port)?;
    endpoint.check_dialable()?;
    endpoint.to_multiaddr()
}

/// Parses an address to listen on. It may end in this node's own PeerId. Port 0 lets the system choose.
pub fn parse_listen(text: &str, own: &PeerId, default_port: u16) -> Result<Multiaddr, AddressError> {
    let parts = Parts::of(text);
    let is_bare = parts.address.is_none() && !text.contains("/p2p/");
    let (address, peers) =
        if is_bare { (parts.peer, [None, None]) } else { (parts.address.unwrap_or(""), parts.peers()) };
    if let Some(other) = peers.into_iter().flatten().find(|peer| peer.parse().ok() != Some(*own)) {
        return Err(AddressError::NotOwnPeer(other.to_owned()));
    }
    let Endpoint { host, port } = parse(address, Some(default_port))?;
    let ip = match host {
        Host::Ip(ip) => ip,
        Host::Name(name, nets) if name.eq_ignore_ascii_case("localhost") => {
            if nets.has(Net::Ipv4) {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            }
        }
        Host::Name(..) => return Err(AddressError::NotAnIp),
        Host::Onion(_) => return Err(AddressError::OnionListener),
    };
    Ok(from_socket(SocketAddr::new(ip, port)))
}

/// The parts of `<PeerId>`, `<PeerId>@<address>` or `<address>/p2p/<PeerId>`, unchecked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parts<'a> {
    /// The whole value if it has neither `@` nor `/p2p/`.
    pub peer: &'a str,
    pub address: Option<&'a str>,
    /// The PeerId after `/p2p/`, in a value that also has one before `@`.
    pub second_peer: Option<&'a str>,
}

impl<'a> Parts<'a> {
    pub fn of(value: &'a str) -> Self {
        let value = trim_pasted(value);
        let (before, rest) = match value.split_once('@') {
            Some((peer, rest)) => (Some(trim_pasted(peer)), trim_pasted(rest)),
            None => (None, value),
        };
        // `/ipfs/` is the older name of `/p2p/`.
        let suffixed = rest.rsplit_once("/p2p/").or_else(|| rest.rsplit_once("/ipfs/"));
        let suffixed = suffixed.map(|(address, peer)| (address, peer.trim_end_matches('/')));
        match (before, suffixed) {
            (None, None) => Self { peer: rest, address: None, second_peer: None },
            (Some(peer), None) => Self { peer, address: Some(rest), second_peer: None },
            (_, Some((address, last))) => Self {
                peer: before.unwrap_or(last),
                address: Some(address).filter(|address| !address.is_empty()),
                second_peer: before.and(Some(last)),
            },
        }
    }

    fn peers(&self) -> [Option<&'a str>; 2] {
        [Some(self.peer), self.second_peer]
    }
}

/// Removes what surrounds a value that was copied from JSON output, a web page or a chat.
pub(crate) fn trim_pasted(text: &str) -> &str {
    const QUOTES: [char; 6] = ['"', '\'', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}'];
    const INVISIBLE: [char; 2] = ['\u{200b}', '\u{feff}'];
    text.trim_matches(|c: char| c.is_whitespace() || c == ',' || QUOTES.contains(&c) || INVISIBLE.contains(&c))
}

fn parse(text: &str, default_port: Option<u16>) -> Result<Endpoint, AddressError> {
    let text = text.trim_end_matches('/');
    let (host, port) = match text.strip_prefix('/') {
        Some(multiaddr) => split_multiaddr(multiaddr)?,
        None => split_host_port(text.strip_prefix("tcp://").unwrap_or(text))?,
    };
    let port = match port {
        Some(port) => port.parse().map_err(|_| AddressError::BadPort(port.to_owned()))?,
        None => default_port.ok_or(AddressError::NoPort)?,
    };
    Ok(Endpoint { host, port })
}

/// More lenient than the `multiaddr` crate: the port is optional, and an onion address may keep its `.onion`.
fn split_multiaddr(text: &str) -> Result<(Host, Option<&str>), AddressError> {
    let (kind, host, port) = match text.split('/').collect::<Vec<_>>()[..] {
        [kind, host] => (kind, host, None),
        [kind, host, tcp, port] if tcp.eq_ignore_ascii_case("tcp") => (kind, host, Some(port)),
        _ => return Err(AddressError::Unsupported),
    };
    let bad_ip = |_| AddressError::BadIp(host.to_owned());
    let host = match kind.to_ascii_lowercase().as_str() {
        "ip4" => Host::Ip(host.parse::<Ipv4Addr>().map_err(bad_ip)?.into()),
        "ip6" => Host::Ip(host.trim_matches(['[', ']']).parse::<Ipv6Addr>().map_err(bad_ip)?.into()),
        "dns" => named_host(host, &[Net::Ipv4, Net::Ipv6])?,
        "dns4" => named_host(host, &[Net::Ipv4])?,
        "dns6" => named_host(host, &[Net::Ipv6])?,
        "onion3" => match (host.split_once(':'), port) {
            (Some((name, port)), None) => return Ok((onion_host(name)?, Some(port))),
            _ => onion_host(host)?,
        },
        _ => return Err(AddressError::Unsupported),
    };
    Ok((host, port))
}

/// As in Bitcoin Core, an IPv6 address has a port only if it is in brackets.
fn split_host_port(text: &str) -> Result<(Host, Option<&str>), AddressError> {
    let bad = || AddressError::BadHost(text.to_owned());
    if let Some(bracketed) = text.strip_prefix('[') {
        let (ip, rest) = bracketed.split_once(']').ok_or_else(bad)?;
        let port = if rest.is_empty() { None } else { Some(rest.strip_prefix(':').ok_or_else(bad)?) };
        return Ok((Host::Ip(ip.parse::<IpAddr>().map_err(|_| bad())?.to_canonical()), port));
    }
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok((Host::Ip(ip.to_canonical()), None));
    }
    match text.split_once(':') {
        Some((_, port)) if port.contains([':', '/']) => Err(bad()),
        Some((host, port)) => Ok((plain_host(host)?, Some(port))),
        None => Ok((plain_host(text)?, None)),
    }
}

fn plain_host(text: &str) -> Result<Host, AddressError> {
    let bad = || AddressError::BadHost(text.to_owned());
    if text.is_empty() {
        return Err(AddressError::NoHost);
    }
    let labels: Vec<&str> = text.strip_suffix('.').unwrap_or(text).split('.').collect();
    // No top-level domain is a number, so this is an IPv4 address or a mistake.
    if labels.last().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit())) {
        // A leading zero means octal to some readers and decimal to others.
        let is_ambiguous = labels.iter().any(|label| label.len() > 1 && label.starts_with('0'));
        return short_ipv4(text).filter(|_| !is_ambiguous).map(|ip| Host::Ip(ip.into())).ok_or_else(bad);
    }
    let is_label = |label: &&str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    if text.len() > MAX_NAME_BYTES || !labels.iter().all(is_label) {
        return Err(bad());
    }
    named_host(&text.to_ascii_lowercase(), &[Net::Ipv4, Net::Ipv6])
}

/// Names on Tor and I2P must never reach a DNS resolver (RFC 7686), in whichever notation they come.
fn named_host(name: &str, nets: &[Net]) -> Result<Host, AddressError> {
    let lower = name.trim_end_matches('.').to_ascii_lowercase();
    if name.is_empty() {
        Err(AddressError::NoHost)
    } else if lower.ends_with(".onion") {
        onion_host(&lower)
    } else if lower.ends_with(".i2p") {
        Err(AddressError::I2p)
    } else {
        Ok(Host::Name(name.to_owned(), nets.iter().copied().collect()))
    }
}

fn onion_host(name: &str) -> Result<Host, AddressError> {
    let name = format!("{}.onion", name.to_ascii_lowercase().trim_end_matches(".onion"));
    NetAddr::parse(&name, 0).map(|_| Host::Onion(name)).ok_or(AddressError::BadOnion)
}

pub(crate) fn from_socket(socket: SocketAddr) -> Multiaddr {
    Multiaddr::from(socket.ip()).with(Protocol::Tcp(socket.port()))
}

/// The IP address and port, if the address consists of these.
pub fn to_socket(address: &Multiaddr) -> Option<SocketAddr> {
    match Endpoint::of(address)? {
        Endpoint { host: Host::Ip(ip), port } => Some(SocketAddr::new(ip, port)),
        _ => None,
    }
}

/// Removes a final `/p2p/<PeerId>`.
pub(crate) fn without_peer(mut address: Multiaddr) -> Multiaddr {
    if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
        address.pop();
    }
    address
}

/// Whether the address starts with a loopback IP address.
pub fn is_loopback(address: &Multiaddr) -> bool {
    match address.iter().next() {
        Some(Protocol::Ip4(ip)) => ip.is_loopback(),
        Some(Protocol::Ip6(ip)) => ip.to_canonical().is_loopback(),
        _ => false,
    }
}

/// Whether the address is that of an onion service.
pub fn is_onion(address: &Multiaddr) -> bool {
    matches!(Endpoint::of(address), Some(Endpoint { host: Host::Onion(_), .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONION: &str = "pg6mmjiyjmcrsslvykfwnntlaru7p5svn6y2ymmju6nubxndf4pscryd";

    fn remote(text: &str) -> Result<String, AddressError> {
        parse_remote(text, Some(8336)).map(|address| address.to_string())
    }

    #[test]
    fn both_notations_give_the_same_multiaddress() {
        let cases: [(&str, &[&str]); 8] = [
            (
                "/ip4/192.0.2.1/tcp/7",
                &["192.0.2.1:7", "tcp://192.0.2.1:7", "[::ffff:192.0.2.1]:7", "/IP4/192.0.2.1/TCP/7/"],
            ),
            (
                "/ip4/192.0.2.1/tcp/8336",
                &["192.0.2.1", "/ip4/192.0.2.1", " \"192.0.2.1\",\r", "\u{feff}192.0.2.1\u{a0}"],
            ),
            ("/ip4/127.0.0.1/tcp/7", &["127.1:7"]),
            ("/ip6/2001:db8::1/tcp/7", &["[2001:DB8::1]:7", "/ip6/[2001:db8::1]/tcp/7"]),
            ("/ip6/2001:db8::1/tcp/8336", &["2001:db8::1", "[2001:db8::1]"]),
            ("/dns/b.example/tcp/7", &["b.example:7", "B.Example:7"]),
            ("/dns4/signer_2/tcp/8336", &["/dns4/signer_2"]),
            ("/dns6/b.example/tcp/7", &[]),
        ];
        for (expected, forms) in cases {
            for form in forms.iter().chain([&expected]) {
                assert_eq!(remote(form).as_deref(), Ok(expected), "{form}");
            }
        }
    }

    #[test]
    fn an_onion_address_is_never_taken_for_a_dns_name() {
        let expected = format!("/onion3/{ONION}:8336");
        for form in [
            expected.clone(),
            format!("{ONION}.onion"),
            format!("{}.ONION:8336", ONION.to_uppercase()),
            format!("{ONION}.onion.:8336"),
            format!("/onion3/{ONION}.onion:8336"),
            format!("/onion3/{ONION}/tcp/8336"),
            format!("/dns4/{ONION}.onion/tcp/8336"),
        ] {
            assert_eq!(remote(&form), Ok(expected.clone()), "{form}");
        }
        assert!(is_onion(&format!("/dns/{ONION}.onion/tcp/1").parse().unwrap()));
        assert_eq!(Endpoint::of(&"/dns/mistyped.onion/tcp/1".parse().unwrap()), None);
    }

    #[test]
    fn errors_name_the_cause() {
        let host = |text: &str| AddressError::BadHost(text.to_owned());
        let port = |text: &str| AddressError::BadPort(text.to_owned());
        let mistyped = format!("{}.onion", ONION.replacen("pg", "ph", 1));
        for (text, expected) in [
            ("", AddressError::NoHost),
            (":7", AddressError::NoHost),
            ("192.0.2.256", host("192.0.2.256")),
            ("192.0.2.010", host("192.0.2.010")),
            ("8336", host("8336")),
            ("a b.example", host("a b.example")),
            ("http://b.example", host("http://b.example")),
            ("[::1", host("[::1")),
            ("[::1]7", host("[::1]7")),
            ("b.example:", port("")),
            ("b.example:0", port("0")),
            ("b.example:65536", port("65536")),
            ("/ip4/::1/tcp/7", AddressError::BadIp("::1".to_owned())),
            ("/ip4/192.0.2.1/udp/7", AddressError::Unsupported),
            ("0.0.0.0:7", AddressError::NotUnicast(Ipv4Addr::UNSPECIFIED.into())),
            (&mistyped, AddressError::BadOnion),
            ("name.b32.i2p", AddressError::I2p),
        ] {
            assert_eq!(remote(text), Err(expected), "{text}");
        }
        assert_eq!(parse_remote("b.example", None), Err(AddressError::NoPort));
    }

    #[test]
    fn a_listener_takes_ip_addresses_and_its_own_peer_id() {
        let (own, other) = (PeerId::random(), PeerId::random());
        let listen = |text: &str| parse_listen(text, &own, 8336).map(|address| address.to_string());
        for (text, expected) in [
            ("0.0.0.0", "/ip4/0.0.0.0/tcp/8336"),
            ("127.0.0.1:0", "/ip4/127.0.0.1/tcp/0"),
            ("localhost:7", "/ip4/127.0.0.1/tcp/7"),
            ("::", "/ip6/::/tcp/8336"),
            ("[::1]:7", "/ip6/::1/tcp/7"),
            ("/ip4/10.0.0.1/tcp/7", "/ip4/10.0.0.1/tcp/7"),
            (&format!("/ip4/10.0.0.1/tcp/7/p2p/{own}"), "/ip4/10.0.0.1/tcp/7"),
        ] {
            assert_eq!(listen(text).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(listen("b.example:7"), Err(AddressError::NotAnIp));
        assert_eq!(listen(&format!("{ONION}.onion")), Err(AddressError::OnionListener));
        assert_eq!(
            listen(&format!("/ip4/10.0.0.1/tcp/7/p2p/{other}")),
            Err(AddressError::NotOwnPeer(other.to_string()))
        );
    }
}
