//! This node as a member of quorums of nodes.
//!
//! Owns the node's co-signer, its network, and the identity that a restore has scheduled for the next start.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use keyless_cosigner::embedded::Devquorum;
use keyless_cosigner::env::Environment;
use keyless_cosigner::protocol::keygen;
use keyless_cosigner::{Cosigner, CosignerConfig, Host, Layout, Lock, MembershipConfig};
use keyless_p2p::cosigners::{self, Carrier, Identity, Multiaddr, PeerId};
use parking_lot::Mutex;
use tss_wallet::{MemberId, ShareStore, SigningIdentity, WalletDb};

use crate::chain_view::ChainView;
use crate::durable;
use crate::node_files::resolved;
use crate::options::WalletOptions;

/// A restore has replaced this node's identity, and the node has not restarted since.
#[derive(Debug, thiserror::Error)]
#[error("Error: this node is member {0} from its next start on: restart it first")]
pub struct RestartPending(PeerId);

/// A ceremony has reserved the wallet's directory.
#[derive(Debug, thiserror::Error)]
#[error("Error: this node is being dealt a share of a wallet \"{0}\"")]
pub struct DirectoryReserved(String);

/// This node's co-signer and identity.
pub(crate) struct LocalMember {
    options: Arc<WalletOptions>,
    chain: Arc<dyn ChainView>,
    env: Environment,
    cosigner: OnceLock<Arc<Cosigner>>,
    network: OnceLock<cosigners::Network>,
    /// The identity from a restored backup that this node assumes at its next start.
    next_identity: Mutex<Option<Identity>>,
    /// Where the others reach this node, if that is not where it listens.
    public_address: Mutex<Option<Multiaddr>>,
    changes: tokio::sync::Mutex<()>,
}

impl LocalMember {
    pub(crate) fn new(options: Arc<WalletOptions>, chain: Arc<dyn ChainView>, env: Environment) -> Self {
        Self {
            public_address: Mutex::new(options.setup.address.clone()),
            changes: tokio::sync::Mutex::default(),
            options,
            chain,
            env,
            cosigner: OnceLock::default(),
            network: OnceLock::default(),
            next_identity: Mutex::default(),
        }
    }

    /// This node's co-signer, if it has one.
    pub(crate) fn core(&self) -> Option<&Arc<Cosigner>> {
        self.cosigner.get()
    }

    pub(crate) fn network(&self) -> Option<&cosigners::Network> {
        self.network.get()
    }

    pub(crate) fn set_network(&self, network: cosigners::Network) {
        // Set once: an open port is never opened again.
        let _ = self.network.set(network);
    }

    /// Held while the names, the port or the allow-list change.
    pub(crate) async fn lock_changes(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changes.lock().await
    }

    pub(crate) fn public_address(&self) -> Option<Multiaddr> {
        self.public_address.lock().clone()
    }

    pub(crate) fn set_public_address(&self, address: Multiaddr) {
        *self.public_address.lock() = Some(address);
    }

    /// The embedded quorum that new wallets get. A node with an open port makes none, as after its next start.
    pub(crate) fn devquorum(&self) -> Option<Devquorum> {
        self.options.devquorum.filter(|_| self.network().is_none())
    }

    /// Starts the co-signer with the shares in `directories`.
    pub(crate) async fn join_network(
        &self,
        host: Weak<dyn Host>,
        carrier: Arc<dyn Carrier>,
        events: cosigners::Events,
        directories: &[String],
    ) {
        let config = CosignerConfig {
            identity: SigningIdentity::from_seed(self.options.identity.seed()),
            layout: Layout::Node {
                wallets: self.options.wallets_dir().to_owned(),
                seal_key: self.options.files.seal_key(),
            },
            policy: MembershipConfig {
                cosigners: self.options.cosigners.iter().copied().collect(),
                threshold: self.options.threshold,
                accepts_any: false,
                repairs_itself: self.options.repair_shares,
                refresh_interval: self.options.refresh_interval,
                allows_key_import: self.options.allow_key_import,
            },
            signing_timeout: self.options.signing_timeout,
            env: self.env.clone(),
        };
        let cosigner = Cosigner::new(config, Arc::clone(&carrier), self.chain.clone());
        cosigner.set_host(host);
        keygen::open_all(&cosigner, directories).await;
        carrier.set_height(self.chain.tip().height);
        // Set once, like the network. Set before listening, because a message from another member may load a
        // wallet immediately.
        let _ = self.cosigner.set(Arc::clone(&cosigner));
        cosigner.listen(events);
    }

    /// Whether new wallets belong to a quorum of nodes.
    pub(crate) fn is_networked(&self) -> bool {
        !self.allowed().is_empty()
    }

    /// The current co-signer allow-list, excluding this node.
    pub(crate) fn allowed(&self) -> BTreeSet<MemberId> {
        self.cosigner.get().map(|cosigner| cosigner.membership().cosigners).unwrap_or_default()
    }

    /// Reserves a directory against ceremonies, whichever path names it. A ceremony creates its directory late, so
    /// checking that none exists is not enough.
    pub(crate) fn reserve_directory(&self, name: &str) -> Result<Option<Lock>, DirectoryReserved> {
        let dir = resolved(&self.options.wallet_dir(name));
        let below = dir.strip_prefix(resolved(self.options.wallets_dir())).ok().and_then(Path::to_str);
        let name = below.unwrap_or(name);
        let taken = || DirectoryReserved(name.to_owned());
        self.cosigner.get().map(|cosigner| cosigner.reserve(name).ok_or_else(taken)).transpose()
    }

    /// Whether a directory holds an active or pending share of this node. Returns true if the directory cannot be read.
    pub(crate) fn may_hold_share(&self, dir: &Path) -> bool {
        let Ok(db) = WalletDb::open(&dir.join("db")) else { return true };
        let store = ShareStore::new(Arc::new(db), MemberId(self.options.identity.public_key()));
        store.has_share().unwrap_or(true) || !store.promised().is_ok_and(|promised| promised.is_empty())
    }

    /// The identity that this node assumes at its next start, if a restore has replaced the current one.
    pub(crate) fn next_identity(&self) -> Option<Identity> {
        self.next_identity.lock().clone()
    }

    /// Durably replaces the node's identity and stops the running co-signer, which holds no share.
    pub(crate) async fn replace_identity(&self, before: &Identity, identity: Identity) -> std::io::Result<()> {
        let file = self.options.files.identity();
        let previous = self.options.files.replaced_identity(&before.peer_id());
        durable::replace(&previous, &[before.seed().as_slice()])?;
        durable::replace(&file, &[identity.seed().as_slice()])?;
        let peer = identity.peer_id();
        tracing::warn!(%peer, previous = %previous.display(), "a restored copy has replaced this node's identity; restart it");
        *self.next_identity.lock() = Some(identity);
        if let Some(cosigner) = self.cosigner.get() {
            cosigner.stop().await;
        }
        Ok(())
    }

    /// Refuses operations that need this node's co-signer between an identity change and the next start.
    pub(crate) fn ensure_no_restart_pending(&self) -> Result<(), RestartPending> {
        self.next_identity.lock().as_ref().map_or(Ok(()), |identity| Err(RestartPending(identity.peer_id())))
    }
}
