//! The wallet manager.
//!
//! Owns the set of loaded wallets, the delivery of chain events to them, and the node's co-signer. Error codes and
//! messages follow Core where it has them (`wallet/wallet.cpp`, `wallet/rpc/wallet.cpp`).

mod allowlist;
mod create;
mod directory;
mod host;
mod load;
mod restore;
mod serve;

pub(super) use self::create::{asked_roster, unknown_member};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keyless_cosigner::devquorum::Surroundings;
use keyless_cosigner::env::{Environment, Task};
use keyless_cosigner::redeal::join;
use keyless_cosigner::{Core, CoreConfig, Host, Layout, Policy, holding, keygen, sharing};
use keyless_p2p::cosigners::{self, Carrier, Identity};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::Result;
use parking_lot::Mutex;
use tss_wallet::wallet::Wallet;
use tss_wallet::{MemberId, SigningIdentity, WalletDb, WalletId};

use crate::backup;
use crate::chain_view::ChainView;
use crate::container::{ContainerError, Place};
use crate::feed::{ChainFeed, FeedEvent, Queued};
use crate::info::{self, Snapshot};
use crate::loaded::{Keys, Loaded, Quorum};
use crate::manager::directory::clear;
use crate::options::WalletOptions;

/// How long an unload waits for an address pool refill to finish.
const REFILLED_WITHIN: Duration = Duration::from_secs(3);

/// Why the wallets could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{path}: {error}")]
    Io { path: String, error: std::io::Error },
    #[error("{0}")]
    Wallet(String),
}

/// All wallets of this node. Held by `Arc`.
pub struct WalletManager {
    pub(super) options: Arc<WalletOptions>,
    chain: Arc<dyn ChainView>,
    env: Environment,
    feed: ChainFeed,
    loaded: Mutex<Vec<Arc<Loaded>>>,
    /// Held while a chain event is applied, and while a wallet is added to the loaded set.
    applying: Mutex<()>,
    /// The unnamed wallet is loaded by default, and no load-on-startup list has been written yet.
    unnamed_by_default: AtomicBool,
    /// Names of the wallets that are being created, loaded or unloaded.
    busy: Mutex<BTreeSet<String>>,
    core: OnceLock<Arc<Core>>,
    /// The identity from a restored backup that this node assumes at its next start.
    becomes: Mutex<Option<Identity>>,
    network: OnceLock<cosigners::Network>,
    thread: Mutex<Option<Task<()>>>,
    me: OnceLock<std::sync::Weak<Self>>,
}

/// An exclusive reservation of a wallet name, released on drop.
struct Busy<'a> {
    manager: &'a WalletManager,
    name: String,
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.manager.busy.lock().remove(&self.name);
    }
}

fn private_dir(path: &Path) -> std::result::Result<(), StartError> {
    use std::os::unix::fs::DirBuilderExt;
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|error| StartError::Io { path: path.display().to_string(), error })
}

impl WalletManager {
    /// Creates a manager without wallets. It can serve RPC at once; wallets are loaded when it is started.
    pub fn new(
        options: WalletOptions,
        chain: Arc<dyn ChainView>,
        env: Environment,
    ) -> std::result::Result<Arc<Self>, StartError> {
        if options.wallets_fallback.is_none() {
            private_dir(&options.wallets_dir)?;
        }
        let unfinished = options.files.scratch_root();
        if unfinished.exists()
            && let Err(error) = std::fs::remove_dir_all(&unfinished)
        {
            tracing::warn!(%error, "what a crash left of an unpacked copy could not be removed");
        }
        let manager = Arc::new(Self {
            unnamed_by_default: AtomicBool::new(options.unnamed_by_default),
            options: Arc::new(options),
            chain,
            env,
            feed: ChainFeed::default(),
            loaded: Mutex::default(),
            applying: Mutex::default(),
            busy: Mutex::default(),
            core: OnceLock::new(),
            becomes: Mutex::default(),
            network: OnceLock::new(),
            thread: Mutex::default(),
            me: OnceLock::new(),
        });
        // Set once, here.
        let _ = manager.me.set(Arc::downgrade(&manager));
        Ok(manager)
    }

    /// Warnings about the options, reported each time a wallet is opened.
    pub fn warnings(&self) -> &[String] {
        &self.options.warnings
    }

