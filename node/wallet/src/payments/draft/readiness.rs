//! What coin selection and retries wait for on a member that is behind.

use std::sync::Arc;
use std::time::Duration;

use crate::state::catch_up::{Behind, CatchUp, Lag};
use crate::sync::broadcast::Broadcaster;
use crate::sync::chain_sync::ChainSync;

pub(crate) struct Readiness {
    pub catch_up: Arc<CatchUp>,
    pub sync: Arc<ChainSync>,
    pub broadcaster: Arc<Broadcaster>,
    pub timeout: Duration,
}

impl Readiness {
    /// Waits for the locks and payments that the member has missed while it was away.
    pub async fn to_select(&self) -> Result<(), Behind> {
        self.wait_out(CatchUp::lag_of_absence).await
    }

    /// Waits until the ledger shows what the other members have paid, as far as they can be reached.
    pub async fn to_answer_retry(&self) -> Result<(), Behind> {
        self.wait_out(CatchUp::lag_of_spends).await?;
        self.sync.wait_until_synced().await;
        Ok(())
    }

    async fn wait_out(&self, lag: fn(&CatchUp) -> Option<Lag>) -> Result<(), Behind> {
        match self.catch_up.wait_out(lag, self.timeout).await {
            // A draft and a recorded payment need no other member. A new payment's own error names the missing ones.
            Err(Behind(Lag::Contact)) => Ok(()),
            waited => waited,
        }
    }

    /// A sweep needs every coin. Without the other members it can still be drafted.
    pub async fn to_sweep(&self) -> Result<(), Behind> {
        self.to_select().await?;
        if self.catch_up.lag() == Some(Lag::Contact) && !self.broadcaster.is_holding() {
            return Ok(());
        }
        // One member's claim of a longer chain must not keep the coins from moving.
        self.to_count_coins().await.or_else(|_| self.catch_up.lasting_lag().map_or(Ok(()), |lag| Err(Behind(lag))))
    }

    /// Waits until the ledger has every coin that another member knows.
    pub async fn to_count_coins(&self) -> Result<(), Behind> {
        self.catch_up.wait_out(CatchUp::lag, self.timeout).await?;
        self.sync.wait_until_synced().await;
        // Change is spendable once its transaction is in the mempool.
        if let Err(error) = self.broadcaster.submit_after_catching_up() {
            tracing::warn!(%error, "a resubmitted transaction could not be recorded");
        }
        Ok(())
    }
}
