//! Whom to call: nodes that are to stay connected, and calls under way.

mod redial;

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use bitcoin::p2p::ServiceFlags;
use futures::FutureExt as _;
use rand::Rng;
use tokio::sync::oneshot;

use super::Owner;
use super::connections::{Call, SAVE_INTERVAL, rebroadcast_wait};
use super::seeding::Seeding;
use crate::bitcoin::command::{Attempt, NoRoom};
use crate::bitcoin::config::{Config, Outbound};
use crate::bitcoin::connect::{self, DialError, Dialed, NameRules, Route};
use crate::bitcoin::handle::{AddedNode, ConnectionType};
use crate::bitcoin::i2p;
use crate::bitcoin::net_addr::{Gossip, Net, NetAddr};
use crate::bitcoin::peer::Peer;
use crate::bitcoin::permissions::Permissions;
use crate::bitcoin::socket::{self, SocketEvent};
use crate::bitcoin::transport::Opening;
use redial::{MAX_ADDNODE_PAUSE, MAX_CONNECT_PAUSE, Redial};

/// Core's `MAX_ADDNODE_CONNECTIONS`.
const MAX_ADDNODE: usize = 8;
/// Dials running at once.
const MAX_DIALS: usize = 32;
/// Nodes that may be added; Core sets no limit, we do.
const MAX_ADDED: usize = 1_024;
/// A feeler waits up to this long, so that its timing does not follow our loop.
const FEELER_JITTER: Duration = Duration::from_secs(1);
/// Between two looks for a new peer of our own choice.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Kept {
    node: String,
    v2: bool,
    /// `None` for a host name.
    target: Option<NetAddr>,
    redial: Redial,
    /// Named by `-addnode` or `addnode`, not by `-connect`.
    added: bool,
}

impl Kept {
    fn new(config: &Config, node: &str, v2: bool, added: bool, now: Instant) -> Self {
        let redial = Redial::new(now, if added { MAX_ADDNODE_PAUSE } else { MAX_CONNECT_PAUSE });
        Self { node: node.to_owned(), v2, target: address_of(config, node), redial, added }
    }

    fn matches(&self, peer: &Peer) -> bool {
        peer.name == self.node || Some(peer.target) == self.target
    }
}

/// The address that `node` spells, unless it is a host name. fc00::/8 is cjdns where that is reachable.
fn address_of(config: &Config, node: &str) -> Option<NetAddr> {
    let default_port = if node.ends_with(".i2p") { i2p::PORT } else { config.default_port };
    let address = NetAddr::parse(&socket::with_port(node, default_port), default_port)?;
    Some(address.as_cjdns(config.reachable.has(Net::Cjdns)))
}

/// The delay before an automatic dial.
fn jitter(kind: ConnectionType) -> Option<Duration> {
    (kind == ConnectionType::Feeler).then(|| rand::thread_rng().gen_range(Duration::ZERO..FEELER_JITTER))
}

#[derive(Debug)]
struct Pending {
    node: String,
    kind: ConnectionType,
    v2: bool,
    /// Where it is an address.
    target: Option<NetAddr>,
    /// As listed in the address book.
    services: ServiceFlags,
    /// A failure counts against the address in the book.
    count_failure: bool,
    /// Of an [`Attempt`].
    caller: Option<oneshot::Sender<NoRoom>>,
}

/// Who is being called, and who is to be called.
#[derive(Debug)]
pub(super) struct Dials {
    kept: Vec<Kept>,
    pending: HashMap<u64, Pending>,
    /// Attempts that wait for a free slot, or for the end of another dial of their node.
    queued: VecDeque<Attempt>,
    next_ticket: u64,
    next_search: Instant,
    pub(super) seeding: Seeding,
    pub(super) next_rebroadcast: Instant,
    pub(super) next_save: Instant,
}

impl Dials {
    pub(super) fn new(config: &Config, now: Instant, clock: Duration) -> Self {
        let kept = |node: &String, added| Kept::new(config, node, config.v2_transport, added, now);
        let mut list: Vec<Kept> = config.added.iter().map(|node| kept(node, true)).collect();
        if let Outbound::Only(nodes) = &config.outbound {
            list.extend(nodes.iter().map(|node| kept(node, false)));
        }
        list.truncate(MAX_ADDED);
        Self {
            kept: list,
            pending: HashMap::new(),
            queued: VecDeque::new(),
            next_ticket: 0,
            next_search: now,
            seeding: Seeding::new(config, now, clock),
            next_rebroadcast: now + rebroadcast_wait(),
            next_save: now + SAVE_INTERVAL,
        }
    }