    /// Joins the co-signer network, loads the startup wallets and begins to follow the chain. Attach the returned feed
    /// to the kernel's notifications.
    pub async fn start(
        self: &Arc<Self>,
        network: Option<(cosigners::Network, cosigners::Events)>,
    ) -> std::result::Result<ChainFeed, StartError> {
        let carrier = network.map(|(network, events)| {
            let carrier: Arc<dyn Carrier> = Arc::new(network.clone());
            // Set once: a manager is started once.
            let _ = self.network.set(network);
            (carrier, events)
        });
        self.start_over(carrier).await
    }

    /// Starts the manager over any co-signer transport.
    pub async fn start_over(
        self: &Arc<Self>,
        carrier: Option<(Arc<dyn Carrier>, cosigners::Events)>,
    ) -> std::result::Result<ChainFeed, StartError> {
        let directories = self.directories();
        self.remove_unfinished(&directories).await;
        let is_share = |name: &String| {
            let dir = self.options.wallet_dir(name);
            !backup::is_self_contained(&dir) && holding::is_ours(&dir)
        };
        let shares: Vec<String> = directories.into_iter().filter(is_share).collect();
        if let Some((carrier, events)) = carrier {
            self.join_network(carrier, events, &shares).await;
        }
        for name in &self.options.load {
            match self.load_at_start(name).await {
                Ok(()) => {}
                Err(error) if error.code == code::RPC_WALLET_NOT_FOUND => {
                    tracing::warn!("Skipping -wallet path that doesn't exist. {}", error.message);
                }
                Err(error) => {
                    let text = error.message.strip_prefix(UNVERIFIED).unwrap_or(&error.message);
                    // The caller prints this prefix.
                    let text = text.strip_prefix("Error: ").unwrap_or(text);
                    return Err(StartError::Wallet(text.to_owned()));
                }
            }
        }
        self.note_unloaded();
        let weak = Arc::downgrade(self);
        let feed = self.feed.clone();
        let thread = self.env.spawn(async move || {
            while let Some(event) = feed.next().await {
                let Some(manager) = weak.upgrade() else { break };
                manager.apply(&event);
                if !matches!(event, Queued::Idle) {
                    feed.applied();
                }
            }
            feed.ended();
        });

        *self.thread.lock() = Some(thread);
        Ok(self.feed.clone())
    }

    async fn join_network(
        self: &Arc<Self>,
        carrier: Arc<dyn Carrier>,
        events: cosigners::Events,
        directories: &[String],
    ) {
        let config = CoreConfig {
            identity: SigningIdentity::from_seed(self.options.identity.seed()),
            layout: Layout::Node {
                wallets: self.options.wallets_dir().to_owned(),
                seal_key: self.options.files.seal_key(),
            },
            policy: Policy {
                cosigners: self.options.cosigners.iter().copied().collect(),
                threshold: self.options.threshold,
                accepts_any: false,
                repairs_itself: self.options.repair_shares,
                refresh_interval: self.options.refresh_interval,
            },
            signing_timeout: self.options.signing_timeout,
            env: self.env.clone(),
        };
        let core = Core::new(config, Arc::clone(&carrier), self.chain.clone());
        let weak: std::sync::Weak<dyn Host> = Arc::downgrade(self) as _;
        core.set_host(weak);
        keygen::open_all(&core, directories).await;
        carrier.set_height(self.chain.tip().height);
        // Set once: a manager is started once. Set before listening, because a message from another member may load a
        // wallet immediately.
        let _ = self.core.set(Arc::clone(&core));
        core.listen(events);
    }

    /// Schedules the first load of wallets that had just been created or joined when the previous process exited.
    fn note_unloaded(&self) {
        let Some(core) = self.core.get() else { return };
        for holding in core.holdings() {
            let is_new = || {
                matches!(Wallet::exists(holding.db()), Ok(false)) || join::is_unfinished(holding.db()).unwrap_or(false)
            };
            if self.loaded(holding.name()).is_none() && is_new() {
                core.note_unloaded(holding.wallet());
            }
        }
    }

    fn surroundings(&self) -> Surroundings {
        Surroundings {
            signing_timeout: self.options.signing_timeout,
            refresh_interval: self.options.refresh_interval,
            env: self.env.clone(),
            chain: self.chain.clone(),
        }
    }

