//! The queue of chain events for the wallets. It never blocks the kernel, and a single consumer applies the events in
//! order.
//!
//! The queue is bounded in bytes. Once it is half full, block bodies are dropped, and reread from disk when their event is
//! applied. When it is full, the events are dropped and every wallet catches up from the chain and the mempool.

use std::collections::VecDeque;
use std::sync::Arc;

use bitcoin::{Block, BlockHash, Transaction, TxIn, TxOut, Txid};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// Maximum memory of the queued events.
const MAX_BYTES: usize = 64 << 20;
/// A block's body is queued only if the queue stays below this size.
const MAX_BYTES_WITH_BODY: usize = MAX_BYTES / 2;
/// The allocator's overhead for one allocation, at most.
const ALLOCATION_BYTES: usize = 32;
/// The capacity that an empty queue keeps.
const SPARE_ENTRIES: usize = 256;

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
}

impl Queued {
    /// An estimate of the memory that the entry takes. Decoded transactions are several times their serialized size.
    fn bytes(&self) -> usize {
        let contents = match self {
            Self::Event(FeedEvent::BlockConnected { block, .. }) => block.txdata.iter().map(transaction_bytes).sum(),
            Self::Event(FeedEvent::MempoolAdded { transaction }) => transaction_bytes(transaction),
            Self::Event(FeedEvent::MempoolRemoved { reason, .. }) => reason.len() + ALLOCATION_BYTES,
            _ => 0,
        };
        // The queue's buffer grows by doubling.
        2 * size_of::<Entry>() + contents
    }
}

fn transaction_bytes(tx: &Transaction) -> usize {
    // A witness has an index of its items, and its buffer grows by doubling from 128 bytes while it is decoded.
    let witness = |input: &TxIn| 2 * (input.witness.size() + size_of::<u32>() * input.witness.len()).max(64);
    let inputs = tx.input.iter().map(|input| size_of::<TxIn>() + input.script_sig.len() + witness(input));
    let outputs = tx.output.iter().map(|output| size_of::<TxOut>() + output.script_pubkey.len());
    let allocations = 2 + 2 * tx.input.len() + tx.output.len();
    size_of::<Transaction>() + inputs.chain(outputs).sum::<usize>() + allocations * ALLOCATION_BYTES
}

struct Entry {
    event: Queued,
    number: u64,
    bytes: usize,
}

#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The numbers of the last entries that were queued, taken and applied.
    pushed: u64,
    taken: u64,
    done: u64,
    /// No further event is accepted.
    closed: bool,
    /// The consumer has exited.
    stopped: bool,
}

impl Queue {
    fn push(&mut self, event: Queued) {
        let bytes = event.bytes();
        if let Queued::Event(FeedEvent::BlockConnected { height, block }) = &event
            && self.bytes + bytes > MAX_BYTES_WITH_BODY
        {
            return self.push(Queued::Connected { height: *height, hash: block.block_hash() });
        }
        self.pushed += 1;
        self.bytes += bytes;
        self.entries.push_back(Entry { event, number: self.pushed, bytes });
        if self.bytes > MAX_BYTES {
            self.replace_with_resync();
        }
    }

    /// Keeps the last flush and the last change of tip, which a catch-up does not repeat.
    fn replace_with_resync(&mut self) {
        tracing::warn!("the wallets have fallen behind the chain events, and will catch up from the stored blocks");
        let (mut flush, mut tip) = (None, None);
        for Entry { event, .. } in std::mem::take(&mut self.entries) {
            match event {
                Queued::Event(FeedEvent::ChainStateFlushed { .. }) => flush = Some(event),
                Queued::Event(FeedEvent::TipChanged { .. }) => tip = Some(event),
                _ => {}
            }
        }
        self.bytes = 0;
        [Some(Queued::Resync), flush, tip].into_iter().flatten().for_each(|event| self.push(event));
    }

    fn pop(&mut self) -> Option<Queued> {
        let Entry { event, number, bytes } = self.entries.pop_front()?;
        self.bytes -= bytes;
        self.taken = number;
        if self.entries.is_empty() {
            self.entries.shrink_to(SPARE_ENTRIES);
        }
        Some(event)
    }
}

