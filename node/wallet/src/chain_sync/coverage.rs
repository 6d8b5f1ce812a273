//! When a member knew of every lease. The ledger opens a gap from there for a lease that it learns of later.
//!
//! Owns the checkpoints at which each other member last reported its leases.

use std::sync::Arc;

use parking_lot::Mutex;
use tss_wallet::MemberId;
use tss_wallet::wallet::coverage::Checkpoint;

use crate::database::DatabaseError;
use crate::ledger::SharedLedger;
use crate::quorum::QuorumAccess;

pub(crate) struct LeaseCoverage {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    /// One for each member, the latest last.
    reports: Mutex<Vec<(MemberId, Checkpoint)>>,
}

impl LeaseCoverage {
    pub(crate) fn new(ledger: Arc<SharedLedger>, quorum: Arc<QuorumAccess>) -> Self {
        Self { ledger, quorum, reports: Mutex::default() }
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
}
