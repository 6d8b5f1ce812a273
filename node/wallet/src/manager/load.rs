//! Wallet loading: opens a wallet on disk, catches up with the chain and adds the wallet to the loaded set.

use std::path::Path;
use std::sync::Arc;

use bdk_chain::BlockId;
use bitcoin::Network;
use keyless_cosigner::devquorum::{Embedded, EmbeddedError};
use keyless_cosigner::env::open_when_free;
use keyless_cosigner::redeal::join;
use keyless_cosigner::{Core, Holding, holding, keygen};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{CreateWallet, Loaded as LoadedName, Result};
use tss_wallet::store::LET_GO;
use tss_wallet::wallet::{Kind, Wallet, WalletOptions as LedgerOptions, WalletParams};
use tss_wallet::{MemberId, ShareStore, WalletDb};

use crate::backup::{self, BackupError};
use crate::container::ContainerError;
use crate::follow::FollowError;
use crate::imports::{is_plain, open_plain};
use crate::last_backup;
use crate::loaded::{Keys, Loaded, Quorum, storage_error};
use crate::manager::{Busy, OTHER_CHAIN, PRUNED, UNVERIFIED, WalletManager, unverified};

const UNKNOWN_FORMAT: &str = "Data is not in recognized format.";
pub(super) const NO_SHARE: &str =
    "Error: this node holds no share of this wallet: it has left the quorum, or has lost its share";
const OTHER_IDENTITY: &str = "Error: the share of this wallet is that of another identity than this node has now. If cosigner_identity and \
     cosigner_seal_key were removed from the data directory or left behind, put them back. Otherwise restore a backup \
     of the share on a new node";
pub(super) const NO_NETWORK: &str =
    "Error: this wallet belongs to a quorum of nodes; start with -cosigner=<PeerId>@<multiaddr> for each of them";

impl WalletManager {
    pub(super) async fn load_now(&self, name: &str) -> Result<LoadedName> {
        let busy = self.reserve(name)?;
        self.load_reserved(&busy).await?.ok_or_else(|| RpcError::wallet(NO_SHARE))
    }

    /// Loads a wallet at startup. A quorum wallet without a local share is skipped and removed from the startup list:
    /// the share may have been erased while the wallet was not loaded, or just before a crash.
    pub(super) async fn load_at_start(&self, name: &str) -> Result<()> {
        // A message from another member may have triggered the load already.
        let Ok(busy) = self.reserve(name) else { return Ok(()) };
        if self.loaded(name).is_some() || self.load_reserved(&busy).await?.is_some() {
            return Ok(());
        }
        tracing::warn!("Skipping -wallet {name}: this node has left its quorum, or has lost its share (repairshare)");
        let mut warnings = Vec::new();
        self.set_startup(name, Some(false), &mut warnings);
        warnings.iter().for_each(|warning| tracing::warn!(wallet = name, warning));
        Ok(())
    }

    /// Loads a wallet whose name is already reserved. Returns `None` for a quorum wallet of which this node holds no
    /// share.
    pub(super) async fn load_reserved(&self, busy: &Busy<'_>) -> Result<Option<LoadedName>> {
        let name = busy.name.as_str();
        if self.loaded(name).is_some() {
            let text = format!("Wallet \"{name}\" is already loaded.");
            return Err(RpcError::new(code::RPC_WALLET_ALREADY_LOADED, text));
        }
        self.check_name(name)?;
        let place = self.options.place(name);
        let dir = place.dir.clone();
        let missing = |why: &str| {
            let mut path = self.options.wallets_dir().to_owned();
            if !name.is_empty() {
                path.push(name);
            }
            RpcError::new(
                code::RPC_WALLET_NOT_FOUND,
                format!("{UNVERIFIED}Failed to load database path '{}'. {why}", path.display()),
            )
        };
        if dir.is_file() {
            return Err(missing(UNKNOWN_FORMAT));
        }
        if !place.is_taken() && !dir.exists() {
            return Err(missing(if name.is_empty() { UNKNOWN_FORMAT } else { "Path does not exist." }));
        }
        place.unpack().await.map_err(|error| match error {
            ContainerError::Copy(BackupError::Newer(newer)) => unverified(format!("{}: {newer}", place.file.display())),
            ContainerError::Copy(error) => missing(&error.to_string()),
            other => unverified(other.to_string()),
        })?;
        if !holding::is_ours(&dir) || !holding::is_complete(&dir) {
            return Err(missing(UNKNOWN_FORMAT));
        }
        if !is_plain(&dir) && backup::is_self_contained(&dir) {
            let db = open_when_free(self.env.store.as_ref(), &dir.join("db"), LET_GO)
                .await
                .map_err(|error| unverified(ContainerError::from(error).to_string()))?;
            self.same_chain(&db).map_err(missing)?;
        }
        if is_plain(&dir) {
            let db = open_plain(self.env.store.as_ref(), &dir).await?;
            let network = Wallet::stored_network(&db).map_err(storage_error)?;
            if network.is_some_and(|network| network != self.chain.network()) {
                return Err(missing(OTHER_CHAIN));
            }
            self.open_ledger(name, db, None, None)?;
        } else {
            let Some(keys) = self.open_quorum(name, &dir).await? else { return Ok(None) };
            if keys.holding.facts().genesis != self.chain.genesis() {
                return Err(missing(OTHER_CHAIN));
            }
            self.open_ledger(name, Arc::clone(keys.holding.db()), Some(keys), None)?;
        }
        // Return the memory used for the raw database rows to the OS.
        self.chain.release_memory();
        Ok(Some(LoadedName { name: name.to_owned(), warnings: self.options.warnings.clone() }))
    }