#[derive(Default)]
struct Inner {
    queue: Mutex<Queue>,
    changed: Notify,
    closed: Notify,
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
        self.push(Queued::Event(event));
    }

    /// Makes the wallets reread the chain and mempool because events may have been missed.
    pub fn resync(&self) {
        self.push(Queued::Resync);
    }

    fn push(&self, event: Queued) {
        let mut queue = self.queue();
        if !queue.closed {
            queue.push(event);
            drop(queue);
            self.inner.changed.notify_waiters();
        }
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

    /// Returns the next event, or `None` once the queue is closed and empty. The caller must report each event as applied.
    pub(crate) async fn next(&self) -> Option<Queued> {
        loop {
            let changed = self.inner.changed.notified();
            {
                let mut queue = self.queue();
                let event = queue.pop();
                if event.is_some() || queue.closed {
                    return event;
                }
            }
            changed.await;
        }
    }

    pub(crate) fn mark_applied(&self) {
        let mut queue = self.queue();
        queue.done = queue.taken;
        drop(queue);
        self.inner.changed.notify_waiters();
    }

    /// Stops the consumer after the events already queued. Later events are dropped.
    pub(crate) fn close(&self) {
        self.queue().closed = true;
        self.inner.changed.notify_waiters();
        self.inner.closed.notify_waiters();
    }

    /// Returns once the queue is closed.
    pub(crate) async fn closed(&self) {
        let closed = self.inner.closed.notified();
        if !self.queue().closed {
            closed.await;
        }
    }

    /// Records that the consumer has exited and wakes all waiters.
    pub(crate) fn mark_stopped(&self) {
        self.queue().stopped = true;
        self.close();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::time::Duration;

    use bitcoin::{Network, ScriptBuf};
    use tokio::time::timeout;

    use super::*;

    /// A block with one transaction of 1 MiB.
    fn large_block() -> Block {
        let mut block = bitcoin::constants::genesis_block(Network::Regtest);
        block.txdata[0].output[0].script_pubkey = ScriptBuf::from_bytes(vec![0; 1 << 20]);
        block
    }

    #[test]
    fn large_blocks_lose_their_bodies_and_keep_their_order() {
        let feed = ChainFeed::default();
        (1..=100).for_each(|height| feed.notify(FeedEvent::BlockConnected { height, block: large_block() }));
        let mut queue = feed.queue();
        for expected in 1..=100 {
            match queue.pop().unwrap() {
                Queued::Event(FeedEvent::BlockConnected { height, .. }) => assert!(height == expected && height < 32),
                Queued::Connected { height, .. } => assert!(height == expected && height >= 32),
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(queue.bytes, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_becomes_a_resync_for_which_earlier_callers_wait() {
        let (feed, block) = (ChainFeed::default(), large_block());
        feed.notify(FeedEvent::TipChanged { height: 1 });
        feed.next().await.unwrap();
        feed.notify(FeedEvent::ChainStateFlushed { best: block.block_hash() });
        (2..=3).for_each(|height| feed.notify(FeedEvent::TipChanged { height }));
        let mut caller = std::pin::pin!(feed.wait_until_applied());
        assert!(timeout(Duration::from_secs(1), &mut caller).await.is_err());

        (0..64).for_each(|_| feed.notify(FeedEvent::MempoolAdded { transaction: block.txdata[0].clone() }));
        feed.mark_applied();
        assert!(timeout(Duration::from_secs(1), &mut caller).await.is_err(), "its events were dropped, not applied");
        assert!(matches!(feed.next().await, Some(Queued::Resync)));
        feed.mark_applied();
        timeout(Duration::from_secs(1), caller).await.unwrap();
        assert!(matches!(feed.next().await, Some(Queued::Event(FeedEvent::ChainStateFlushed { .. }))));
        assert!(matches!(feed.next().await, Some(Queued::Event(FeedEvent::TipChanged { height: 3 }))));
        feed.mark_applied();
        assert!(feed.is_settled());
    }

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
        feed.close();
        feed.closed().await;
        assert!(feed.next().await.is_some());
        assert!(feed.next().await.is_none());
        feed.mark_stopped();
        feed.wait_until_applied().await;
    }
}
