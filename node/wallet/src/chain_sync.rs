//! Chain synchronization for a wallet: event by event in normal operation, and by reading the chain at startup, after
//! missed events and during a rescan.
//!
//! The two sources may overlap. A block that does not extend the wallet's tip is either already known or triggers a
//! catch-up from the chain, so the order of loading and notifications does not matter.
//!
//! Owns the cache of the wallet's mempool transactions.

pub(crate) mod coverage;
mod filter;
mod progress;
pub(crate) mod rescan;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bdk_chain::BlockId;
use bitcoin::{Block, BlockHash, Transaction, Txid};
use parking_lot::Mutex;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::feed::RemovalReason;
use tss_wallet::wallet::storage::StorageError;

use crate::chain_sync::filter::BlockSelector;
use crate::chain_sync::progress::Progress;
use crate::chain_view::ChainView;
use crate::feed::{ChainFeed, FeedEvent, Queued};
use crate::ledger::SharedLedger;

/// Maximum number of blocks disconnected one by one in search of the fork point. Beyond that, the wallet resets its tip
/// to the active chain by height.
const MAX_WALK_BACK: u32 = 1_000_000;

/// How many blocks are scanned again when the node does not have a wallet's last block: the coinbase maturity.
const ASSUMED_FORK_DEPTH: u32 = 100;

/// Why a wallet could not be synchronized with the chain.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("block {0} is not on the disk (was it pruned?)")]
    MissingBlock(BlockHash),
}

/// Keeps one wallet's ledger in step with the chain and the mempool.
pub(crate) struct ChainSync {
    ledger: Arc<SharedLedger>,
    chain: Arc<dyn ChainView>,
    feed: ChainFeed,
    /// Mempool transactions relevant to this wallet, cached because their contents are needed when they leave the
    /// mempool.
    in_mempool: Mutex<BTreeMap<Txid, Transaction>>,
    /// Held while an event is applied, so that a caller that resumes a stalled catch-up does not run beside it.
    applying: Mutex<()>,
    /// The last catch-up stopped at a block that the node does not have.
    stalled: AtomicBool,
}

impl ChainSync {
    pub(crate) fn new(ledger: Arc<SharedLedger>, chain: Arc<dyn ChainView>, feed: ChainFeed) -> Self {
        Self {
            ledger,
            chain,
            feed,
            in_mempool: Mutex::default(),
            applying: Mutex::default(),
            stalled: AtomicBool::default(),
        }
    }

    /// Applies one event. After an error the wallet catches up at the next block.
    pub(crate) fn apply(&self, event: &Queued) -> Result<(), SyncError> {
        let _applying = self.applying.lock();
        match event {
            Queued::Event(event) => self.apply_event(event),
            Queued::Connected { height, hash } => match self.chain.read_block(hash) {
                Some(block) => self.connected(*height, &block),
                None => self.catch_up(),
            },
            Queued::Resync => self.catch_up().and_then(|()| self.scan_mempool()),
            Queued::Idle | Queued::Stop => Ok(()),
        }
    }

    fn apply_event(&self, event: &FeedEvent) -> Result<(), SyncError> {
        match event {
            FeedEvent::BlockConnected { height, block } => self.connected(*height, block),
            FeedEvent::BlockDisconnected { height, hash } => self.disconnected(*height, hash),
            FeedEvent::MempoolAdded { transaction } => self.record_sent(&mut self.ledger.lock(), transaction),
            FeedEvent::MempoolRemoved { txid, reason } => self.mempool_removed(txid, reason),
            FeedEvent::ChainStateFlushed { best } => self.flushed(best),
            FeedEvent::TipChanged { .. } => Ok(()),
        }
    }

    fn connected(&self, height: u32, block: &Block) -> Result<(), SyncError> {
        let now = self.chain.now();
        let mut wallet = self.ledger.lock();
        match wallet.tip() {
            Some(tip) if tip.hash == block.header.prev_blockhash => {
                let touched = wallet.block_connected(block, height, now)?;
                self.ledger.notify_block(&wallet, &touched);
                drop(wallet);
                self.forget_mined(block);
                Ok(())
            }
            Some(tip) if tip.hash == block.block_hash() => Ok(()),
            _ => {
                drop(wallet);
                self.catch_up()
            }
        }
    }

