//! The kernel's notifications, handed on: to the Bitcoin network, to the wallets, and to subscribers by ZMQ or WebSocket.
//!
//! Called on Core's threads: copies, queues and returns. The receivers attach when they start; what happened before
//! they did, they read from the chain.

use std::sync::{Arc, OnceLock};

use bitcoin::consensus::deserialize;
use bitcoin::{Block, BlockHash};
use keyless_console::Feed;
use keyless_kernel::chain::BlockVerdictKind;
use keyless_kernel::{Notification, Notifications};
use keyless_p2p::bitcoin::{ChainEvent, Handle};
use tokio::sync::{Notify, watch};

use crate::bitcoin_chain::punishable;
use crate::publisher::Publisher;
use crate::rpc_backend::network::replying_first;
use keyless_wallet::{ChainFeed, FeedEvent};

/// The kernel's listener.
#[derive(Default)]
pub struct Events {
    network: OnceLock<Handle>,
    wallets: OnceLock<ChainFeed>,
    publisher: OnceLock<Arc<Publisher>>,
    /// For the subscribers of `/ws`.
    pub feed: Arc<Feed>,
    /// Wakes `-automine`.
    pub mempool_added: Arc<Notify>,
    /// Wakes the subscribers of Electrum after a change of the chain or the mempool.
    pub changed: watch::Sender<()>,
}

impl Events {
    pub fn attach_network(&self, network: Handle) {
        // Set once, at start.
        let _ = self.network.set(network);
    }

    pub fn attach_wallets(&self, wallets: ChainFeed) {
        // Since they were loaded, `mempool.dat` and other members have added to the mempool.
        self.wallets.get_or_init(|| wallets).resync();
    }

    pub fn attach_publisher(&self, publisher: Arc<Publisher>) {
        let _ = self.publisher.set(publisher);
    }

    /// Publishes, where anybody wants it.
    fn publish(&self, publish: impl FnOnce(&Publisher)) {
        if let Some(publisher) = self.publisher.get().filter(|publisher| !publisher.is_silent()) {
            publish(publisher);
        }
    }

    fn tell_network(&self, event: ChainEvent) {
        if let Some(network) = self.network.get() {
            network.notify(event);
        }
    }

    fn tell_wallets(&self, event: FeedEvent) {
        if let Some(wallets) = self.wallets.get() {
            wallets.notify(event);
        }
    }

    fn block_connected(&self, height: u32, hash: BlockHash, raw: Vec<u8>) {
        self.tell_network(ChainEvent::BlockConnected { hash });
        self.publish(|publisher| {
            if let Some(block) = decoded(height, &raw) {
                publisher.block_connected(&block, raw.clone());
            }
        });
        if let Some(wallets) = self.wallets.get() {
            wallets.notify_raw_block(height, raw);
        }
    }
}

fn decoded(height: u32, raw: &[u8]) -> Option<Block> {
    let block = deserialize::<Block>(raw);
    if block.is_err() {
        tracing::error!(target: "kernel", height, "a block of the chain cannot be decoded");
    }
    block.ok()
}

impl Notifications for Events {
    fn notify(&self, event: Notification) {
        if matches!(
            event,
            Notification::TipChanged { .. }
                | Notification::BlockDisconnected { .. }
                | Notification::TxAdded { .. }
                | Notification::TxRemoved { .. }
        ) {
            self.changed.send_replace(());
        }
        match event {
            Notification::TipChanged { tip, fork, initial_download } => {
                self.publish(|publisher| publisher.tip_changed(tip.hash, fork, initial_download));
                if !initial_download {
                    self.feed.tip_changed(tip.hash, tip.height);
                }
                self.tell_network(ChainEvent::TipChanged { hash: tip.hash, height: tip.height, initial_download });
                if let Some(wallets) = self.wallets.get() {
                    wallets.notify_tip(tip.height, initial_download);
                }
            }
            Notification::BlockConnected { hash, height, block, background: false } => {
                self.block_connected(height, hash, block);
            }
            Notification::BlockConnected { hash, background: true, .. } => {
                self.tell_network(ChainEvent::BlockConnected { hash });
            }
            Notification::BlockDisconnected { hash, height, block } => {
                self.publish(|publisher| {
                    if let Some(block) = decoded(height, &block) {
                        publisher.block_disconnected(&block);
                    }
                });
                self.tell_wallets(FeedEvent::BlockDisconnected { height, hash });
            }
            Notification::NewPowValidBlock { hash, height } => {
                self.tell_network(ChainEvent::NewBlock { hash, height });
            }
            Notification::TxAdded { tx, txid, sequence, .. } => {
                self.publish(|publisher| publisher.transaction_added(&tx, txid, sequence));
                self.tell_wallets(FeedEvent::MempoolAdded { transaction: tx });
                self.mempool_added.notify_one();
            }
            Notification::TxRemoved { txid, reason, sequence, .. } => {
                self.publish(|publisher| publisher.transaction_removed(txid, sequence));
                self.tell_wallets(FeedEvent::MempoolRemoved { txid, reason });
            }
            Notification::ChainStateFlushed { best, background: false } => {
                self.tell_wallets(FeedEvent::ChainStateFlushed { best });
            }
            Notification::RelayTransaction { txid, wtxid } => {
                self.tell_network(ChainEvent::Broadcast { txid, wtxid });
            }
            Notification::BlockChecked { hash, verdict } if verdict.kind != BlockVerdictKind::Valid => {
                let punish = punishable(verdict.kind);
                self.tell_network(ChainEvent::BlockRefused { hash, reason: verdict.reason, punish });
            }
            _ => {}
        }
    }

    fn fetch_block(&self, peer: i64, hash: BlockHash) -> Result<(), String> {
        let unknown = || "Peer does not exist".to_owned();
        let network = self.network.get().ok_or_else(unknown)?;
        let id = u64::try_from(peer).map_err(|_| unknown())?;
        replying_first(|| network.fetch_block(id, hash)).map_err(|error| error.to_string())
    }
}