    /// Opens the wallet's share and quorum. Returns `None` for a networked wallet of which this node holds no share.
    async fn open_quorum(&self, name: &str, dir: &Path) -> Result<Option<Keys>> {
        if !dir.join("identity").is_file() {
            self.ensure_same_member()?;
            let Some(core) = self.core.get() else {
                return if self.may_hold_share(dir) { Err(RpcError::wallet(NO_NETWORK)) } else { Ok(None) };
            };
            let holding = self.held_share(core, name, dir).await?;
            return Ok(holding.map(|holding| Keys { quorum: Quorum::Network(Arc::clone(core)), holding }));
        }
        if self.chain.network() == Network::Bitcoin {
            return Err(RpcError::wallet("Error: a wallet of embedded co-signers is not available on the main chain"));
        }
        match Embedded::open(name, dir, &self.surroundings()).await {
            Ok((embedded, holding)) => Ok(Some(Keys { quorum: Quorum::Embedded(Arc::new(embedded)), holding })),
            Err(EmbeddedError::Holding(error)) if error.is_in_use() => {
                Err(unverified(ContainerError::InUse.to_string()))
            }
            Err(error) => Err(RpcError::wallet(format!("Error: {error}"))),
        }
    }

    /// Returns the share that this node's co-signer opened at startup, or tries to open it now.
    async fn held_share(&self, core: &Arc<Core>, name: &str, dir: &Path) -> Result<Option<Arc<Holding>>> {
        if let Some(holding) = core.holding_named(name) {
            return Ok(Some(holding));
        }
        // A share that is still being dealt to this node may yet become active. The wallet is loaded then.
        if core.is_joining(name) {
            return Ok(None);
        }
        let opened = keygen::open_one(core, name, dir).await;
        // If a concurrent caller opened the share meanwhile, use that instance.
        match (core.holding_named(name), opened) {
            (None, Err(error)) => Err(RpcError::wallet(format!("Error: {error}"))),
            (None, Ok(())) if self.may_hold_share(dir) => Err(RpcError::wallet(OTHER_IDENTITY)),
            (holding, _) => Ok(holding),
        }
    }

    /// Whether a directory holds an active or pending share of this node. Returns true if the directory cannot be read.
    pub(super) fn may_hold_share(&self, dir: &Path) -> bool {
        let Ok(db) = WalletDb::open(&dir.join("db")) else { return true };
        let store = ShareStore::new(Arc::new(db), MemberId(self.options.identity.public_key()));
        store.has_share().unwrap_or(true) || !store.promised().is_ok_and(|promised| promised.is_empty())
    }

