//! Announcing: new blocks by header or `inv`, transactions by `inv` after a random delay.

use std::collections::HashMap;
use std::time::Duration;

use bitcoin::block::Header;
use bitcoin::p2p::message_blockdata::Inventory;
use bitcoin::{BlockHash, Txid, Wtxid};

use super::Owner;
use super::headers::reference;
use super::inventory::{MAX_INV, spoken_id};
use super::service::random_wait;
use crate::bitcoin::chain::TxSummary;
use crate::bitcoin::message;
use crate::bitcoin::net_addr::NetAddr;
use crate::bitcoin::peer::Peer;
use crate::bitcoin::permissions::Permissions;

const MAX_BLOCKS_TO_ANNOUNCE: usize = 8;
const INBOUND_INVENTORY_INTERVAL: Duration = Duration::from_secs(5);
const OUTBOUND_INVENTORY_INTERVAL: Duration = Duration::from_secs(2);
const INVENTORY_MAX: usize = 1_000;

/// When inbound peers next hear of transactions, by our address and their network (Core's `NextInvToInbounds`).
///
/// With a timer each, an observer with many connections would hear of a payment almost at once, and so find its origin.
/// With one timer for all, it could link our addresses on different networks.
#[derive(Debug, Default)]
pub(super) struct InboundTimers(HashMap<(Option<NetAddr>, &'static str), Duration>);

impl InboundTimers {
    fn next(&mut self, bound: Option<NetAddr>, network: &'static str, now: Duration) -> Duration {
        self.0.retain(|_, due| *due >= now);
        *self.0.entry((bound, network)).or_insert_with(|| now + random_wait(INBOUND_INVENTORY_INTERVAL))
    }
}

impl Owner {
    /// Headers where the peer can connect them and wants them, else the tip by `inv`.
    pub(super) fn announce_blocks(&mut self, peer: &mut Peer) {
        self.refresh_known(peer);
        let hashes = std::mem::take(&mut peer.announce);
        let Some(last) = hashes.last().copied() else { return };
        let by_compact = peer.high_bandwidth_from && hashes.len() == 1;
        let headers = if (peer.prefers_headers || by_compact) && hashes.len() <= MAX_BLOCKS_TO_ANNOUNCE {
            self.connecting_headers(peer, &hashes).and_then(|headers| self.by_compact_block(peer, last, headers))
        } else {
            None
        };
        match headers {
            Some(headers) if headers.is_empty() => {}
            Some(headers) => {
                self.send(peer, "headers", message::encode_headers(&headers));
                peer.best_header_sent = self.chain.header(&last).map(|info| reference(last, &info));
            }
            None => {
                let Some(info) = self.chain.header(&last) else { return };
                if !self.peer_has_header(peer, &last, info.height) {
                    peer.announce_by_inv.push(last);
                    tracing::debug!(
                        target: "net",
                        "sending inv peer={} hash={last}", peer.id
                    );
                }
            }
        }
    }

    /// One block goes out as a compact block to those who asked for it; then nothing is left. `None`: only `inv` is wanted.
    fn by_compact_block(&mut self, peer: &mut Peer, last: BlockHash, headers: Vec<Header>) -> Option<Vec<Header>> {
        if headers.len() == 1
            && peer.high_bandwidth_from
            && let Some(payload) = self.chain.compact_block(&last)
        {
            tracing::debug!(target: "net", "SendMessages sending header-and-ids {last} to peer={}", peer.id);
            self.send(peer, "cmpctblock", payload);
            peer.best_header_sent = self.chain.header(&last).map(|info| reference(last, &info));
            return Some(Vec::new());
        }
        (peer.prefers_headers || headers.is_empty()).then_some(headers)
    }

    /// The headers among `hashes` that the peer lacks. `None` if they would not connect.
    fn connecting_headers(&self, peer: &Peer, hashes: &[BlockHash]) -> Option<Vec<Header>> {
        let mut headers = Vec::new();
        let mut before: Option<BlockHash> = None;
        for hash in hashes {
            let info = self.chain.header(hash)?;
            let parent = info.header.prev_blockhash;
            if !info.in_active_chain || before.is_some_and(|before| before != parent) {
                return None;
            }
            before = Some(*hash);
            if !headers.is_empty() {
                headers.push(info.header);
            } else if self.peer_has_header(peer, hash, info.height) {
                continue;
            } else if info.height == 0 || self.peer_has_header(peer, &parent, info.height - 1) {
                headers.push(info.header);
            } else {
                return None;
            }
        }
        Some(headers)
    }

    pub(super) fn announce_inventory(&mut self, peer: &mut Peer, now: Duration) {
        let mut items: Vec<Inventory> =
            std::mem::take(&mut peer.announce_by_inv).into_iter().map(Inventory::Block).collect();
        let inbound = peer.is_inbound();
        let network = peer.network_name();
        let trusted = peer.has(Permissions::NO_BAN);
        if let Some(txs) = &mut peer.txs {
            let mut turn = trusted;
            if txs.next_send < now {
                turn = true;
                txs.next_send = if inbound {
                    self.inbound_timers.next(peer.bound, network, now)
                } else {
                    now + random_wait(OUTBOUND_INVENTORY_INTERVAL)
                };
            }
            if turn && !txs.wanted {
                txs.to_send.clear();
            }
            if turn {
                self.announce_transactions(peer, &mut items);
            }
        }
        for batch in items.chunks(MAX_INV) {
            self.send_inventory(peer, "inv", &batch.to_vec());
        }
    }

    /// Peers with `noban` hear of transactions without a random delay, so they need not wait for the next tick either.
    pub(super) fn announce_to_trusted(&mut self) {
        let trusted: Vec<_> =
            self.peers.values().filter(|peer| peer.has(Permissions::NO_BAN)).map(|peer| peer.id).collect();
        for id in trusted {
            self.with_peer(id, |owner, peer| owner.service(peer));
        }
    }

    fn announce_transactions(&mut self, peer: &mut Peer, items: &mut Vec<Inventory>) {
        let Some(mut txs) = peer.txs.take() else { return };
        let fee_filter = txs.fee_filter;
        let bloom = txs.bloom;
        let passes = |tx: &TxSummary| {
            pays(tx.fee_sat, tx.vsize, fee_filter) && (!bloom || self.chain.bloom_matches(peer.id, &tx.txid))
        };
        if std::mem::take(&mut txs.send_mempool) {
            for tx in self.chain.mempool_summaries() {
                txs.to_send.remove(&tx.wtxid);
                if passes(&tx) {
                    txs.known.insert(spoken_id(peer, &tx.txid, &tx.wtxid));
                    items.push(item(peer, tx.txid, tx.wtxid));
                }
            }
        }
        let target = self.relay_limits.txs_per_second * INBOUND_INVENTORY_INTERVAL.as_secs() as usize;
        let mut room = (target + txs.to_send.len() / 1_000 * 5).min(INVENTORY_MAX.max(target));
        // The whole queue is sorted only if the peer's filters refuse most of the best candidates.
        for candidates in [4 * room, txs.to_send.len()] {
            if room == 0 || txs.to_send.is_empty() {
                break;
            }
            let waiting: Vec<Wtxid> = txs.to_send.iter().copied().collect();
            let (best, departed) = self.chain.best_to_announce(&waiting, candidates);
            for wtxid in &departed {
                txs.to_send.remove(wtxid);
            }
            for tx in best {
                if room == 0 {
                    break;
                }
                txs.to_send.remove(&tx.wtxid);
                let id = spoken_id(peer, &tx.txid, &tx.wtxid);
                if !txs.known.contains(&id) && passes(&tx) {
                    txs.known.insert(id);
                    items.push(item(peer, tx.txid, tx.wtxid));
                    room -= 1;
                }
            }
        }
        txs.last_inv_sequence = self.chain.mempool_sequence();
        peer.txs = Some(txs);
    }

    /// Core's `UpdatedBlockTip`: what became part of the best chain is announced, the last eight of it at most.
    pub(super) fn tip_changed(&mut self, hash: BlockHash, height: u32, initial_download: bool) {
        let before = self.announced_tip.replace((hash, height));
        self.extra.tip_moved(self.chain.now());
        if initial_download {
            return;
        }
        let mut hashes = Vec::new();
        let mut walk = Some((hash, height));
        while let Some((hash, height)) = walk {
            let common = before.is_some_and(|(old, old_height)| {
                old_height >= height && self.chain.ancestor(&old, height) == Some(hash)
            });
            if common || hashes.len() >= MAX_BLOCKS_TO_ANNOUNCE {
                break;
            }
            hashes.push(hash);
            let parent = self.chain.header(&hash).map(|info| info.header.prev_blockhash);
            walk = parent.zip(height.checked_sub(1));
        }
        hashes.reverse();
        let ids: Vec<_> = self.peers.keys().copied().collect();
        for id in ids {
            self.with_peer(id, |owner, peer| {
                // One more than is announced by headers, so that a peer fallen behind gets an inv.
                let room = (MAX_BLOCKS_TO_ANNOUNCE + 1).saturating_sub(peer.announce.len());
                let skip = hashes.len().saturating_sub(room);
                if peer.ready {
                    peer.announce.extend(hashes.iter().skip(skip));
                }
                owner.service(peer)
            });
        }
    }
}

fn item(peer: &Peer, txid: Txid, wtxid: Wtxid) -> Inventory {
    if peer.wtxid_relay { Inventory::WTx(wtxid) } else { Inventory::Transaction(txid) }
}

/// Whether a fee reaches a rate in sat/kvB (Core's `CFeeRate::GetFee`, rounded up).
fn pays(fee_sat: u64, vsize: u64, rate: u64) -> bool {
    let needed = (u128::from(rate) * u128::from(vsize)).div_ceil(1_000);
    u128::from(fee_sat) >= needed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inbound_peers_share_a_timer_only_within_their_network() {
        let mut timers = InboundTimers::default();
        let now = Duration::from_secs(1_000);
        let due = timers.next(None, "ipv4", now);
        assert_ne!(timers.next(None, "onion", now), due);
        assert_eq!(timers.next(None, "ipv4", due), due);
        assert!(timers.next(None, "ipv4", due + Duration::from_secs(1)) > due);
    }

    #[test]
    fn a_fee_is_held_against_the_filter_rounded_up() {
        assert!(pays(100, 100, 1_000));
        assert!(!pays(100, 101, 1_000));
        assert!(!pays(0, 1, 1));
        assert!(pays(0, 1, 0));
    }
}