    /// The subdirectories of `wallets/` whose names are valid wallet names.
    fn directories(&self) -> Vec<String> {
        let wallets = self.options.wallets_dir();
        let entries = match std::fs::read_dir(wallets) {
            Ok(entries) => entries,
            Err(error) => {
                tracing::warn!("Error scanning directory entries under {}: {error}", wallets.display());
                return Vec::new();
            }
        };
        let mut names: Vec<String> = entries
            .filter_map(|entry| entry.ok())
            .filter(|entry| entry.path().is_dir())
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| keygen::is_safe_name(name))
            .collect();
        names.sort();
        names
    }

    /// Removes what a crash left of unfinished embedded quorums and interrupted restores. The co-signer cleans up other
    /// unfinished shares.
    async fn remove_unfinished(&self, directories: &[String]) {
        for name in directories {
            let dir = self.options.wallet_dir(name);
            if holding::is_complete(&dir) {
                continue;
            }
            // A closed wallet that is half unpacked beside its file would be mistaken for a networked member's share.
            if self.options.place(name).is_packed() {
                clear(&dir).await;
            } else if dir.join("identity").is_file() || backup::is_cut_off(&dir) {
                tracing::warn!(wallet = name, "a wallet whose making or restoring never ended is dropped");
                clear(&dir).await;
                // An empty directory would keep the name taken. A directory with other contents stays.
                let _ = std::fs::remove_dir(&dir);
            }
        }
    }

    fn apply(&self, event: &Queued) {
        if matches!(event, Queued::Idle) {
            let wallets = self.loaded.lock().clone();
            return wallets.iter().for_each(|wallet| {
                wallet.sync_disk();
                wallet.resend_when_due();
            });
        }
        let _applying = self.applying.lock();
        if let (Queued::Event(FeedEvent::TipChanged { height }), Some(core)) = (event, self.core.get()) {
            core.carrier().set_height(*height);
            sharing::place_again(core);
        }
        let wallets = self.loaded.lock().clone();
        for wallet in wallets {
            wallet.apply(event);
        }
    }

    /// The queue to which the node sends chain events.
    pub fn feed(&self) -> &ChainFeed {
        &self.feed
    }

    /// This node's co-signer, if it has one.
    pub fn core(&self) -> Option<&Arc<Core>> {
        self.core.get()
    }

    /// Why one of this node's wallets cannot sign now, or `None` if all can.
    pub fn not_ready(&self) -> Option<String> {
        let loaded = self.loaded.lock().clone();
        loaded.iter().find_map(|wallet| info::not_ready(&wallet.keys()?))
    }

    /// Collects the metrics of all loaded wallets.
    pub fn snapshot(&self) -> Snapshot {
        let loaded = self.loaded.lock().clone();
        let mut cores: Vec<Arc<Core>> = self.core().cloned().into_iter().collect();
        let mut wallets = Vec::new();
        for wallet in &loaded {
            let Some(keys) = wallet.keys() else { continue };
            let core = keys.quorum.core();
            if !cores.iter().any(|known| Arc::ptr_eq(known, core)) {
                cores.push(Arc::clone(core));
            }
            wallets.push(info::snapshot(wallet, &keys));
        }
        Snapshot { sessions: cores.iter().map(|core| core.sessions().len()).sum(), wallets }
    }

    pub fn loaded(&self, name: &str) -> Option<Arc<Loaded>> {
        self.loaded.lock().iter().find(|wallet| wallet.name == name).cloned()
    }

    fn of_quorum(&self, wallet: WalletId) -> Option<Arc<Loaded>> {
        self.loaded.lock().iter().find(|loaded| loaded.is_of(wallet)).cloned()
    }

    fn reserve(&self, name: &str) -> Result<Busy<'_>> {
        if !self.busy.lock().insert(name.to_owned()) {
            return Err(RpcError::wallet("Wallet already loading."));
        }
        Ok(Busy { manager: self, name: name.to_owned() })
    }

    /// Checks that the database belongs to a wallet of this chain.
    pub(super) fn same_chain(&self, db: &WalletDb) -> std::result::Result<(), &'static str> {
        match holding::stored_facts(db) {
            Ok(Some((_, facts))) if facts.genesis != self.chain.genesis() => Err(OTHER_CHAIN),
            // An unreadable share is reported when it is opened.
            _ => Ok(()),
        }
    }

    /// Whether new wallets belong to a quorum of nodes.
    fn is_networked(&self) -> bool {
        !self.allowed().is_empty()
    }

    /// The current co-signer allow-list, excluding this node.
    fn allowed(&self) -> BTreeSet<MemberId> {
        self.core.get().map(|core| core.policy().cosigners).unwrap_or_default()
    }

    pub(super) fn set_startup(&self, name: &str, load: Option<bool>, warnings: &mut Vec<String>) {
        let Some(load) = load else { return };
        // The unnamed wallet loads by default only while there is no startup list, so add it when the list is first
        // written.
        let first = self.unnamed_by_default.swap(false, std::sync::atomic::Ordering::Relaxed);
        let kept = !first || self.chain.set_load_on_startup("", true);
        if !kept || !self.chain.set_load_on_startup(name, load) {
            warnings.push(if load {
                "Wallet load on startup setting could not be updated, so wallet may not be loaded next node startup."
                    .to_owned()
            } else {
                "Wallet load on startup setting could not be updated, so wallet may still be loaded next node startup."
                    .to_owned()
            });
        }
    }

    pub(super) async fn unload_now(&self, name: &str) -> Result<()> {
        let _busy = self.reserve(name)?;
        let wallet = {
            let _applying = self.applying.lock();
            let mut loaded = self.loaded.lock();
            let position = loaded.iter().position(|wallet| wallet.name == name).ok_or_else(|| {
                RpcError::new(code::RPC_WALLET_NOT_FOUND, "Requested wallet does not exist or is not loaded")
            })?;
            loaded.remove(position)
        };
        // No timeout is needed: no new payment can start, and each running one has its own deadlines.
        close(wallet, &self.options.place(name), Duration::MAX).await;
        self.chain.release_memory();
        Ok(())
    }

    /// Stops the co-signer, all wallets and the co-signer network. The kernel must still be running.
    pub async fn shutdown(self: &Arc<Self>) {
        let this = Arc::clone(self);
        let ended = self.env.spawn(async move || {
            if let Some(core) = this.core.get() {
                core.stop().await;
            }
            this.feed.stop();
            let thread = this.thread.lock().take();
            if let Some(thread) = thread
                && thread.await.is_err()
            {
                tracing::error!("the thread of the wallets ended with a panic");
            }
            let wallets = std::mem::take(&mut *this.loaded.lock());
            for wallet in wallets {
                let place = this.options.place(&wallet.name);
                close(wallet, &place, this.options.signing_timeout + REFILLED_WITHIN).await;
            }
        });
        if let Err(error) = ended.await {
            tracing::error!(%error, "the wallets did not end as they should");
        }
        if let Some(network) = self.network.get() {
            network.shutdown().await;
        }
    }

    fn arc(&self) -> Result<Arc<Self>> {
        self.me.get().and_then(std::sync::Weak::upgrade).ok_or_else(|| RpcError::internal("the node is stopping"))
    }
}

