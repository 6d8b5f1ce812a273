//! Which nodes are dialed, and when. Every dial ends at a listener of the test.

mod peers;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use bitcoin::p2p::ServiceFlags;
use keyless_p2p::bitcoin::config::{Proxies, Proxy};
use keyless_p2p::bitcoin::{AddressBook, AddressSource, Config, ConnectionType, Gossip, Net, NetAddr, Outbound};

use super::client::Client;
use super::twin::wall;
use super::{DEADLINE, Node, until};

const ONION: &str = "pg6mmjiyjmcrsslvykfwnntlaru7p5svn6y2ymmju6nubxndf4pscryd.onion";
/// A host that no rule excludes. A dial to it shows that the node has passed over the others.
const MARKER: &str = "250.200.0.1";

struct Listener(TcpListener);

impl Listener {
    fn open() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    fn accept(&self) -> TcpStream {
        let mut accepted = None;
        until("the node dials", || {
            accepted = self.0.accept().ok();
            accepted.is_some()
        });
        let (stream, _) = accepted.unwrap();
        stream.set_nonblocking(false).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream
    }
}

/// A node behind a SOCKS5 proxy that answers no request, so that its dials stay under way.
struct Proxied {
    node: Node,
    proxy: Listener,
    held: Vec<TcpStream>,
}

impl Proxied {
    fn start(change: impl FnOnce(&mut Config)) -> Self {
        let proxy = Listener::open();
        let node = Node::with(|config| {
            let via = || Some(Proxy { address: proxy.address(), randomize: false });
            config.proxies = Proxies { ipv4: via(), ipv6: via(), onion: via(), names: via(), ..Proxies::default() };
            config.reachable = [Net::Ipv4, Net::Onion].into_iter().collect();
            config.outbound = Outbound::Automatic;
            change(config);
        });
        Self { node, proxy, held: Vec::new() }
    }

    fn fill_slots(&mut self) {
        for slot in 0..10 {
            let kind = if slot < 8 { ConnectionType::OutboundFullRelay } else { ConnectionType::BlockRelay };
            assert!(self.node.handle.connect(&format!("250.{slot}.0.1"), kind, false));
            self.next_dial();
        }
    }

    /// Fills the ten usual slots and makes a feeler due.
    fn feeler(mut self, collision: &str) -> Self {
        self.fill_slots();
        self.node.chain.set_collision(entry(collision));
        self.learn(&[entry(MARKER)]);
        self.node.chain.set_time(wall() + Duration::from_secs(2 * 60 * 60));
        self
    }

    fn learn(&self, entries: &[Gossip]) {
        self.node.chain.book_learn(entries, AddressSource::Name("test"), Duration::ZERO);
    }

    /// The host of the next dial.
    fn next_dial(&mut self) -> String {
        let mut stream = self.proxy.accept();
        stream.read_exact(&mut [0; 3]).unwrap();
        stream.write_all(&[5, 0]).unwrap();
        let mut request = [0; 5];
        stream.read_exact(&mut request).unwrap();
        let mut host = vec![0; usize::from(request[4])];
        stream.read_exact(&mut host).unwrap();
        stream.read_exact(&mut [0; 2]).unwrap();
        self.held.push(stream);
        String::from_utf8(host).unwrap()
    }

    /// Lets the latest dial connect.
    fn complete_dial(&mut self) {
        let before = self.node.handle.peers().len();
        self.held.last_mut().unwrap().write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).unwrap();
        until("the dial connects", || self.node.handle.peers().len() > before);
    }

    /// The marker is dialed next, although `excluded` is drawn fifty times as often.
    fn assert_skips(&mut self, excluded: Gossip) {
        self.learn(&[excluded; 50]);
        self.learn(&[entry(MARKER)]);
        assert_eq!(self.next_dial(), MARKER);
    }
}

fn entry(text: &str) -> Gossip {
    let services = ServiceFlags::NETWORK | ServiceFlags::WITNESS;
    Gossip { time: 1, services, address: NetAddr::parse(text, 8333).unwrap() }
}

#[test]
fn a_dial_under_way_holds_its_network_group() {
    let mut net = Proxied::start(|_| {});
    net.learn(&[entry("250.1.1.1")]);
    assert_eq!(net.next_dial(), "250.1.1.1");
    net.assert_skips(entry("250.1.2.1"));
}

#[test]
fn a_host_is_not_dialed_on_a_second_port() {
    for connected in [false, true] {
        let mut net = Proxied::start(|_| {});
        net.learn(&[entry(&format!("{ONION}:8333"))]);
        assert_eq!(net.next_dial(), ONION);
        if connected {
            net.complete_dial();
        }
        net.assert_skips(entry(&format!("{ONION}:8334")));
    }
}

#[test]
fn own_banned_and_useless_hosts_are_not_dialed() {
    let host = entry("250.1.1.1");
    Proxied::start(|config| config.external = vec![entry("250.1.1.1:9000").address]).assert_skips(host);
    Proxied::start(|_| {}).assert_skips(Gossip { services: ServiceFlags::NETWORK, ..host });
    let mut net = Proxied::start(|_| {});
    assert!(net.node.handle.ban("250.1.0.0/16".parse().unwrap(), 0, true));
    net.assert_skips(host);
}