    /// Drops a block's transactions from the mempool cache. The mempool sends no removal event for mined transactions.
    fn forget_mined(&self, block: &Block) {
        let mut cached = self.in_mempool.lock();
        if !cached.is_empty() {
            for tx in &block.txdata {
                cached.remove(&tx.compute_txid());
            }
        }
    }

    fn disconnected(&self, height: u32, hash: &BlockHash) -> Result<(), SyncError> {
        if self.ledger.lock().tip().is_none_or(|tip| tip.hash != *hash) {
            return Ok(());
        }
        let block = self.chain.read_block(hash).ok_or(SyncError::MissingBlock(*hash))?;
        let mut wallet = self.ledger.lock();
        let touched = wallet.block_disconnected(&block, height, self.chain.now())?;
        self.ledger.notify(&wallet, &touched);
        Ok(())
    }

    pub(crate) fn mempool_added(&self, transaction: &Transaction) -> Result<(), SyncError> {
        self.record_in_mempool(&mut self.ledger.lock(), transaction)
    }

    /// Records a transaction that has just entered the mempool. No member volunteers an abandoned one, so somebody has sent it on
    /// purpose. As in Core, that ends the abandonment.
    pub(crate) fn record_sent(&self, wallet: &mut Wallet, transaction: &Transaction) -> Result<(), SyncError> {
        if wallet.is_shared() && wallet.ledger().concerns(transaction, wallet.keys()) {
            let txid = transaction.compute_txid();
            let is_abandoned =
                wallet.is_withdrawn(&txid) || wallet.ledger().get(&txid).is_some_and(|record| record.is_abandoned());
            if is_abandoned && self.chain.is_new_in_mempool(&txid) {
                wallet.note_resent(txid)?;
            }
        }
        self.record_in_mempool(wallet, transaction)
    }

    pub(crate) fn record_in_mempool(&self, wallet: &mut Wallet, transaction: &Transaction) -> Result<(), SyncError> {
        let touched = wallet.mempool_added(transaction, self.chain.now())?;
        self.ledger.notify_mempool(wallet, &touched, Some(transaction));
        if wallet.ledger().concerns(transaction, wallet.keys()) {
            let mut cached = self.in_mempool.lock();
            cached.insert(transaction.compute_txid(), transaction.clone());
        }
        Ok(())
    }

    fn mempool_removed(&self, txid: &Txid, reason: &str) -> Result<(), SyncError> {
        let cached = self.in_mempool.lock().remove(txid);
        let mut wallet = self.ledger.lock();
        let known = wallet.ledger().get(txid).map(|record| record.tx.as_ref().clone());
        let Some(transaction) = cached.or(known) else { return Ok(()) };
        let reason = if reason == "conflict" { RemovalReason::Conflict } else { RemovalReason::Other };
        let touched = wallet.mempool_removed(&transaction, reason, self.chain.now())?;
        self.ledger.notify_mempool(&wallet, &touched, (reason == RemovalReason::Conflict).then_some(&transaction));
        Ok(())
    }

    /// Stores the flushed block as the restart point, if the wallet has reached it.
    fn flushed(&self, best: &BlockHash) -> Result<(), SyncError> {
        let Some(facts) = self.chain.block_facts(best) else { return Ok(()) };
        let mut wallet = self.ledger.lock();
        if wallet.tip().is_some_and(|tip| tip.height >= facts.height) && facts.in_active_chain {
            wallet.commit_best_block(BlockId { height: facts.height, hash: *best })?;
        }
        Ok(())
    }

    /// Moves the wallet to the node's tip: back to the fork point, then forward.
    pub(crate) fn catch_up(&self) -> Result<(), SyncError> {
        let disconnected = self.rewind_to_fork()?;
        self.advance(BlockSelector::all(&self.ledger, self.chain.as_ref()), disconnected)
    }

