//! Chain synchronization for a wallet: event by event in normal operation, and by reading the chain at startup, after
//! missed events and during a rescan.
//!
//! The two sources may overlap. A block that does not extend the wallet's tip is either already known or triggers a
//! catch-up from the chain, so the order of loading and notifications does not matter.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bdk_chain::BlockId;
use bitcoin::{Block, BlockHash, Transaction, Txid};
use keyless_cosigner::env::Instant;
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::Rescanned;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::feed::RemovalReason;
use tss_wallet::wallet::storage::StorageError;

use crate::feed::{FeedEvent, Queued};
use crate::loaded::{Loaded, storage_error};

/// Maximum number of blocks disconnected one by one in search of the fork point. Beyond that, the wallet resets its tip
/// to the active chain by height.
const MAX_WALK_BACK: u32 = 1_000_000;

/// Interval between progress messages during a long scan.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Progress logging for a long scan.
struct Progress {
    started: Instant,
    logged: Instant,
}

impl Progress {
    fn start() -> Self {
        let now = Instant::now();
        Self { started: now, logged: now }
    }

    /// Logs progress periodically, with Core's message.
    fn at(&mut self, wallet: &str, height: u32, first: u32, last: u32) {
        if self.logged.elapsed() < LOG_EVERY {
            return;
        }
        self.logged = Instant::now();
        let done = share_of(height, first, last);
        tracing::info!("[{wallet}] Still rescanning. At block {height}. Progress={done:.6}");
    }

    fn ms(&self) -> u128 {
        self.started.elapsed().as_millis()
    }
}

/// The fraction of the blocks `first..=last` that precede `height`, from 0 to 1.
fn share_of(height: u32, first: u32, last: u32) -> f64 {
    f64::from(height.saturating_sub(first)) / f64::from(last.saturating_sub(first).max(1))
}

/// Why a wallet could not follow the chain.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("block {0} is not on the disk (was it pruned?)")]
    NoBlock(BlockHash),
}

impl Loaded {
    /// Applies one event. Errors are logged: the wallet catches up at the next block.
    pub(super) fn apply(&self, event: &Queued) {
        let result = match event {
            Queued::Event(event) => self.apply_event(event),
            Queued::Connected { height, hash } => match self.chain.read_block(hash) {
                Some(block) => self.connected(*height, &block),
                None => self.catch_up(),
            },
            Queued::Resync => self.catch_up().and_then(|()| self.scan_mempool()),
            Queued::Idle | Queued::Stop => Ok(()),
        };
        if let Err(error) = result {
            tracing::error!(wallet = self.name, %error, "the wallet could not follow the chain");
        }
    }

    fn apply_event(&self, event: &FeedEvent) -> Result<(), FollowError> {
        match event {
            FeedEvent::BlockConnected { height, block } => self.connected(*height, block),
            FeedEvent::BlockDisconnected { height, hash } => self.disconnected(*height, hash),
            FeedEvent::MempoolAdded { transaction } => self.mempool_added(transaction),
            FeedEvent::MempoolRemoved { txid, reason } => self.mempool_removed(txid, reason),
            FeedEvent::ChainStateFlushed { best } => self.flushed(best),
            FeedEvent::TipChanged { .. } => self.send_unsent(true),
        }
    }