#[test]
fn a_failure_counts_only_once_two_groups_are_connected() {
    for connected in [false, true] {
        let mut net = Proxied::start(|_| {});
        for host in ["250.1.0.1", "250.2.0.1", MARKER] {
            net.learn(&[entry(host)]);
            assert_eq!(net.next_dial(), host);
            if connected && host != MARKER {
                net.complete_dial();
            }
        }
        drop(net.held.pop());
        until("the attempt is noted", || net.node.chain.attempts().contains(&(entry(MARKER).address, connected)));
    }
}

#[test]
fn a_feeler_tests_a_collision_first_but_only_on_a_reachable_network() {
    assert_eq!(Proxied::start(|_| {}).feeler("250.100.0.1").next_dial(), "250.100.0.1");
    assert_eq!(Proxied::start(|_| {}).feeler("[4000::1]:8333").next_dial(), MARKER);
}

#[test]
fn a_collision_with_a_connected_host_marks_it_good() {
    // The peer has to outlast the jump of the clock.
    let net = Proxied::start(|config| config.peer_timeout = Duration::from_secs(24 * 60 * 60));
    let same_host = Listener::open();
    let _peer = Client::ready(net.node.address());
    let collision = same_host.address();
    let net = net.feeler(&collision);
    until("it is marked", || net.node.chain.good().contains(&entry(&collision).address));
}

#[test]
fn behind_a_proxy_seeds_are_dialed_one_at_a_time_with_v2() {
    let mut net = Proxied::start(|config| config.dns_seeds = vec!["a.invalid".into(), "b.invalid".into()]);
    let first = net.next_dial();
    net.learn(&[entry(MARKER)]);
    assert_eq!(net.next_dial(), MARKER);
    drop(net.held.remove(0));
    let mut seeds = [first, net.next_dial()];
    seeds.sort();
    assert_eq!(seeds, ["a.invalid", "b.invalid"]);
    net.complete_dial();
    let peer = &net.node.handle.peers()[0];
    assert_eq!((peer.connection_type, peer.transport), (ConnectionType::AddrFetch, "detecting"));
}

#[test]
fn seeds_are_not_dialed_with_connect_or_without_a_slot() {
    for (outbound, max_connections) in [(Outbound::Only(Vec::new()), 125), (Outbound::Automatic, 0)] {
        let mut net = Proxied::start(|config| {
            config.dns_seeds = vec!["seed.invalid".into()];
            config.added = vec![MARKER.into()];
            (config.outbound, config.max_connections) = (outbound, max_connections);
        });
        for _ in 0..3 {
            assert_eq!(net.next_dial(), MARKER);
            net.held.clear();
        }
    }
}

#[test]
fn a_seed_given_as_an_address_is_dialed_even_without_dns() {
    let seed = Listener::open();
    let node = Node::with(|config| {
        config.outbound = Outbound::Automatic;
        config.dns_seeds = vec![seed.address()];
        config.dns = false;
    });
    let _stream = seed.accept();
    until("it is a peer", || !node.handle.peers().is_empty());
    assert_eq!(node.handle.peers()[0].connection_type, ConnectionType::AddrFetch);
}

#[test]
fn a_dns_seed_is_asked_even_without_dns() {
    let node = Node::with(|config| {
        // The standard library rejects a name with a NUL byte before it calls the resolver, so no query is sent.
        config.dns_seeds = vec!["seed\0.invalid".into()];
        config.dns = false;
    });
    until("the lookup is over", || node.chain.calls().source_name.is_some());
    assert_eq!(node.chain.calls().source_name.unwrap(), "x9.seed\0.invalid");
}

#[test]
fn a_name_is_looked_up_only_with_dns() {
    for dns in [true, false] {
        let peer = Listener::open();
        let node = Node::with(|config| (config.dns, config.max_connections) = (dns, 1));
        let name = peer.address().replace("127.0.0.1", "localhost");
        assert!(node.handle.connect(&name, ConnectionType::OutboundFullRelay, false));
        // The only slot is still free if no dial began.
        assert_eq!(node.handle.connect(&peer.address(), ConnectionType::OutboundFullRelay, false), !dns);
        until("one of them connects", || node.handle.peers().len() == 1);
    }
}

#[test]
fn an_added_node_that_hangs_up_is_redialed_ever_more_slowly() {
    let (node, full) = (Node::start(), Listener::open());
    let started = Instant::now();
    assert!(node.handle.add_node(&full.address(), false));
    for _ in 0..4 {
        drop(full.accept());
    }
    assert!(started.elapsed() >= Duration::from_millis(500 + 1_000 + 2_000));
}

#[test]
fn added_nodes_have_eight_slots_of_their_own() {
    let mut net = Proxied::start(|_| {});
    for host in 1..=8 {
        net.node.handle.onetry(&format!("250.1.0.{host}"), false);
        net.next_dial();
        net.complete_dial();
    }
    for host in 1..=9 {
        assert!(net.node.handle.add_node(&format!("250.2.0.{host}"), false));
    }
    for _ in 0..8 {
        assert!(net.next_dial().starts_with("250.2.0."));
    }
    assert_eq!(net.node.handle.peers().len(), 8);
    net.learn(&[entry(MARKER)]);
    assert_eq!(net.next_dial(), MARKER);
}
