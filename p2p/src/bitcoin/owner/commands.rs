//! What callers ask through the handle.

use std::net::SocketAddr;
use std::sync::mpsc::SyncSender;
use std::time::Instant;

use super::{BATCH, Owner};
use crate::bitcoin::command::{Command, Whom};
use crate::bitcoin::connection::PeerId;
use crate::bitcoin::permissions::Subnet;

impl Owner {
    /// Runs the waiting commands, and then answers the waiting readers.
    pub(crate) fn serve_callers(&mut self) {
        let request = self.inbox.status.open_request();
        for _ in 0..BATCH {
            let Some(command) = self.inbox.take_command() else { break };
            self.command(command);
        }

        if request.is_some() || self.published.is_old() {
            self.publish_status(request);
        }
    }

    /// [`Self::serve_callers`] on a caller's thread. Tells whether the owner's thread may sleep on.
    pub(crate) fn serve_borrower(&mut self) -> bool {
        self.serve_callers();
        self.tell_peer_count();
        self.has_no_work()
    }

    /// Makes a change and publishes it before answering, because the caller's next read may take the last status at once.
    fn change<T>(&mut self, reply: &SyncSender<T>, make: impl FnOnce(&mut Self) -> T) {
        let result = make(self);
        self.publish_status(None);
        // A caller that no longer waits is no error.
        let _ = reply.try_send(result);
    }

    /// [`Self::change`] for the added nodes, which no other part of the status shows.
    fn change_added_nodes(&mut self, reply: &SyncSender<bool>, make: impl FnOnce(&mut Self) -> bool) {
        let is_changed = make(self);
        self.inbox.status.publish_added_nodes(self.added_nodes());
        let _ = reply.try_send(is_changed);
    }

    fn send_raw(&mut self, id: PeerId, command: &str, payload: Vec<u8>) -> bool {
        let is_known = self.peers.contains_key(&id);
        self.with_peer(id, |owner, peer| {
            owner.send(peer, command, payload);
            Ok(())
        });
        is_known
    }

    /// Does it and answers.
    fn command(&mut self, command: Command) {
        match command {
            Command::AddNode { node, v2, reply } => self.change_added_nodes(&reply, |owner| owner.add_node(&node, v2)),
            Command::RemoveNode { node, reply } => self.change_added_nodes(&reply, |owner| owner.remove_node(&node)),
            Command::Connect { node, kind, v2, reply } => {
                self.change(&reply, |owner| owner.has_room(kind) && owner.start_dial(&node, kind, v2));
            }
            Command::Attempt(attempt) => self.queue_attempt(attempt),
            Command::Disconnect { whom, reply } => self.change(&reply, |owner| owner.disconnect(&whom)),
            Command::PingAll => self.peers.values_mut().for_each(|peer| peer.ping.queued = true),
            Command::ForgetAnnouncements => {
                self.peers.values_mut().filter_map(|peer| peer.txs.as_mut()).for_each(|txs| txs.known.clear());
            }
            Command::SetActive { active, reply } => self.change(&reply, |owner| owner.set_active(active)),
            Command::Ban { subnet, until, exact, reply } => {
                self.change(&reply, |owner| owner.ban(subnet, until, exact));
            }
            Command::Unban { subnet, reply } => self.change(&reply, |owner| owner.bans.unban(&subnet)),
            Command::ClearBans(reply) => self.change(&reply, |owner| owner.bans.clear()),
            // These three at most send messages, so they publish no status. The next one has their counters.
            Command::SendRaw { id, command, payload, reply } => {
                let _ = reply.try_send(self.send_raw(id, &command, payload));
            }
            Command::FetchBlock { id, hash, reply } => {
                let _ = reply.try_send(self.fetch_block(id, hash));
            }
            Command::Advance { by, reply } => {
                self.advance(by);
                self.sweep();
                let _ = reply.try_send(());
            }
            Command::AwaitRelayPause(reply) => self.relay_pause.add(reply, Instant::now()),
        }
    }

    pub(crate) fn named_peers(&self, whom: &Whom) -> Vec<PeerId> {
        match whom {
            Whom::Id(id) => self.peers.contains_key(id).then_some(*id).into_iter().collect(),
            Whom::Address(name) => {
                self.peers.values().find(|peer| peer.name == *name).map(|p| p.id).into_iter().collect()
            }
            Whom::Subnet(subnet) => self.covered(subnet),
        }
    }

    fn disconnect(&mut self, whom: &Whom) -> bool {
        let chosen = self.named_peers(whom);
        let how = match whom {
            Whom::Id(_) => "id",
            Whom::Address(_) => "address match",
            Whom::Subnet(_) => "subnet match",
        };
        for id in &chosen {
            self.with_peer(*id, |_, peer| Err(super::gone(format!("disconnect by {how}, {}", peer.disconnecting()))));
        }
        !chosen.is_empty()
    }

    fn covered(&self, subnet: &Subnet) -> Vec<PeerId> {
        self.peers.values().filter(|p| subnet.covers(&p.target)).map(|p| p.id).collect()
    }

    fn ban(&mut self, subnet: Subnet, until: u64, exact: bool) -> bool {
        let now = self.chain.now().as_secs();
        let until = if until == 0 { now + self.config.ban_time.as_secs() } else { until };
        let address =
            subnet.single_address().filter(|_| !exact).map(|ip| self.config.classify(SocketAddr::new(ip, 0).into()));
        let banned = self.bans.ban(subnet.clone(), address, now, until);
        if banned {
            self.disconnect(&Whom::Subnet(subnet));
        }
        banned
    }
}