    /// The parameters and starting height for a new ledger.
    fn ledger_params(
        &self,
        name: &str,
        keys: Option<&Keys>,
        request: Option<&CreateWallet>,
    ) -> Result<(WalletParams, u32)> {
        let mut params = WalletParams {
            name: name.to_owned(),
            network: self.chain.network(),
            accounts: Vec::new(),
            birth_time: self.chain.now(),
            avoid_reuse: request.is_some_and(|request| request.avoid_reuse),
            kind: Kind {
                watch_only: request.is_some_and(|request| request.disable_private_keys),
                blank: request.is_some_and(|request| request.blank),
            },
        };
        let Some(keys) = keys else { return Ok((params, self.chain.tip().height)) };
        let facts = keys.holding.facts();
        let accounts = keys.holding.public().accounts().map_err(|error| RpcError::internal(error.to_string()))?;
        params.accounts = accounts.to_vec();
        params.birth_time = facts.birth_time;
        params.avoid_reuse = facts.avoid_reuse;
        params.kind = Kind::default();
        Ok((params, facts.birth_height.min(self.chain.tip().height)))
    }

    /// Opens or creates the ledger, catches up with the chain and adds the wallet to the loaded set.
    pub(super) fn open_ledger(
        &self,
        name: &str,
        db: Arc<WalletDb>,
        keys: Option<Keys>,
        request: Option<&CreateWallet>,
    ) -> Result<Arc<Loaded>> {
        if let Some(Keys { quorum: Quorum::Network(_), holding }) = &keys {
            holding.keep_identity(self.options.identity.seed()).map_err(storage_error)?;
            join::finish(&db).map_err(storage_error)?;
        }
        let storage = Box::new(Arc::clone(&db));
        let options = LedgerOptions {
            keypool_size: self.options.keypool,
            spend_zero_conf_change: self.options.spend_zero_conf_change,
        };
        let wallet = if Wallet::exists(storage.as_ref()).map_err(storage_error)? {
            Wallet::load(storage, options)
                .map_err(|error| storage_error(keyless_cosigner::rows::explain(&db, &error)))?
        } else {
            let (params, height) = self.ledger_params(name, keys.as_ref(), request)?;
            let tip = self.chain.active_hash(height).map(|hash| BlockId { height, hash });
            Wallet::create(params, options, tip, storage).map_err(storage_error)?
        };
        let loaded = Arc::new(Loaded::new(
            name.to_owned(),
            Arc::clone(&self.options),
            Arc::clone(&self.chain),
            self.env.clone(),
            self.feed.clone(),
            keys,
            db,
            wallet,
        ));
        adopt_marks(&loaded)?;
        loaded
            .wallet()
            .reconcile(|hash| self.chain.block_facts(hash).is_some_and(|facts| facts.in_active_chain))
            .map_err(storage_error)?;
        loaded.catch_up().map_err(|error| match error {
            FollowError::NoBlock(_) if self.chain.prune_height().is_some() => RpcError::wallet(PRUNED),
            other => storage_error(other),
        })?;
        // Load the stored payment state first: payments can start as soon as the wallet is in the loaded set.
        loaded.recall_payments()?;
        loaded.recall_detached()?;
        {
            // Finish catching up while event delivery is paused, so that no event is missed or applied too early.
            let _applying = self.applying.lock();
            loaded.catch_up().map_err(storage_error)?;
            loaded.scan_mempool().map_err(storage_error)?;
            self.loaded.lock().push(Arc::clone(&loaded));
        }
        // Address high-water marks received before the wallet was in the loaded set reached only the share state.
        let opened = adopt_marks(&loaded).and_then(|()| {
            loaded.watch_ahead_soon();
            loaded.resume()
        });
        if let Err(error) = opened {
            self.loaded.lock().retain(|other| !Arc::ptr_eq(other, &loaded));
            return Err(error);
        }
        loaded.ask_news();
        if let Some(keys) = loaded.keys() {
            last_backup::warn_if_outdated(&keys.holding);
        }
        if let Some(Keys { quorum: Quorum::Embedded(embedded), .. }) = loaded.keys() {
            let quorum = embedded.devquorum();
            tracing::info!(
                wallet = name,
                "development quorum of {quorum}: all co-signers run in this process and lie in one directory, which protects nothing"
            );
        }
        Ok(loaded)
    }
}

/// Makes the ledger watch every address below the share's address high-water marks.
fn adopt_marks(loaded: &Loaded) -> Result<()> {
    let marks = loaded.keys().map(|keys| keys.holding.marks()).unwrap_or_default();
    let mut wallet = loaded.wallet();
    for (chain, mark) in marks {
        let known = wallet.pool().leased_end(chain);
        if mark > known {
            wallet.leased_elsewhere(chain, known..mark).map_err(storage_error)?;
        }
    }
    Ok(())
}
