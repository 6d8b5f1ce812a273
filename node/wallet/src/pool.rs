//! The pool of addresses confirmed by the quorum. It is refilled ahead of use, and on demand when empty.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bitcoin::Address;
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::{QuorumError, lease};
use keyless_rpc::error::{RpcError, code};
use tss_wallet::wallet::addresses::AddressError;
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId};

use crate::loaded::{Loaded, storage_error};

/// Number of addresses leased for each derivation chain at wallet creation: enough to start with, and quick to lease.
const FIRST_LEASE: u32 = 10;

/// Number of scripts derived per acquisition of the wallet lock.
const WATCHED_AT_ONCE: usize = 50;

/// Core's error code and message for a pool that cannot be refilled, plus the reason.
fn ran_out(error: &QuorumError) -> RpcError {
    let text = format!("Error: Keypool ran out, please call keypoolrefill first ({error})");
    RpcError::new(code::RPC_WALLET_KEYPOOL_RAN_OUT, text)
}

impl Loaded {
    /// Leases addresses until each derivation chain has `size` available.
    pub(super) async fn fill(&self, chains: impl IntoIterator<Item = ChainId>, size: u32) -> Result<(), RpcError> {
        let Some(keys) = self.keys() else {
            // A wallet without keys only tops up the usual look-ahead of its imported descriptors.
            self.watch_ahead();
            return Ok(());
        };
        let _one_at_a_time = self.leasing.lock().await;
        let missing: Vec<(ChainId, u32)> = {
            let wallet = self.wallet();
            chains
                .into_iter()
                .filter_map(|chain| {
                    let missing = size.saturating_sub(wallet.pool_available(chain));
                    (missing > 0).then_some((chain, missing))
                })
                .collect()
        };
        if missing.is_empty() {
            return Ok(());
        }
        let ranges =
            lease::lease(keys.quorum.core(), &keys.holding, &missing).await.map_err(|error| ran_out(&error))?;
        let leased: Vec<_> = ranges
            .into_iter()
            .map(|range| (range.chain, range.first..range.first.saturating_add(range.count)))
            .collect();
        self.wallet().pools_confirmed(&leased).map_err(storage_error)
    }

    /// Leases the initial addresses of every derivation chain.
    pub(super) async fn first_fill(&self) -> Result<(), RpcError> {
        self.fill(ChainId::all(), FIRST_LEASE.min(self.options.leased)).await
    }

    /// Derives and watches the remaining look-ahead scripts, releasing the wallet lock between batches.
    pub(super) fn watch_ahead(&self) {
        loop {
            let done = self.wallet().top_up(WATCHED_AT_ONCE);
            if done || self.closed.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    /// Tops up the look-ahead in the background. The work stops when the wallet is closed at the latest.
    pub(super) fn watch_ahead_soon(self: &Arc<Self>) {
        let this = Arc::clone(self);
        self.env.spawn(async move || this.watch_ahead());
    }

    /// Fills the pool in the background when it is half empty.
    pub(super) fn refill_soon(self: &Arc<Self>) {
        let target = self.options.leased;
        if self.keys().is_none() {
            return;
        }
        let low = {
            let wallet = self.wallet();
            ChainId::all().any(|chain| wallet.pool_available(chain) < target.div_ceil(2))
        };
        if !low || self.closed.load(Ordering::Relaxed) || self.refilling.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = Arc::clone(self);
        // Detached task: leases have deadlines, so it always ends, and its result is not needed.
        self.env.spawn(async move || {
            if let Err(error) = this.fill(ChainId::all(), target).await {
                tracing::warn!(wallet = this.name, error = error.message, "the address pool could not be filled");
            }
            this.refilling.store(false, Ordering::Release);
        });
    }

    /// Waits, up to a timeout, for a closed wallet's running refill to finish.
    pub(super) async fn await_refill(&self, patience: Duration) {
        let deadline = Instant::now() + patience;
        while self.refilling.load(Ordering::Acquire) && Instant::now() < deadline {
            sleep(Duration::from_millis(5)).await;
        }
    }

    async fn with_pool<T>(
        self: &Arc<Self>,
        chain: ChainId,
        mut take: impl FnMut(&mut tss_wallet::wallet::Wallet) -> Result<T, AddressError>,
    ) -> Result<T, RpcError> {
        for _ in 0..3 {
            let taken = take(&mut self.wallet());
            match taken {
                Ok(taken) => {
                    self.refill_soon();
                    return Ok(taken);
                }
                Err(AddressError::PoolEmpty(_)) => self.fill([chain], self.options.leased.max(1)).await?,
                Err(AddressError::Storage(error)) => return Err(storage_error(error)),
                Err(error) => return Err(RpcError::new(code::RPC_WALLET_KEYPOOL_RAN_OUT, error.to_string())),
            }
        }
        Err(RpcError::new(code::RPC_WALLET_KEYPOOL_RAN_OUT, AddressError::PoolEmpty(chain).to_string()))
    }

    /// Hands out a receiving address. Waits for a lease if the pool is empty.
    pub(super) async fn take_address(self: &Arc<Self>, label: &str, kind: AddressType) -> Result<Address, RpcError> {
        if self.keys().is_none() {
            return self.take_imported(kind, false, Some(label));
        }
        let chain = ChainId::new(kind, Branch::External);
        let reserved = self.with_pool(chain, |wallet| wallet.new_address(label, kind)).await?;
        self.share_label(&reserved.key.script, label);
        Ok(reserved.address)
    }

    /// Hands out a change address.
    pub(super) async fn take_change_address(self: &Arc<Self>, kind: AddressType) -> Result<Address, RpcError> {
        if self.keys().is_none() {
            return self.take_imported(kind, true, None);
        }
        let chain = ChainId::new(kind, Branch::Change);
        self.with_pool(chain, |wallet| wallet.change_address(kind)).await.map(|reserved| reserved.address)
    }

    /// Hands out the next address of an active imported descriptor.
    fn take_imported(&self, kind: AddressType, change: bool, label: Option<&str>) -> Result<Address, RpcError> {
        let taken = self.wallet().take_imported(kind, change, label).map_err(storage_error)?;
        let address = taken.and_then(|script| Address::from_script(&script, self.chain.network()).ok());
        address
            .ok_or_else(|| RpcError::new(code::RPC_WALLET_KEYPOOL_RAN_OUT, AddressError::NoAddresses(kind).to_string()))
    }

    /// Ensures that a change address of this type is available, leasing more if needed.
    pub(super) async fn ensure_change(&self, kind: AddressType) -> Result<(), RpcError> {
        let chain = ChainId::new(kind, Branch::Change);
        if self.keys().is_none() || self.wallet().pool_available(chain) > 0 {
            return Ok(());
        }
        self.fill([chain], self.options.leased.max(1)).await
    }
}