    /// Addresses that are being dialed, with their services.
    pub(super) fn targets(&self, kind: ConnectionType) -> impl Iterator<Item = Gossip> + '_ {
        let of_kind = self.pending.values().filter(move |dial| dial.kind == kind);
        of_kind.filter_map(|dial| Some(Gossip { time: 0, services: dial.services, address: dial.target? }))
    }

    pub(super) fn is_dialing(&self, kind: ConnectionType) -> bool {
        self.pending.values().any(|dial| dial.kind == kind)
    }

    fn is_dialing_node(&self, node: &str) -> bool {
        self.pending.values().any(|dial| dial.node == node)
    }

    /// Takes the oldest queued attempt that can start now.
    fn next_attempt(&mut self) -> Option<Attempt> {
        if self.pending.len() >= MAX_DIALS {
            return None;
        }
        let index = self.queued.iter().position(|attempt| !self.is_dialing_node(&attempt.node))?;
        self.queued.remove(index)
    }

    /// On any port.
    pub(super) fn is_dialing_host(&self, address: &NetAddr) -> bool {
        self.pending.values().any(|dial| dial.target.map(NetAddr::without_port) == Some(address.without_port()))
    }
}

impl Owner {
    pub(super) fn count(&self, kind: ConnectionType) -> usize {
        self.peers.values().filter(|peer| peer.kind == kind).count()
            + self.dials.pending.values().filter(|dial| dial.kind == kind).count()
    }

    fn is_connected_to(&self, node: &str, target: Option<NetAddr>) -> bool {
        self.peers.values().any(|peer| peer.name == node || Some(peer.target) == target)
            || self.dials.is_dialing_node(node)
    }

    /// Whether the operator added this address, or its host without a port.
    pub(super) fn is_added(&self, address: &NetAddr) -> bool {
        let host = address.host();
        self.dials.kept.iter().any(|kept| kept.target == Some(*address) || kept.node == host)
    }

    /// `None` if the options leave no way to reach the address.
    fn route_to_address(&mut self, address: NetAddr, kind: ConnectionType) -> Option<Route> {
        if address.net() == Net::I2p {
            return self.i2p_way(kind).map(|way| Route::I2p(way, address));
        }
        let proxy = if kind == ConnectionType::PrivateBroadcast {
            Some(self.private_proxy(address.net())?)
        } else {
            connect::proxy_for(&self.config.proxies, &address)
        };
        (proxy.is_some() || address.net() != Net::Onion).then(|| Route::Address(address, proxy.cloned()))
    }

    fn route_to_name(&self, node: &str) -> Option<Route> {
        let name = socket::with_port(node, self.config.default_port);
        if let Some(proxy) = &self.config.proxies.names {
            return Some(Route::ProxiedName(name, proxy.clone()));
        }
        if !self.config.dns {
            tracing::debug!(target: "net", "Not looking up {node}, as -dns=0 forbids it");
            return None;
        }
        let rules = NameRules {
            proxies: self.config.proxies.clone(),
            cjdns_reachable: self.config.reachable.has(Net::Cjdns),
            connected: self.peers.values().map(|peer| peer.target).collect(),
        };
        Some(Route::Name(name, Box::new(rules)))
    }

    /// Whether one more of a kind may be called; what the operator named by `onetry` or `-addnode` has no limit here.
    pub(super) fn has_room(&self, kind: ConnectionType) -> bool {
        let of_kind = match kind {
            ConnectionType::Inbound => return false,
            ConnectionType::Manual | ConnectionType::PrivateBroadcast => return true,
            ConnectionType::OutboundFullRelay => self.count(kind) < self.config.max_full_relay(),
            ConnectionType::BlockRelay => self.count(kind) < self.config.max_block_relay(),
            ConnectionType::Feeler | ConnectionType::AddrFetch => true,
        };
        of_kind && self.chosen() < self.config.max_chosen()
    }

    /// Outbound peers that the operator did not name, connected or called.
    pub(super) fn chosen(&self) -> usize {
        let counts =
            |kind| !matches!(kind, ConnectionType::Inbound | ConnectionType::Manual | ConnectionType::PrivateBroadcast);
        self.peers.values().filter(|peer| counts(peer.kind)).count()
            + self.dials.pending.values().filter(|dial| counts(dial.kind)).count()
    }

    /// Calls a node. False if too many are being called.
    pub(super) fn start_dial(&mut self, node: &str, kind: ConnectionType, v2: bool) -> bool {
        if self.dials.pending.len() >= MAX_DIALS {
            return false;
        }
        self.dial(node, kind, v2, false);
        true
    }

    pub(super) fn queue_attempt(&mut self, attempt: Attempt) {
        self.dials.queued.push_back(attempt);
        self.start_attempts();
    }