    fn connected(&self, height: u32, block: &Block) -> Result<(), FollowError> {
        let now = self.chain.now();
        let mut wallet = self.wallet();
        match wallet.tip() {
            Some(tip) if tip.hash == block.header.prev_blockhash => {
                let touched = wallet.block_connected(block, height, now)?;
                self.notify(&wallet, &touched);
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
        let mut kept = self.in_mempool.lock();
        if !kept.is_empty() {
            for tx in &block.txdata {
                kept.remove(&tx.compute_txid());
            }
        }
    }

    fn disconnected(&self, height: u32, hash: &BlockHash) -> Result<(), FollowError> {
        if self.wallet().tip().is_none_or(|tip| tip.hash != *hash) {
            return Ok(());
        }
        let block = self.chain.read_block(hash).ok_or(FollowError::NoBlock(*hash))?;
        let mut wallet = self.wallet();
        let touched = wallet.block_disconnected(&block, height, self.chain.now())?;
        self.notify(&wallet, &touched);
        Ok(())
    }

    pub(super) fn mempool_added(&self, transaction: &Transaction) -> Result<(), FollowError> {
        self.note_in_mempool(&mut self.wallet(), transaction)
    }

    pub(super) fn note_in_mempool(&self, wallet: &mut Wallet, transaction: &Transaction) -> Result<(), FollowError> {
        let touched = wallet.mempool_added(transaction, self.chain.now())?;
        self.notify(wallet, &touched);
        if wallet.ledger().concerns(transaction, wallet.keys()) {
            let mut kept = self.in_mempool.lock();
            kept.insert(transaction.compute_txid(), transaction.clone());
        }
        Ok(())
    }

    fn mempool_removed(&self, txid: &Txid, reason: &str) -> Result<(), FollowError> {
        let kept = self.in_mempool.lock().remove(txid);
        let mut wallet = self.wallet();
        let known = wallet.ledger().get(txid).map(|record| record.tx.as_ref().clone());
        let Some(transaction) = kept.or(known) else { return Ok(()) };
        let reason = if reason == "conflict" { RemovalReason::Conflict } else { RemovalReason::Other };
        let touched = wallet.mempool_removed(&transaction, reason, self.chain.now())?;
        self.notify(&wallet, &touched);
        Ok(())
    }

    /// Stores the flushed block as the restart point, if the wallet has reached it.
    fn flushed(&self, best: &BlockHash) -> Result<(), FollowError> {
        let Some(facts) = self.chain.block_facts(best) else { return Ok(()) };
        let mut wallet = self.wallet();
        if wallet.tip().is_some_and(|tip| tip.height >= facts.height) && facts.in_active_chain {
            wallet.commit_best_block(BlockId { height: facts.height, hash: *best })?;
        }
        Ok(())
    }

    /// Moves the wallet to the node's tip: back to the fork point, then forward.
    pub(super) fn catch_up(&self) -> Result<(), FollowError> {
        let mut progress = Progress::start();
        let mut walked = 0;
        loop {
            // Not a `while let`, which would hold the wallet lock for the whole loop body.
            let Some(tip) = self.wallet().tip() else { break };
            let facts = self.chain.block_facts(&tip.hash);
            if facts.as_ref().is_some_and(|facts| facts.in_active_chain) {
                break;
            }
            match self.chain.read_block(&tip.hash) {
                Some(block) if walked < MAX_WALK_BACK => {
                    self.wallet().block_disconnected(&block, tip.height, self.chain.now())?;
                }
                // The node does not know the block, because it crashed before flushing it or has not synced that far.
                // Step down by height.
                _ => {
                    let below = tip.height.checked_sub(1).map(|height| height.min(self.chain.tip().height));
                    let parent =
                        below.and_then(|height| self.chain.active_hash(height).map(|hash| BlockId { height, hash }));
                    let mut wallet = self.wallet();
                    wallet.set_tip(parent);
                    wallet.reconcile(|hash| self.chain.block_facts(hash).is_some_and(|facts| facts.in_active_chain))?;
                }
            }
            walked += 1;
        }
        let mut connected = 0_u32;
        let first = self.wallet().tip().map_or(0, |tip| tip.height);
        let last = self.chain.tip().height;
        loop {
            let next = self.wallet().tip().map_or(0, |tip| tip.height.saturating_add(1));
            let Some(hash) = self.chain.active_hash(next) else { break };
            let block = self.chain.read_block(&hash).ok_or(FollowError::NoBlock(hash))?;
            let mut wallet = self.wallet();
            let extends = wallet.tip().is_none_or(|tip| tip.hash == block.header.prev_blockhash);
            if !extends {
                // The chain was reorganized during the catch-up.
                drop(wallet);
                return self.catch_up();
            }
            let touched = wallet.block_connected(&block, next, self.chain.now())?;
            self.notify(&wallet, &touched);
            connected += 1;
            drop(wallet);
            progress.at(&self.name, next, first, last);
        }
        if connected > 0 || walked > 0 {
            let ms = progress.ms();
            tracing::info!(wallet = self.name, connected, disconnected = walked, ms, "wallet caught up with the chain");
        }
        Ok(())
    }

    /// Applies every transaction currently in the mempool.
    pub(super) fn scan_mempool(&self) -> Result<(), FollowError> {
        for entry in self.chain.mempool() {
            self.mempool_added(&entry.transaction)?;
        }
        Ok(())
    }

    /// Rescans blocks of the active chain. Returns when the scan finishes or is aborted.
    pub(super) fn rescan_blocks(&self, start: u32, stop: Option<u32>) -> Result<Rescanned, RpcError> {
        if self.chain.prune_height().is_some_and(|lowest| start < lowest) {
            return Err(RpcError::misc(
                "Can't rescan beyond pruned data. Use RPC call getblockchaininfo to determine your pruned height.",
            ));
        }
        let scan = self.scan(start, stop, Gaps::End)?;
        match scan.end {
            ScanEnd::Done => Ok(Rescanned { start, stop: Some(scan.last) }),
            ScanEnd::Aborted => Err(RpcError::misc("Rescan aborted.")),
            ScanEnd::Gap(_) => Err(RpcError::misc("Rescan failed. Potentially corrupted data files.")),
        }
    }

    /// Runs a scan unless one is already running. `getwalletinfo` shows its progress.
    pub(super) fn scan(&self, start: u32, stop: Option<u32>, gaps: Gaps) -> Result<Scan, RpcError> {
        if self.rescan.running.swap(true, Ordering::AcqRel) {
            return Err(RpcError::wallet("Wallet is currently rescanning. Abort existing rescan or wait."));
        }
        self.rescan.abort.store(false, Ordering::Relaxed);
        self.rescan.progress_ppm.store(0, Ordering::Relaxed);
        *self.rescan.started.lock() = Some(Instant::now());
        let result = self.scan_range(start, stop, gaps);
        self.rescan.running.store(false, Ordering::Release);
        result
    }

    fn scan_range(&self, start: u32, stop: Option<u32>, gaps: Gaps) -> Result<Scan, RpcError> {
        let tip = self.wallet().tip().map_or(0, |tip| tip.height);
        let last = stop.unwrap_or(tip).min(tip);
        let mut highest_time = 0;
        let mut end = ScanEnd::Done;
        let mut progress = Progress::start();
        let first = self.chain.active_hash(start).map_or_else(|| start.to_string(), |hash| hash.to_string());
        tracing::info!("[{}] Rescan started from block {first}... (slow variant inspecting all blocks)", self.name);
        for height in start..=last {
            if self.rescan.abort.load(Ordering::Relaxed) || self.closed.load(Ordering::Relaxed) {
                let done = share_of(height, start, last);
                tracing::info!("[{}] Rescan aborted at block {height}. Progress={done:.6}", self.name);
                return Ok(Scan { last: height, end: ScanEnd::Aborted });
            }
            let hash = self.chain.active_hash(height);
            let Some(block) = hash.and_then(|hash| self.chain.read_block(&hash)) else {
                let facts = hash.and_then(|hash| self.chain.block_facts(&hash));
                end = ScanEnd::Gap(facts.map_or(highest_time, |facts| highest_time.max(u64::from(facts.time))));
                match gaps {
                    Gaps::End => return Ok(Scan { last: height, end }),
                    Gaps::Skip => continue,
                }
            };
            highest_time = highest_time.max(u64::from(block.header.time));
            let mut wallet = self.wallet();
            let found = wallet.rescan_block(&block, height, highest_time, self.chain.now());
            self.notify(&wallet, &found.map_err(storage_error)?);
            drop(wallet);
            let done = u64::from(height - start + 1) * 1_000_000 / u64::from(last - start + 1);
            self.rescan.progress_ppm.store(u32::try_from(done).unwrap_or(1_000_000), Ordering::Relaxed);
            progress.at(&self.name, height, start, last);
        }
        tracing::info!("[{}] Rescan completed in {:>15}ms", self.name, progress.ms());
        Ok(Scan { last, end })
    }
}

/// How a scan handles a block that is missing from disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gaps {
    End,
    Skip,
}

/// How a scan ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanEnd {
    Done,
    Aborted,
    /// Blocks were missing. Holds the time of the last missing block.
    Gap(u64),
}

pub(super) struct Scan {
    /// Height of the last block scanned.
    pub last: u32,
    pub end: ScanEnd,
}
