//! The queue of chain events for the wallets. It never blocks the kernel, and a single consumer applies the events in
//! order.
//!
//! The queue is bounded in event count and size. Block bodies over the limit are reread from disk when their event is
//! applied. If there are too many events, all are dropped and every wallet catches up from the chain, which it can do
//! at any time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::{Block, BlockHash, Transaction, Txid};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Maximum number of queued events.
const MAX_EVENTS: usize = 200_000;
/// Maximum number of transactions kept in memory for queued blocks.
const MAX_TRANSACTIONS: usize = 50_000;

/// How long the consumer waits for an event before it does periodic work.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A chain or mempool notification from the node.
#[derive(Debug, Clone)]
pub enum FeedEvent {
    BlockConnected {
        height: u32,
        block: Block,
    },
    BlockDisconnected {
        height: u32,
        hash: BlockHash,
    },
    MempoolAdded {
        transaction: Transaction,
    },
    /// `reason` is Core's removal reason, such as `conflict`.
    MempoolRemoved {
        txid: Txid,
        reason: String,
    },
    /// The chain state up to this block has been flushed to disk.
    ChainStateFlushed {
        best: BlockHash,
    },
    TipChanged {
        height: u32,
    },
}

/// An entry in the queue.
#[derive(Debug)]
pub(crate) enum Queued {
    Event(FeedEvent),
    /// A connected block whose body was dropped to save memory.
    Connected {
        height: u32,
        hash: BlockHash,
    },
    /// Events were lost, so wallets must catch up from the chain.
    Resync,
    /// No event arrived for a while; periodic work can run.
    Idle,
    Stop,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Queued>,
    transactions: usize,
    pushed: u64,
    done: u64,
    stopped: bool,
}

#[derive(Default)]
struct Inner {
    queue: Mutex<Queue>,
    changed: Notify,
}

/// The queue's handle, through which the node sends events. Cheap to clone; never blocks for long.
#[derive(Clone, Default)]
pub struct ChainFeed {
    inner: Arc<Inner>,
}

impl ChainFeed {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.inner.queue.lock()
    }

    /// Queues an event.
    pub fn notify(&self, event: FeedEvent) {
        let mut queue = self.queue();
        if queue.stopped {
            return;
        }
        if queue.events.len() >= MAX_EVENTS {
            tracing::warn!("the wallets have fallen behind the chain events, and will catch up from the stored blocks");
            let lost = queue.events.len() as u64;
            queue.events.clear();
            queue.transactions = 0;
            queue.done = queue.done.saturating_add(lost);
            queue.events.push_back(Queued::Resync);
            queue.pushed += 1;
        }
        let queued = match event {
            FeedEvent::BlockConnected { height, block }
                if queue.transactions.saturating_add(block.txdata.len()) > MAX_TRANSACTIONS =>
            {
                Queued::Connected { height, hash: block.block_hash() }
            }
            event => {
                if let FeedEvent::BlockConnected { block, .. } = &event {
                    queue.transactions += block.txdata.len();
                }
                Queued::Event(event)
            }
        };
        queue.events.push_back(queued);
        queue.pushed += 1;
        drop(queue);
        self.inner.changed.notify_waiters();
    }

    /// Makes the wallets reread the chain and mempool because events may have been missed.
    pub fn resync(&self) {
        let mut queue = self.queue();
        queue.events.push_back(Queued::Resync);
        queue.pushed += 1;
        drop(queue);
        self.inner.changed.notify_waiters();
    }

    /// Returns when every event queued before this call has been applied.
    pub async fn wait_until_applied(&self) {
        let goal = self.queue().pushed;
        let is_reached = |queue: &Queue| queue.done >= goal || queue.stopped;
        loop {
            let changed = self.inner.changed.notified();
            if is_reached(&self.queue()) {
                return;
            }
            changed.await;
        }
    }

    /// Whether no event is queued or being applied.
    pub fn is_settled(&self) -> bool {
        let queue = self.queue();
        queue.done == queue.pushed || queue.stopped
    }

    /// Returns the next event, or `None` once stopped. The caller must report each event as applied, except for `Idle`.
    pub(crate) async fn next(&self) -> Option<Queued> {
        loop {
            let changed = self.inner.changed.notified();
            {
                let mut queue = self.queue();
                if let Some(event) = queue.events.pop_front() {
                    if let Queued::Event(FeedEvent::BlockConnected { block, .. }) = &event {
                        queue.transactions = queue.transactions.saturating_sub(block.txdata.len());
                    }
                    return match event {
                        Queued::Stop => None,
                        event => Some(event),
                    };
                }
                if queue.stopped {
                    return None;
                }
            }
            if timeout(IDLE_TIMEOUT, changed).await.is_err() && self.queue().events.is_empty() {
                return Some(Queued::Idle);
            }
        }
    }

    pub(crate) fn mark_applied(&self) {
        self.queue().done += 1;
        self.inner.changed.notify_waiters();
    }

    /// Stops the consumer after the events already queued. Later events are dropped.
    pub(crate) fn stop(&self) {
        let mut queue = self.queue();
        queue.events.push_back(Queued::Stop);
        drop(queue);
        self.inner.changed.notify_waiters();
    }

    /// Records that the consumer has exited and wakes all waiters.
    pub(crate) fn mark_stopped(&self) {
        self.queue().stopped = true;
        self.inner.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_for_the_events_queued_before_the_call() {
        let feed = ChainFeed::default();
        feed.wait_until_applied().await;
        feed.notify(FeedEvent::TipChanged { height: 1 });
        assert!(!feed.is_settled());
        let apply = async {
            tokio::task::yield_now().await;
            assert!(feed.next().await.is_some());
            feed.mark_applied();
        };
        tokio::join!(
            async {
                feed.wait_until_applied().await;
                assert!(feed.is_settled());
            },
            apply
        );
        assert!(feed.is_settled());
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_waits_once_the_consumer_has_exited() {
        let feed = ChainFeed::default();
        feed.notify(FeedEvent::TipChanged { height: 1 });
        feed.stop();
        assert!(feed.next().await.is_some());
        assert!(feed.next().await.is_none());
        feed.mark_stopped();
        feed.wait_until_applied().await;
    }
}