    fn start_attempts(&mut self) {
        while let Some(Attempt { node, kind, v2, caller }) = self.dials.next_attempt() {
            if !self.has_room(kind) {
                // A caller that no longer waits is no error.
                let _ = caller.send(NoRoom);
                continue;
            }

            let target = address_of(&self.config, &node);
            let services = ServiceFlags::NONE;
            self.launch(Pending { node, kind, v2, target, services, count_failure: false, caller: Some(caller) }, None);
        }
    }

    /// Calls it, unless it is connected. With `count_failure` the address book takes note of a failure.
    pub(super) fn dial(&mut self, node: &str, kind: ConnectionType, v2: bool, count_failure: bool) {
        let (target, services) = (address_of(&self.config, node), ServiceFlags::NONE);
        self.launch(Pending { node: node.to_owned(), kind, v2, target, services, count_failure, caller: None }, None);
    }

    /// Dials an anchor or an entry of the address book, with v2 only if the entry offers it.
    pub(super) fn dial_entry(&mut self, entry: Gossip, kind: ConnectionType, count_failure: bool) {
        let Gossip { address, services, .. } = entry;
        let v2 = self.config.v2_transport && services.has(ServiceFlags::P2P_V2);
        let dial = Pending {
            node: address.to_string(),
            kind,
            v2,
            target: Some(address),
            services,
            count_failure,
            caller: None,
        };
        self.launch(dial, jitter(kind));
    }

    fn launch(&mut self, dial: Pending, delay: Option<Duration>) {
        let Pending { ref node, kind, v2, target, .. } = dial;
        if !self.active || self.is_connected_to(node, target) || self.dials.pending.len() >= MAX_DIALS {
            return;
        }
        let hidden = target.filter(|address| address.net() == Net::I2p);
        if let Some(address) = hidden.filter(|address| address.port() != i2p::PORT) {
            tracing::debug!(
                target: "i2p",
                "Error connecting to {address}, connection refused due to arbitrary port {}", address.port()
            );
            return;
        }
        tracing::debug!(
            target: "net",
            "trying {} connection ({}) to {node}, lastseen=0.0hrs", if v2 { "v2" } else { "v1" }, kind.name()
        );
        let route = match target {
            Some(address) => self.route_to_address(address, kind),
            None => self.route_to_name(node),
        };
        let Some(route) = route else {
            tracing::debug!(target: "net", "no way to reach {node}");
            return;
        };
        let ticket = self.dials.next_ticket;
        self.dials.next_ticket += 1;
        let has_caller = dial.caller.is_some();
        self.dials.pending.insert(ticket, dial);

        let deadline = self.config.connect_timeout;
        let mut dialing = Box::pin(async move {
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            connect::dial(route, deadline).await
        });
        // A loopback connection opens in less time than a task needs to start and report back.
        if has_caller && let Some(result) = self.poll_once(&mut dialing) {
            return self.end_dial(ticket, result);
        }

        let events = self.events_in.clone();
        self.runtime.spawn(async move {
            let result = dialing.await;
            let _ = events.send(SocketEvent::Dialed { ticket, result }).await;
        });
    }