    /// The same for a wallet that is being loaded, and may be far behind.
    pub(crate) fn catch_up_at_load(&self) -> Result<(), SyncError> {
        let disconnected = self.rewind_to_fork()?;
        // Only after the rewind: during a reindex the chain grows meanwhile, and a block that was still inactive here could
        // otherwise end up below the fork point, where it is never connected again.
        self.reconcile(&mut self.ledger.lock())?;
        let (ledger, chain) = (self.ledger.as_ref(), self.chain.as_ref());
        let (reached, last) = (ledger.lock().tip().map_or(0, |tip| tip.height), chain.tip().height);
        // A filter does not show that a block double-spends an incoming payment.
        let has_unconfirmed = ledger.lock().ledger().unconfirmed().any(|record| record.is_live());
        let mut selector = BlockSelector::all(ledger, chain);
        if reached < last {
            tracing::info!("[{}] Rescanning last {} blocks (from block {reached})...", ledger.name(), last - reached);
            if !has_unconfirmed {
                selector = BlockSelector::filtered(ledger, chain, reached + 1, last);
            }
            selector.log_start(reached + 1);
        }
        self.advance(selector, disconnected)
    }

    /// Fails if the wallet is behind the chain and its last block is still to be downloaded below an assumeutxo snapshot. Core
    /// scans from that block, and refuses such a wallet. A shared wallet is exempt, because the other members need this one.
    pub(crate) fn ensure_last_block(&self) -> Result<(), SyncError> {
        let tip_height = self.chain.tip().height;
        let own = self.ledger.lock().tip().filter(|own| own.height < tip_height);
        let Some(last) = own.and_then(|own| self.chain.block_facts(&own.hash)) else { return Ok(()) };
        let wallet = self.ledger.lock();
        let is_needed = !wallet.is_shared() && !wallet.is_born_after_block(last.height, last.time);
        drop(wallet);
        if is_needed && self.chain.background_sync_target(&last.hash).is_some() {
            return Err(SyncError::MissingBlock(last.hash));
        }
        Ok(())
    }

    /// Disconnects blocks until the wallet's tip is in the active chain. Returns their number.
    fn rewind_to_fork(&self) -> Result<u32, SyncError> {
        let mut walked = 0;
        loop {
            // Not a `while let`, which would hold the wallet lock for the whole loop body.
            let Some(tip) = self.ledger.lock().tip() else { break };
            let facts = self.chain.block_facts(&tip.hash);
            if facts.as_ref().is_some_and(|facts| facts.in_active_chain) {
                break;
            }
            match self.chain.read_block(&tip.hash) {
                Some(block) if walked < MAX_WALK_BACK => {
                    self.ledger.lock().block_disconnected(&block, tip.height, self.chain.now())?;
                }
                // The node does not know the block, because it crashed before flushing it, has not synced that far, or
                // never saw that branch.
                _ => {
                    let below = tip.height.checked_sub(1).map(|height| self.assumed_fork(height));
                    let parent =
                        below.and_then(|height| self.chain.active_hash(height).map(|hash| BlockId { height, hash }));
                    let mut wallet = self.ledger.lock();
                    wallet.set_tip(parent);
                    self.reconcile(&mut wallet)?;
                }
            }
            walked += 1;
        }
        Ok(walked)
    }

    /// Unconfirms the transactions whose blocks are not in the active chain.
    fn reconcile(&self, wallet: &mut Wallet) -> Result<(), StorageError> {
        wallet.reconcile(|hash| self.chain.block_facts(hash).is_some_and(|facts| facts.in_active_chain))
    }

    /// A height at which a wallet's unknown branch, which reaches `height`, has not yet left the active chain. The blocks
    /// after it are available.
    fn assumed_fork(&self, height: u32) -> u32 {
        let highest = height.min(self.chain.tip().height);
        let pruned = self.chain.prune_height().map_or(0, |lowest| lowest.saturating_sub(1));
        let lowest = highest.saturating_sub(ASSUMED_FORK_DEPTH).max(pruned).min(highest);
        let is_missing = |height: &u32| {
            self.chain.active_hash(*height).is_some_and(|hash| self.chain.background_sync_target(&hash).is_some())
        };
        (lowest..=highest).rev().find(is_missing).unwrap_or(lowest)
    }