/// Closes a wallet and, if it is self-contained, packs it into its file. Waits up to the given timeout for its payments
/// to finish.
async fn close(wallet: Arc<Loaded>, place: &Place, patience: Duration) {
    wallet.closed.store(true, std::sync::atomic::Ordering::Release);
    wallet.lock_turn(None);
    wallet.end_payments(patience).await;
    wallet.await_refill(REFILLED_WITHIN).await;
    if let Err(error) = wallet.wallet().settle() {
        tracing::warn!(wallet = wallet.name, %error, "addresses set aside will not be given out");
    }
    if let Some(Keys { quorum: Quorum::Embedded(embedded), .. }) = wallet.keys() {
        embedded.stop().await;
    }
    // Closing the database flushes it too, but a call that is still running may keep it open until the process ends.
    if let Err(error) = wallet.db.flush() {
        tracing::warn!(wallet = wallet.name, %error, "the wallet could not be flushed; keep its *.log files");
    }
    let name = wallet.name.clone();
    drop(wallet);
    match place.pack().await {
        Ok(()) => {}
        // Calls that are still running keep the database open, so the wallet stays a directory.
        Err(ContainerError::InUse) => tracing::info!(wallet = name, "the closed wallet stays a directory"),
        Err(error) => tracing::warn!(wallet = name, %error, "the closed wallet stays a directory"),
    }
}

/// Prefix of Core's error messages about a wallet's path.
const UNVERIFIED: &str = "Wallet file verification failed. ";
const OTHER_CHAIN: &str = "It is a wallet of another chain.";
const PRUNED: &str = "Wallet loading failed. Prune: last wallet synchronisation goes beyond pruned data. You need to \
                      -reindex (download the whole blockchain again in case of a pruned node)";

fn unverified(text: String) -> RpcError {
    RpcError::wallet(format!("{UNVERIFIED}{text}"))
}

fn last_step(name: &str) -> &str {
    name.trim_end_matches('/').rsplit('/').next().unwrap_or(name)
}
