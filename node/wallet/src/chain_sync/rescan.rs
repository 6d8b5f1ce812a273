//! Rescans of the active chain. Owns the state of the rescan in progress.

use std::sync::Arc;

use keyless_cosigner::env::Instant;
use keyless_rpc::wallet::backend::{Rescanned, Scanning};
use parking_lot::Mutex;

use crate::chain_sync::filter::BlockSelector;
use crate::chain_sync::progress::{Progress, fraction_done};
use crate::chain_sync::{ChainSync, SyncError};
use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;

/// How long before its timestamp a descriptor may have received a payment: Core's timestamp window.
const TIMESTAMP_WINDOW_S: u64 = 2 * 60 * 60;

/// Why a rescan failed, with Core's messages.
#[derive(Debug, thiserror::Error)]
pub enum RescanError {
    #[error("Can't rescan beyond pruned data. Use RPC call getblockchaininfo to determine your pruned height.")]
    Pruned,
    #[error("Wallet is currently rescanning. Abort existing rescan or wait.")]
    AlreadyRunning,
    #[error("Rescan aborted.")]
    Aborted,
    /// A rescan from a timestamp was aborted.
    #[error("Rescan aborted by user.")]
    AbortedByUser,
    #[error("Rescan failed. Potentially corrupted data files.")]
    MissingBlock,
    #[error(
        "Failed to rescan unavailable blocks likely due to an in-progress assumeutxo background sync. Check logs or \
         getchainstates RPC for assumeutxo background sync progress and try again later."
    )]
    BackgroundSync,
    #[error("Error: {0}")]
    Mempool(#[from] SyncError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// Runs the rescans of one wallet, one at a time.
pub(crate) struct Rescanner {
    ledger: Arc<SharedLedger>,
    chain: Arc<dyn ChainView>,
    sync: Arc<ChainSync>,
    running: Mutex<Option<RunningScan>>,
}

/// The rescan in progress. It is created in one step, so an abort can neither be lost nor reach a later rescan.
struct RunningScan {
    started: Instant,
    progress_ppm: u32,
    aborted: bool,
}

impl Rescanner {
    pub(crate) fn new(ledger: Arc<SharedLedger>, chain: Arc<dyn ChainView>, sync: Arc<ChainSync>) -> Self {
        Self { ledger, chain, sync, running: Mutex::default() }
    }

    pub(crate) fn scanning(&self) -> Option<Scanning> {
        let running = self.running.lock();
        let scan = running.as_ref()?;
        Some(Scanning { duration_s: scan.started.elapsed().as_secs(), progress_ppm: scan.progress_ppm })
    }

    /// Asks the running rescan to stop. Returns false if none is running, or if it was asked before.
    pub(crate) fn abort(&self) -> bool {
        self.running.lock().as_mut().is_some_and(|scan| !std::mem::replace(&mut scan.aborted, true))
    }

    fn is_aborted(&self) -> bool {
        self.running.lock().as_ref().is_some_and(|scan| scan.aborted)
    }

    /// Rescans blocks of the active chain. Returns when the scan finishes or is aborted.
    pub(crate) fn rescan_blocks(&self, start: u32, stop: Option<u32>) -> Result<Rescanned, RescanError> {
        if self.chain.prune_height().is_some_and(|lowest| start < lowest) {
            return Err(RescanError::Pruned);
        }
        let scan = self.scan(start, stop, Gaps::End)?;
        match scan.end {
            ScanEnd::Done => Ok(Rescanned { start, stop: Some(scan.last) }),
            ScanEnd::Aborted => Err(RescanError::Aborted),
            ScanEnd::Gap(_) => {
                let target =
                    self.chain.active_hash(scan.last).and_then(|hash| self.chain.background_sync_target(&hash));
                Err(target.map_or(RescanError::MissingBlock, |_| RescanError::BackgroundSync))
            }
        }
    }

    /// Rescans the blocks from two hours before `time` onward, then the mempool. Returns the earliest time from which
    /// the scan was complete: `time` itself, unless blocks were missing.
    pub(crate) fn rescan_time(&self, time: u64) -> Result<u64, RescanError> {
        let since = time.saturating_sub(TIMESTAMP_WINDOW_S);
        let tip = self.ledger.lock().tip().map_or(0, |tip| tip.height);
        let is_later = |height: &u32| {
            let facts = self.chain.active_hash(*height).and_then(|hash| self.chain.block_facts(&hash));
            facts.is_none_or(|facts| u64::from(facts.time) >= since)
        };
        let start = (0..=tip).find(is_later);
        let blocks = start.map_or(0, |start| tip - start + 1);
        tracing::info!("[{}] RescanFromTime: Rescanning last {blocks} blocks", self.ledger.name());
        let end = match start {
            Some(start) => self.scan(start, None, Gaps::Skip)?.end,
            None => ScanEnd::Done,
        };
        self.sync.scan_mempool()?;
        match end {
            ScanEnd::Done => Ok(time),
            ScanEnd::Gap(last) => Ok(last.saturating_add(TIMESTAMP_WINDOW_S + 1)),
            ScanEnd::Aborted => Err(RescanError::AbortedByUser),
        }
    }

    /// Rescans the blocks that the node has from a height on, and those that arrive meanwhile: they may spend what it finds.
    pub(crate) fn rescan_to_tip(&self, mut start: u32) -> Result<(), RescanError> {
        start = start.max(self.chain.prune_height().unwrap_or(0));
        while self.ledger.lock().tip().is_some_and(|tip| start <= tip.height) {
            let scan = self.scan(start, None, Gaps::Skip)?;
            if scan.end == ScanEnd::Aborted {
                return Err(RescanError::Aborted);
            }
            start = scan.last.saturating_add(1);
        }
        Ok(())
    }

    /// Runs a scan unless one is already running. `getwalletinfo` shows its progress.
    fn scan(&self, start: u32, stop: Option<u32>, gaps: Gaps) -> Result<Scan, RescanError> {
        match &mut *self.running.lock() {
            Some(_) => return Err(RescanError::AlreadyRunning),
            idle => *idle = Some(RunningScan { started: Instant::now(), progress_ppm: 0, aborted: false }),
        }
        let result = self.scan_range(start, stop, gaps);
        *self.running.lock() = None;
        result
    }

    fn scan_range(&self, start: u32, stop: Option<u32>, gaps: Gaps) -> Result<Scan, RescanError> {
        let tip = self.ledger.lock().tip().map_or(0, |tip| tip.height);
        let last = stop.unwrap_or(tip).min(tip);
        let mut highest_time = 0;
        let mut end = ScanEnd::Done;
        let mut progress = Progress::start();
        let mut selector = BlockSelector::filtered(&self.ledger, self.chain.as_ref(), start, last);
        selector.log_start(start);
        for height in start..=last {
            if self.is_aborted() || self.ledger.is_closed() {
                let done = fraction_done(height, start, last);
                tracing::info!("[{}] Rescan aborted at block {height}. Progress={done:.6}", self.ledger.name());
                return Ok(Scan { last: height, end: ScanEnd::Aborted });
            }
            let facts = self.chain.active_hash(height).and_then(|hash| self.chain.block_facts(&hash));
            highest_time = highest_time.max(facts.as_ref().map_or(0, |facts| facts.time.into()));
            if facts.as_ref().is_none_or(|facts| selector.must_read(height, &facts.hash)) {
                let Some(block) = facts.and_then(|facts| self.chain.read_block(&facts.hash)) else {
                    end = ScanEnd::Gap(highest_time);
                    match gaps {
                        Gaps::End => return Ok(Scan { last: height, end }),
                        Gaps::Skip => continue,
                    }
                };
                let mut wallet = self.ledger.lock();
                let found = wallet.rescan_block(&block, height, highest_time, self.chain.now());
                self.ledger.notify_rescanned(&wallet, &block, found.map_err(DatabaseError::from)?);
            }
            let done = u64::from(height - start + 1) * 1_000_000 / u64::from(last - start + 1);
            if let Some(scan) = self.running.lock().as_mut() {
                scan.progress_ppm = u32::try_from(done).unwrap_or(1_000_000);
            }
            progress.log(self.ledger.name(), height, start, last);
        }
        tracing::info!("[{}] Rescan completed in {:>15}ms", self.ledger.name(), progress.elapsed_ms());
        Ok(Scan { last, end })
    }
}

/// How a scan handles a block that is missing from disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gaps {
    End,
    Skip,
}

/// How a scan ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanEnd {
    Done,
    Aborted,
    /// Blocks were missing. Holds the time of the last missing block.
    Gap(u64),
}

struct Scan {
    /// Height of the last block scanned.
    last: u32,
    end: ScanEnd,
}