    /// Connects the blocks up to the node's tip. Those from before the wallet's birth are not read.
    fn advance(&self, mut selector: BlockSelector, disconnected: u32) -> Result<(), SyncError> {
        let mut progress = Progress::start();
        let mut connected = 0_u32;
        let first = self.ledger.lock().tip().map_or(0, |tip| tip.height);
        let last = self.chain.tip().height;
        // The other members supply a shared wallet's transactions in pruned blocks, with Merkle proofs.
        let is_shared = self.ledger.lock().is_shared();
        let replicated_below = is_shared.then(|| self.chain.prune_height()).flatten().unwrap_or(0);
        let mut skipped = 0_u32;
        loop {
            let next = self.ledger.lock().tip().map_or(0, |tip| tip.height.saturating_add(1));
            let Some(hash) = self.chain.active_hash(next) else { break };
            let facts = self.chain.block_facts(&hash).ok_or(SyncError::MissingBlock(hash))?;
            let is_too_old = self.ledger.lock().is_born_after_block(next, facts.time);
            let is_replicated = next < replicated_below;
            skipped += u32::from(is_replicated && !is_too_old);
            let must_read = !is_too_old && !is_replicated && selector.must_read(next, &hash);
            let block =
                must_read.then(|| self.chain.read_block(&hash).ok_or(SyncError::MissingBlock(hash))).transpose();
            self.stalled.store(block.is_err(), Ordering::Release);
            let (block, mut wallet) = (block?, self.ledger.lock());
            if wallet.tip().is_some_and(|tip| tip.hash != facts.parent) {
                // The chain was reorganized during the catch-up.
                drop(wallet);
                return self.catch_up();
            }
            match block {
                Some(block) => {
                    let touched = wallet.block_connected(&block, next, self.chain.now())?;
                    self.ledger.notify_block(&wallet, &touched);
                }
                None => wallet.set_tip(Some(BlockId { height: next, hash })),
            }
            connected += 1;
            drop(wallet);
            progress.log(self.ledger.name(), next, first, last);
        }
        if skipped > 0 {
            tracing::warn!(
                wallet = self.ledger.name(),
                "{skipped} blocks that the wallet has not seen are pruned. Its balance is complete once it has caught up with \
                 another member of this release"
            );
        }
        if connected > 0 || disconnected > 0 {
            let ms = progress.elapsed_ms();
            tracing::info!(wallet = self.ledger.name(), connected, disconnected, ms, "wallet caught up with the chain");
        }
        Ok(())
    }

    /// Applies every transaction currently in the mempool.
    pub(crate) fn scan_mempool(&self) -> Result<(), SyncError> {
        for entry in self.chain.mempool() {
            self.mempool_added(&entry.transaction)?;
        }
        Ok(())
    }

    /// Returns once the wallet has processed every block that the node had at the time of the call.
    pub(crate) async fn wait_until_synced(&self) {
        let tip = self.chain.tip();
        if self.ledger.lock().tip().is_none_or(|own| own.hash != tip.hash) {
            self.chain.flush_notifications();
        }
        self.feed.wait_until_applied().await;
        // No event announces the blocks that are downloaded below an assumeutxo snapshot.
        if self.stalled.load(Ordering::Acquire) {
            let _applying = self.applying.lock();
            if let Err(error) = self.catch_up() {
                tracing::debug!(wallet = self.ledger.name(), %error, "the wallet is still behind the chain");
            }
        }
    }

    /// Whether the wallet is at the node's tip and no event is pending.
    pub(crate) fn is_synced(&self) -> bool {
        let tip = self.chain.tip();
        let is_at_tip = self.ledger.lock().tip().is_some_and(|own| own.hash == tip.hash);
        is_at_tip && self.feed.is_settled()
    }
}
