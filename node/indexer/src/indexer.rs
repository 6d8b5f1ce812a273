//! The index that both servers share. The first request builds it, and a time without requests frees it.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Mutex, Notify};
use tokio::task::block_in_place;

use crate::index::Index;
use crate::node::{Node, NodeError};

const MAX_IDLE: Duration = Duration::from_secs(10 * 60);

#[derive(Clone)]
pub struct Indexer {
    node: Arc<dyn Node>,
    index: Arc<Mutex<Index>>,
    used: Arc<Notify>,
}

impl Indexer {
    pub fn new(node: Arc<dyn Node>) -> Self {
        Self { node, index: Arc::default(), used: Arc::default() }
    }

    pub fn node(&self) -> &dyn Node {
        self.node.as_ref()
    }

    /// Brings the index to the node's tip and mempool, and then runs `query`. A query cannot wait, so no client can keep
    /// the index from others.
    pub async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Index) -> T + Send + 'static,
    ) -> Result<T, NodeError> {
        let mut slot = Arc::clone(&self.index).lock_owned().await;
        self.used.notify_one();
        let node = Arc::clone(&self.node);
        let work = move || {
            // A panic leaves the slot empty, and the next request builds a new index.
            let mut index = std::mem::take(&mut *slot);
            let answer = index.catch_up(node.as_ref()).map(|()| query(&index));
            *slot = index;
            answer
        };

        // The way to another thread and back takes longer than most queries, and a batch has thousands.
        if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread { block_in_place(work) } else { work() }
    }

    /// Never returns.
    pub async fn free_when_idle(&self) {
        loop {
            self.used.notified().await;
            while tokio::time::timeout(MAX_IDLE, self.used.notified()).await.is_ok() {}
            let index = std::mem::take(&mut *self.index.lock().await);
            tokio::task::spawn_blocking(|| drop(index));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock::MockNode;

    #[tokio::test(start_paused = true)]
    async fn the_index_exists_only_from_a_request_until_it_is_idle() {
        let node = Arc::new(MockNode::with_payments());
        let indexer = Indexer::new(node.clone());
        let freeing = indexer.clone();
        tokio::spawn(async move { freeing.free_when_idle().await });
        tokio::time::sleep(MAX_IDLE).await;
        assert_eq!(node.blocks_read(), 0);

        let blocks = indexer.read(|index| index.tip().height + 1).await.unwrap();
        for _ in 0..3 {
            tokio::time::sleep(MAX_IDLE / 2).await;
            indexer.read(|_| ()).await.unwrap();
        }
        assert_eq!(node.blocks_read(), blocks);

        tokio::time::sleep(MAX_IDLE * 2).await;
        indexer.read(|_| ()).await.unwrap();
        assert_eq!(node.blocks_read(), 2 * blocks);
    }

    #[tokio::test]
    async fn a_header_proof_follows_the_checkpoint_and_a_reorganization() {
        let node = Arc::new(MockNode::with_payments());
        let indexer = Indexer::new(node.clone());
        let check = async |checkpoint: u32| {
            let headers = Vec::from_iter(node.chain().active.iter().map(|block| block.block_hash().to_raw_hash()));
            let expected = bitcoin::merkle_tree::calculate_root(headers[..=checkpoint as usize].iter().copied());
            let root = indexer.read(move |index| index.block_at(checkpoint).unwrap().header_proof(0).0).await.unwrap();
            assert_eq!(Some(root), expected, "checkpoint {checkpoint}");
        };
        check(2).await;
        check(3).await;

        {
            let mut chain = node.chain();
            chain.active.truncate(3);
            chain.mempool.clear();
            chain.mine();
        }
        check(3).await;
    }
}
