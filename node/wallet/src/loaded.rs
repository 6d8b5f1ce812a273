//! One loaded wallet: its ledger, share, quorum and operations in progress.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bitcoin::{Transaction, Txid};
use keyless_cosigner::devquorum::Embedded;
use keyless_cosigner::env::{Environment, Instant};
use keyless_cosigner::{Core, Holding};
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::Scanning;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tss_wallet::wallet::Wallet;
use tss_wallet::{WalletDb, WalletId};

use crate::chain_view::ChainView;
use crate::detached::DetachedSend;
use crate::feed::ChainFeed;
use crate::locking::Relock;
use crate::options::WalletOptions;
use crate::spend::next_resend;
use crate::under_way::HalfSigned;

/// Where a wallet's signatures come from.
#[derive(Clone)]
pub enum Quorum {
    /// Co-signers embedded in this process.
    Embedded(Arc<Embedded>),
    /// Other nodes, over the network of co-signers.
    Network(Arc<Core>),
}

impl Quorum {
    /// Returns this node's own co-signer.
    pub fn core(&self) -> &Arc<Core> {
        match self {
            Self::Embedded(embedded) => embedded.own(),
            Self::Network(core) => core,
        }
    }
}

/// This member's share of a wallet, and the quorum it belongs to.
#[derive(Clone)]
pub struct Keys {
    pub holding: Arc<Holding>,
    pub quorum: Quorum,
}

/// State of a rescan in progress.
#[derive(Debug, Default)]
pub(super) struct Rescan {
    pub running: AtomicBool,
    pub abort: AtomicBool,
    pub progress_ppm: AtomicU32,
    pub started: Mutex<Option<Instant>>,
}

/// One loaded wallet.
pub struct Loaded {
    pub(super) name: String,
    pub(super) options: Arc<WalletOptions>,
    pub(super) chain: Arc<dyn ChainView>,
    pub(super) env: Environment,
    pub(super) feed: ChainFeed,
    /// `None` for a wallet without keys. Refers to the latest epoch's share, because shares of earlier epochs must not
    /// stay in memory.
    keys: Option<Mutex<Keys>>,
    pub(super) db: Arc<WalletDb>,
    pub(super) relock: Mutex<Relock>,
    wallet: Mutex<Wallet>,
    /// Notified when a payment reaches the mempool and its change becomes spendable. Paired with the `wallet` lock.
    pub(super) sent: Notify,
    /// Mempool transactions relevant to this wallet, cached because their contents are needed when they leave the
    /// mempool.
    pub(super) in_mempool: Mutex<BTreeMap<Txid, Transaction>>,
    pub(super) rescan: Rescan,
    /// Serializes address leases.
    pub(super) leasing: tokio::sync::Mutex<()>,
    pub(super) refilling: AtomicBool,
    pub(super) closed: AtomicBool,
    /// Unix time of the next rebroadcast of unconfirmed transactions; 0 until set.
    pub(super) next_resend: AtomicU64,
    /// Background payments, oldest first.
    pub(super) detached: Mutex<VecDeque<DetachedSend>>,
    /// Sent transactions that are not in the mempool yet, for example because the local chain still lacks their inputs.
    pub(super) unsent: Mutex<BTreeSet<Txid>>,
    /// Each payment in progress holds a clone, so the reference count tracks them.
    pub(super) paying: Arc<()>,
    pub(super) half_signed: Mutex<Vec<HalfSigned>>,
}

impl Loaded {
    #[allow(clippy::too_many_arguments)] // The parts of one wallet, put together in one place.
    pub(super) fn new(
        name: String,
        options: Arc<WalletOptions>,
        chain: Arc<dyn ChainView>,
        env: Environment,
        feed: ChainFeed,
        keys: Option<Keys>,
        db: Arc<WalletDb>,
        wallet: Wallet,
    ) -> Self {
        let next_resend = AtomicU64::new(next_resend(chain.now()));
        Self {
            name,
            options,
            chain,
            env,
            feed,
            keys: keys.map(Mutex::new),
            db,
            relock: Mutex::default(),
            wallet: Mutex::new(wallet),
            sent: Notify::new(),
            in_mempool: Mutex::default(),
            rescan: Rescan::default(),
            leasing: tokio::sync::Mutex::default(),
            refilling: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            next_resend,
            detached: Mutex::default(),
            unsent: Mutex::default(),
            paying: Arc::default(),
            half_signed: Mutex::default(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the current share and its quorum, if the wallet has keys. A reshare may have replaced the share since
    /// the last call.
    pub fn keys(&self) -> Option<Keys> {
        let mut keys = self.kept_keys()?;
        if let Some(now) = keys.quorum.core().holding(&keys.holding.wallet()) {
            keys.holding = now;
        }
        Some(keys.clone())
    }

    fn kept_keys(&self) -> Option<MutexGuard<'_, Keys>> {
        self.keys.as_ref().map(|keys| keys.lock())
    }

    /// Whether this is the quorum wallet with the given id.
    pub(super) fn is_of(&self, wallet: WalletId) -> bool {
        self.kept_keys().is_some_and(|keys| keys.holding.wallet() == wallet)
    }

    /// Returns the share and its quorum, or RPC error −4 with Core's message if the wallet has no keys.
    pub(super) fn signing_keys(&self) -> Result<Keys, RpcError> {
        let kind = self.wallet().kind();
        self.keys().ok_or_else(|| {
            RpcError::wallet(if kind.watch_only {
                "Error: Private keys are disabled for this wallet"
            } else {
                "Error: This wallet has no available keys"
            })
        })
    }

    /// Locks the ledger. Hold the lock only briefly.
    pub fn wallet(&self) -> MutexGuard<'_, Wallet> {
        self.wallet.lock()
    }

    pub(super) fn scanning(&self) -> Option<Scanning> {
        if !self.rescan.running.load(Ordering::Relaxed) {
            return None;
        }
        let started = *self.rescan.started.lock();
        Some(Scanning {
            duration_s: started.map_or(0, |started| started.elapsed().as_secs()),
            progress_ppm: self.rescan.progress_ppm.load(Ordering::Relaxed),
        })
    }

    /// Syncs the database to disk if due. Labels of new addresses are written without a sync of their own.
    pub(super) fn sync_disk(&self) {
        if let Err(error) = self.db.sync_if_due() {
            tracing::error!(wallet = self.name, %error, "what was written may not be on the disk");
        }
    }

    /// Returns once the wallet has processed every block that the node had at the time of the call.
    pub async fn sync(&self) {
        let tip = self.chain.tip();
        if self.wallet().tip().is_none_or(|mine| mine.hash != tip.hash) {
            self.chain.flush_notifications();
        }
        self.feed.settle().await;
    }
}

/// Converts a wallet storage failure to an RPC error.
pub(super) fn storage_error(error: impl std::fmt::Display) -> RpcError {
    RpcError::new(keyless_rpc::error::code::RPC_DATABASE_ERROR, format!("Error: {error}"))
}
