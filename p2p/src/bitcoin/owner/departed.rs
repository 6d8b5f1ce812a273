//! Peers whose socket has closed.
//!
//! Such a peer loses its connection slot, its downloads and its queued requests at once, so that nothing waits for it. The
//! transactions and blocks that it delivered before the close are still processed. Core discards them.

use super::Owner;
use crate::bitcoin::connection::PeerId;
use crate::bitcoin::peer::Peer;
use crate::bitcoin::transport::TransportError;

/// Each holds up to a receive buffer of messages.
const MAX_DEPARTED: usize = 32;
/// Ticks for which a departed peer keeps its orphans, whose parents may be among its last messages. The chain releases a
/// peer's transaction requests only together with its orphans, so other peers wait this long to be asked.
const ORPHAN_TICKS: u32 = 10;

pub(super) struct Departed {
    peer: Box<Peer>,
    ticks: u32,
}

impl Owner {
    pub(super) fn depart(&mut self, id: PeerId, reason: &TransportError) {
        let Some(mut peer) = self.peers.remove(&id) else { return };
        peer.collect_messages(self.chain.now());
        self.count_upload(peer.take_written());
        match reason {
            TransportError::ByPeer => tracing::debug!(target: "net", "socket closed, {}", peer.disconnecting()),
            TransportError::Io(error) => {
                tracing::debug!(target: "net", "socket recv error, {}: {error}", peer.disconnecting());
            }
            error => tracing::debug!(target: "net", "{error}, peer={id}"),
        }
        self.retry_with_v1(&peer);
        peer.close();
        self.release(&mut peer);
        self.departed.push_back(Departed { peer, ticks: 0 });
        if self.departed.len() > MAX_DEPARTED {
            // A peer that leaves many messages cannot push out one that leaves a single transaction.
            let longest = self.departed.iter().enumerate().max_by_key(|(_, departed)| departed.peer.backlog.len());
            if let Some(dropped) = longest.map(|(at, _)| at).and_then(|at| self.departed.remove(at)) {
                self.clear_state(&dropped.peer);
            }
        }
    }

    /// All departed peers share one unit of work per round, so reconnecting gains a peer no further turns.
    pub(super) fn departed_turn(&mut self) {
        while let Some(mut departed) = self.departed.pop_front() {
            let peer = &mut *departed.peer;
            let outcome = if self.reconsider(peer) {
                Ok(())
            } else if let Some(incoming) = peer.take_message(0) {
                self.process(peer, &incoming).and_then(|()| if peer.misbehaved { self.judge(peer) } else { Ok(()) })
            } else {
                self.clear_state(peer);
                continue;
            };
            match outcome {
                Ok(()) => self.departed.push_back(departed),
                Err(_) => self.clear_state(peer),
            }
            return;
        }
    }

    pub(super) fn age_departed(&mut self) {
        for departed in &mut self.departed {
            departed.ticks = departed.ticks.saturating_add(1);
            // Repeated, because a `verack` that is processed later registers the peer again.
            if departed.ticks >= ORPHAN_TICKS {
                self.chain.peer_left(departed.peer.id);
            }
        }
    }
}
