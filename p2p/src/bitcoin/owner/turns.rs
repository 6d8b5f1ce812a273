//! Scheduling: peers take turns, and a turn is one unit of work (Core's `ThreadMessageHandler` and `ProcessMessages`).
//!
//! A connected peer's messages, requests and orphans are processed only here. Other code marks the peer as due.

use rand::seq::SliceRandom;

use super::{Halt, Owner};
use crate::bitcoin::connection::PeerId;
use crate::bitcoin::message;
use crate::bitcoin::peer::Peer;

/// With at most this many peers, all are serviced before the thread sleeps. With more, the tick is soon enough.
const FEW_PEERS: usize = 16;

/// What a turn achieved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Nothing: the peer has no work, or waits for its send buffer or for a block.
    Idle,
    /// One unit of work, and nothing is queued.
    Finished,
    /// One unit of work, and there may be more.
    More,
}

/// A random order, so that connecting early gives a peer no advantage.
pub(super) fn shuffled(ids: impl IntoIterator<Item = PeerId>) -> Vec<PeerId> {
    let mut ids: Vec<PeerId> = ids.into_iter().collect();
    ids.shuffle(&mut rand::thread_rng());
    ids
}

impl Owner {
    /// Gives each peer that is due one turn.
    pub(super) fn round(&mut self) {
        let mut last_active = None;
        for id in shuffled(std::mem::take(&mut self.due)) {
            if self.inbox.is_stopping() {
                return;
            }
            self.with_peer(id, |owner, peer| {
                let turn = owner.turn(peer)?;
                if turn == Turn::Idle {
                    return Ok(());
                }
                if turn == Turn::More {
                    owner.due.insert(id);
                }
                last_active = Some(id);
                owner.service(peer)
            });
        }
        if last_active.is_some() && self.due.is_empty() && self.peers.len() <= FEW_PEERS {
            let others = shuffled(self.peers.keys().copied().filter(|id| Some(*id) != last_active));
            for id in others {
                self.with_peer(id, |owner, peer| owner.service(peer));
            }
        }
        if std::mem::take(&mut self.orphans_due) {
            self.due.extend(self.peers.keys());
        }
    }

    /// Serves part of an open `getdata` and reconsiders one orphan, or else processes one message.
    ///
    /// Other peers wait for the peer's orphans and for the blocks requested from it, so neither waits for its requests.
    fn turn(&mut self, peer: &mut Peer) -> Result<Turn, Halt> {
        let requested = peer.getdata.len();
        if requested > 0 {
            self.serve_getdata(peer)?;
        }
        let mut turn = if self.reconsider(peer) || peer.getdata.len() < requested { Turn::More } else { Turn::Idle };
        if turn == Turn::Idle
            && requested == 0
            && let Some(incoming) = peer.next_message()
        {
            self.process(peer, &incoming)?;
            turn = if peer.backlog.is_empty() && peer.getdata.is_empty() { Turn::Finished } else { Turn::More };
        }
        if let Some(incoming) = self.held_up_block(peer).and_then(|at| peer.take_message(at)) {
            self.process(peer, &incoming)?;
            turn = Turn::More;
        }
        Ok(turn)
    }

    /// The position in the backlog of a requested block that waits for the answers to its sender.
    fn held_up_block(&self, peer: &Peer) -> Option<usize> {
        if peer.misbehaved || self.downloads.count(peer.id) == 0 || !peer.awaits_answers() {
            return None;
        }
        let (at, payload) = peer.first_queued("block")?;
        let hash = message::block_header(payload)?.block_hash();
        self.downloads.holders(&hash).contains(&peer.id).then_some(at)
    }
}