    fn poll_once<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let _sockets = self.runtime.enter();
        future.now_or_never()
    }

    pub(super) fn dialed(&mut self, ticket: u64, result: Result<Dialed, DialError>) {
        self.end_dial(ticket, result);
        self.start_attempts();
    }

    fn end_dial(&mut self, ticket: u64, result: Result<Dialed, DialError>) {
        let Some(mut dial) = self.dials.pending.remove(&ticket) else { return };
        let caller = dial.caller.take();
        self.finish_dial(dial, result);

        // Publish before any caller returns, because its next read may take the last status at once.
        if caller.is_some() || !self.dials.queued.is_empty() {
            self.publish_status(None);
        }
        drop(caller);
    }

    fn finish_dial(&mut self, dial: Pending, result: Result<Dialed, DialError>) {
        for address in result.as_ref().map_or_else(|error| &error.failed, |dialed| &dialed.failed) {
            self.chain.book_attempt(address, dial.count_failure);
        }
        // A proxy that is not there says nothing about the node.
        let reached_proxy = result.as_ref().err().is_none_or(|error| !error.by_proxy);
        let target = dial.target.or(result.as_ref().ok().and_then(|dialed| dialed.remote));
        if let Some(target) = target.filter(|_| reached_proxy) {
            self.chain.book_attempt(&target, dial.count_failure);
        }
        let private = dial.kind == ConnectionType::PrivateBroadcast;
        let Dialed { stream, me, session, .. } = match result {
            Ok(connected) => connected,
            Err(mut error) => {
                self.hidden.keep_session(error.session.take());
                if dial.kind == ConnectionType::Manual {
                    tracing::info!("connect() to {} failed: {error}", dial.node);
                } else if error.by_proxy && target.is_none_or(|address| address.net() != Net::I2p) {
                    tracing::info!("{error}");
                } else {
                    tracing::debug!(target: "net", "connect() to {} failed: {error}", dial.node);
                }
                if private {
                    self.private_failed(&dial.node);
                }
                return;
            }
        };
        if !self.active {
            return;
        }
        if let Some(address) = target.filter(|address| self.peers.values().any(|peer| peer.target == *address)) {
            tracing::info!("Not opening a connection to {}, already connected to {address}", dial.node);
            return;
        }
        if let Some(kept) = self.dials.kept.iter_mut().find(|kept| kept.node == dial.node) {
            kept.redial.on_open(Instant::now());
        }
        if private {
            self.private_opened(&dial.node);
        }
        let manual = target.filter(|_| dial.kind == ConnectionType::Manual);
        let granted = manual.map_or(Permissions::NONE, |address| self.config.whitelisted(&address, false));
        let permissions = self.config.resolve_implicit(granted);
        let opening = if dial.v2 { Opening::Initiate } else { Opening::V1 };
        let onion = target.is_some_and(|address| address.net() == Net::Onion);
        let call = Call {
            name: dial.node,
            target,
            me,
            kind: dial.kind,
            services: dial.services,
            permissions,
            onion,
            discouraged: false,
            opening,
            session,
        };
        self.connect_stream(stream, call);
    }

    pub(super) fn add_node(&mut self, node: &str, v2: bool) -> bool {
        let new = Kept::new(&self.config, node, v2, true, Instant::now());
        let same = |kept: &Kept| kept.node == node || (new.target.is_some() && kept.target == new.target);
        let known = self.dials.kept.iter().any(|kept| kept.added && same(kept));
        if known || self.dials.kept.len() >= MAX_ADDED {
            return false;
        }
        self.dials.kept.push(new);
        true
    }

    pub(super) fn remove_node(&mut self, node: &str) -> bool {
        let before = self.dials.kept.len();
        self.dials.kept.retain(|kept| !(kept.added && kept.node == node));
        self.dials.kept.len() != before
    }

    pub(crate) fn added_nodes(&self) -> Vec<AddedNode> {
        let connected = |kept: &Kept| {
            self.peers.values().find(|peer| kept.matches(peer)).map(|peer| (peer.address, peer.is_inbound()))
        };
        self.dials
            .kept
            .iter()
            .filter(|kept| kept.added)
            .map(|kept| AddedNode { node: kept.node.clone(), connected: connected(kept) })
            .collect()
    }

    /// Dials the nodes of `-addnode` and `-connect` whose pause is over. Only added nodes use the slots for added nodes.
    fn redial(&mut self, now: Instant) {
        let mut slots = MAX_ADDNODE;
        let mut waiting: Vec<&mut Kept> = Vec::new();
        for kept in &mut self.dials.kept {
            let peer = self.peers.values().find(|peer| kept.matches(peer));
            let dialing = self.dials.pending.values().any(|dial| dial.node == kept.node);
            if peer.is_some_and(|peer| peer.ready) {
                kept.redial.on_ready(now);
            }
            if dialing || peer.is_some_and(|peer| peer.kind == ConnectionType::Manual) {
                slots = slots.saturating_sub(usize::from(kept.added));
            } else if peer.is_none() && kept.redial.due() <= now {
                waiting.push(kept);
            }
        }
        // Longest wait first, so that unreachable nodes early in the list cannot hold every slot.
        waiting.sort_by_key(|kept| kept.redial.due());
        let room = MAX_DIALS.saturating_sub(self.dials.pending.len());
        let mut due = Vec::new();
        for kept in waiting {
            if due.len() < room && (slots > 0 || !kept.added) {
                slots -= usize::from(kept.added);
                kept.redial.on_dial(now);
                due.push((kept.node.clone(), kept.v2));
            }
        }
        for (node, v2) in due {
            self.dial(&node, ConnectionType::Manual, v2, false);
        }
    }

    /// Calls who should be connected and is not.
    pub(super) fn dial_due(&mut self) {
        if !self.active {
            return;
        }
        self.dial_privately();
        let now = Instant::now();
        self.redial(now);
        if self.dials.next_search <= now {
            self.dials.next_search = now + SEARCH_INTERVAL;
            self.ask_seeds();
            if self.config.outbound == Outbound::Automatic {
                self.seed();
                self.fetch_addresses();
                self.search();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{ConnectionType, jitter};

    #[test]
    fn only_feelers_are_delayed_by_up_to_a_second() {
        let delays = (0..1_000).filter_map(|_| jitter(ConnectionType::Feeler));
        let quarters: BTreeSet<u128> = delays.map(|delay| delay.as_millis() / 250).collect();
        assert_eq!(quarters, BTreeSet::from([0, 1, 2, 3]));
        assert_eq!(jitter(ConnectionType::BlockRelay), None);
    }
}
