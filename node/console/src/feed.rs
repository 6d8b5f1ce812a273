//! The node's events, on their way to subscribers.

use bitcoin::{BlockHash, Txid};
use serde_json::{Value, json};
use tokio::sync::{broadcast, watch};

/// How many events of one kind a subscriber may fall behind.
const BACKLOG: usize = 8192;

/// Takes events from any thread. No method waits for a subscriber.
pub struct Feed {
    pub(crate) blocks: broadcast::Sender<Value>,
    pub(crate) transactions: broadcast::Sender<Value>,
    pub(crate) approvals: watch::Sender<()>,
}

impl Default for Feed {
    fn default() -> Self {
        Self {
            blocks: broadcast::Sender::new(BACKLOG),
            transactions: broadcast::Sender::new(BACKLOG),
            approvals: watch::Sender::new(()),
        }
    }
}

impl Feed {
    /// The active chain has a new tip.
    pub fn tip_changed(&self, hash: BlockHash, height: u32) {
        publish(&self.blocks, || json!({"hash": hash.to_string(), "height": height}));
    }

    /// A wallet transaction is new or has changed its state.
    pub fn transaction_changed(&self, wallet: &str, txid: Txid) {
        publish(&self.transactions, || json!({"wallet": wallet, "txid": txid.to_string()}));
    }

    /// A request has begun to wait for the operator.
    pub fn approval_requested(&self) {
        self.approvals.send_replace(());
    }
}

fn publish(topic: &broadcast::Sender<Value>, event: impl FnOnce() -> Value) {
    if topic.receiver_count() > 0 {
        // Fails only if the last subscriber has just left.
        let _ = topic.send(event());
    }
}
