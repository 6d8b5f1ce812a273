//! The rescans by which a member finds deposits to addresses that it has only just learned of.
//!
//! Owns the checkpoints at which each other member last reported its leases, and the background rescan.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keyless_cosigner::env::{Environment, sleep};
use parking_lot::Mutex;
use tss_wallet::MemberId;
use tss_wallet::wallet::coverage::{Checkpoint, DueRescan};

use crate::chain_sync::ChainSync;
use crate::chain_sync::rescan::{RescanError, Rescanner};
use crate::chain_view::ChainView;
use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::quorum::QuorumAccess;

/// How long a rescan waits for another one to end before it tries again.
const RESCAN_RETRY: Duration = Duration::from_millis(200);
/// How many blocks before the first one with a median time after a timestamp may have been mined after it.
const TIMESTAMP_MARGIN_BLOCKS: u32 = 144;

/// A height below which no block was mined after a time.
pub(crate) fn height_before(chain: &dyn ChainView, time: u64) -> u32 {
    let (mut low, mut high) = (0, chain.tip().height);
    while low < high {
        let middle = low + (high - low) / 2;
        let facts = chain.active_hash(middle).and_then(|hash| chain.block_facts(&hash));
        if facts.is_some_and(|facts| u64::from(facts.median_time) < time) { low = middle + 1 } else { high = middle }
    }
    low.saturating_sub(TIMESTAMP_MARGIN_BLOCKS)
}

pub(crate) struct ScanCoverage {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    sync: Arc<ChainSync>,
    rescanner: Arc<Rescanner>,
    env: Environment,
    /// One for each member, the latest last.
    reports: Mutex<Vec<(MemberId, Checkpoint)>>,
    is_rescanning: AtomicBool,
    /// A rescan that has failed or was aborted. It is repeated after the next load, or when another becomes due.
    given_up: Mutex<Option<DueRescan>>,
}

impl ScanCoverage {
    pub(crate) fn new(
        ledger: Arc<SharedLedger>,
        quorum: Arc<QuorumAccess>,
        sync: Arc<ChainSync>,
        rescanner: Arc<Rescanner>,
        env: Environment,
    ) -> Self {
        let (reports, is_rescanning, given_up) = Default::default();
        Self { ledger, quorum, sync, rescanner, env, reports, is_rescanning, given_up }
    }

    /// Notes that the ledger watches every lease that a member knows. Any t members have granted each lease, so this member
    /// and n − t others together know them all.
    pub(crate) fn leases_compared(&self, member: MemberId) -> Result<(), DatabaseError> {
        let Some(keys) = self.quorum.keys() else { return Ok(()) };
        let needed = keys.share_state.members().len().saturating_sub(keys.share_state.threshold().into()).max(1);
        let mut wallet = self.ledger.lock();
        let mut reports = self.reports.lock();
        reports.retain(|(other, _)| *other != member && keys.share_state.index_of(other).is_some());
        reports.push((member, wallet.checkpoint()));
        if let Some((_, checkpoint)) = reports.iter().rev().nth(needed - 1) {
            wallet.confirm_checkpoint(checkpoint.clone())?;
        }
        Ok(())
    }

    pub(crate) fn is_rescanning(&self) -> bool {
        self.is_rescanning.load(Ordering::Acquire)
    }

    fn due(&self) -> Option<DueRescan> {
        let due = self.ledger.lock().due_rescan();
        due.filter(|due| !self.ledger.is_closed() && *self.given_up.lock() != Some(*due))
    }

    /// Runs the rescans that the ledger needs, unless they are running.
    pub(crate) fn rescan_in_background(self: &Arc<Self>) {
        if self.due().is_none() || self.is_rescanning.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move || {
            while let Some(due) = this.due() {
                match this.rescan(due) {
                    Ok(()) => {}
                    Err(RescanError::AlreadyRunning) => sleep(RESCAN_RETRY).await,
                    Err(error) => {
                        let advice = "the wallet may miss deposits until its next load; or run rescanblockchain";
                        tracing::warn!(wallet = this.ledger.name(), %error, "{advice}");
                        *this.given_up.lock() = Some(due);
                    }
                }
            }
            this.is_rescanning.store(false, Ordering::Release);
            this.rescan_in_background();
        });
    }

    fn rescan(&self, due: DueRescan) -> Result<(), RescanError> {
        let mut wallet = self.ledger.lock();
        wallet.top_up(usize::MAX);
        wallet.look_again();
        drop(wallet);
        if let Some(height) = due.from_height {
            self.rescanner.rescan_to_tip(height)?;
        }
        self.sync.scan_mempool()?;
        Ok(self.ledger.lock().finish_rescan(due).map_err(DatabaseError::from)?)
    }
}
