//! `restorewallet`: restores a wallet from a backup. The result counts as a wallet only after all checks have passed.
//!
//! The directory gets a restore marker before anything else is written to it. It becomes a wallet after the other
//! members have been asked about the share, and after any wait for their confirmation is recorded on disk. The next
//! start clears what a crash leaves in between.
//!
//! A share is bound to its member's node identity:
//! - The node with that identity activates the share at once.
//! - A node that belongs to no quorum wallet yet becomes that member. The identity from the backup takes effect at the
//!   next start, because the running co-signer network cannot change its PeerId.
//! - A node with shares of its own refuses, because those shares would no longer open.
//!
//! If the other members never confirm a restored share, restoring the same backup again with force activates the share
//! in place.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keyless_cosigner::env::open_when_free;
use keyless_cosigner::guard::Guard;
use keyless_cosigner::holding::{self, HoldingError};
use keyless_cosigner::redeal::restore;
use keyless_cosigner::{Holding, Host, keygen, peer_name};
use keyless_p2p::cosigners::Identity;
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::{Loaded as LoadedName, RestoreWallet, Result};
use tss_wallet::store::LET_GO;
use tss_wallet::{MemberId, WalletId};

use crate::backup::{self, Unpack};
use crate::manager::directory::{clear, ensure_room};
use crate::manager::load::{NO_NETWORK, NO_SHARE};
use crate::manager::{Busy, PRUNED, UNVERIFIED, WalletManager};
use crate::unpacked::{Unpacked, UnpackedError};
use crate::{durable, names};

const OLD_RULES: &str = "The signing policy and the suspensions of this member are those of the backup: set again what was changed since \
                         (getsigningpolicy, getquoruminfo). It knows no idempotency_key of since then: while a member is away, \
                         look into listtransactions before you ask for such a payment again";
const WAITS: &str = "Until enough others have confirmed this share it signs nothing. If they are lost too, restore the \
                     same backup once more with force";

/// Core's error for a file that is not a usable wallet.
fn unusable(dir: &Path, why: &dyn Display) -> RpcError {
    let text = format!("{UNVERIFIED}Failed to load database path '{}'. {why}", dir.display());
    RpcError::new(code::RPC_WALLET_NOT_FOUND, text)
}

impl WalletManager {
    /// Restores a wallet from a backup.
    pub(super) async fn restore_now(&self, request: &RestoreWallet) -> Result<LoadedName> {
        let name = request.name.as_str();
        if name.is_empty() {
            return Err(RpcError::invalid_parameter("Wallet name cannot be empty"));
        }
        if !request.file.exists() {
            return Err(RpcError::invalid_parameter("Backup file does not exist"));
        }
        self.check_name(name)?;
        let busy = self.reserve(name)?;
        let place = self.options.place(name);
        let dir = &place.dir;
        let exists = |text: String| Err(RpcError::new(code::RPC_WALLET_ALREADY_EXISTS, text));
        if dir.exists() && !dir.is_dir() {
            return exists(format!("Failed to restore wallet. Database file exists '{}'.", dir.display()));
        }
        let directory = self.reserve_directory(name);
        if directory.is_ok() && backup::is_cut_off(dir) {
            clear(dir).await;
        }
        if place.is_taken() {
            self.ensure_same_member()?;
            let here = self.core.get().and_then(|core| core.holding_named(name));
            if let Some(waiting) = here.filter(|share| request.force && share.is_unconfirmed()) {
                drop((directory, busy));
                return self.take_by_force(waiting, request).await;
            }
            return exists(format!("Failed to restore wallet. Database file exists in '{}'.", place.file.display()));
        }
        let _directory = directory?;
        ensure_room(dir)?;
        let there = dir.exists();
        let restored = self.restore_to(dir, &busy, request).await;
        if restored.is_err() {
            clear(dir).await;
            // Removed only if it is empty, and only if it was not there before.
            if !there && let Err(error) = std::fs::remove_dir(dir) {
                tracing::warn!(wallet = name, %error, "the directory of a wallet that was not restored is left");
            }
        }
        restored
    }

    async fn restore_to(&self, dir: &Path, busy: &Busy<'_>, request: &RestoreWallet) -> Result<LoadedName> {
        let failed = |error: &dyn Display| unusable(dir, error);
        backup::begin_restore(dir).map_err(|error| failed(&error))?;
        backup::unpack(&request.file, dir, Unpack::Restore).map_err(|error| failed(&error))?;
        if backup::is_self_contained(dir) {
            backup::end_restore(dir).map_err(|error| failed(&error))?;
            let mut loaded = self.load_restored(busy, None).await?;
            self.set_startup(&request.name, request.load_on_startup, &mut loaded.warnings);
            return Ok(loaded);
        }
        let share = Unpacked::open(dir).map_err(|error| failed(&error))?;
        self.same_chain(&share.db).map_err(|error| failed(&error))?;
        let facts = holding::stored_facts(&share.db).map_err(|error| failed(&error))?;
        // Check before changing anything: a node that lacks the blocks would fail to start with this wallet.
        if !self.has_blocks(Some(&share.db), facts.as_ref().map_or(0, |(_, facts)| facts.birth_height)) {
            return Err(RpcError::wallet(PRUNED));
        }
        if let Some((_, facts)) = facts.filter(|(_, facts)| facts.name != request.name) {
            // Other members know the wallet by its original name, and may have another wallet with the requested name.
            return Err(failed(&format!(
                "It is the copy of a share of wallet \"{}\": restore it under that name.",
                facts.name
            )));
        }
        check_passphrase(dir, &share, request)?;
        let me = MemberId(self.options.identity.public_key());
        let mut loaded = if share.member == me && self.becomes.lock().is_none() {
            let wallet = self.take_up(dir, share, request).await?;
            let mut loaded = self.load_restored(busy, Some(wallet)).await?;
            if self.core.get().and_then(|core| core.holding(&wallet)).is_some_and(|share| share.is_unconfirmed()) {
                loaded.warnings.push(WAITS.to_owned());
            }
            loaded
        } else {
            LoadedName { name: request.name.clone(), warnings: vec![self.become_member(dir, share, request).await?] }
        };
        loaded.warnings.push(OLD_RULES.to_owned());
        // Load on startup by default, so that a member resumes work after a restart without operator action.
        self.set_startup(&request.name, Some(request.load_on_startup.unwrap_or(true)), &mut loaded.warnings);
        Ok(loaded)
    }

    /// Loads a restored wallet. On failure the co-signer releases the share, because its files are about to be removed.
    async fn load_restored(&self, busy: &Busy<'_>, wallet: Option<WalletId>) -> Result<LoadedName> {
        let loaded = self.load_reserved(busy).await.and_then(|loaded| loaded.ok_or_else(|| RpcError::wallet(NO_SHARE)));
        if loaded.is_err()
            && let (Some(core), Some(wallet)) = (self.core.get(), wallet)
        {
            core.release(wallet).await;
        }
        loaded
    }

    /// Has this node's co-signer open its own restored share. A co-signer holds at most one share of a wallet.
    async fn take_up(&self, dir: &Path, share: Unpacked, request: &RestoreWallet) -> Result<WalletId> {
        let failed = |error: &dyn Display| unusable(dir, error);
        let core = self.core.get().ok_or_else(|| RpcError::wallet(NO_NETWORK))?;
        let wallet = share.keys.wallet;
        if core.holding(&wallet).is_some() {
            return Err(failed(&"This node holds the share of this wallet already."));
        }
        let unconfirmed =
            restore::admit(core, &share.keys, &request.name, request.force).await.map_err(|error| failed(&error))?;
        holding::set_unconfirmed(&share.db, unconfirmed).map_err(|error| failed(&error))?;
        if request.force {
            Guard::note_force(&share.db, share.keys.epoch).map_err(|error| failed(&error))?;
        }
        self.adopt(&share).map_err(|error| failed(&error))?;
        drop(share);
        backup::end_restore(dir).map_err(|error| failed(&error))?;
        keygen::open_one(core, &request.name, dir).await.map_err(|error| failed(&error))?;
        if let Some(holding) = core.holding(&wallet) {
            restore::lift(core, &holding).await;
        }
        Ok(wallet)
    }

    /// Force-activates a share that was restored earlier and still awaits confirmation by other members. The share
    /// stays in place, so that a crash cannot lose it; the backup only identifies it.
    async fn take_by_force(&self, waiting: Arc<Holding>, request: &RestoreWallet) -> Result<LoadedName> {
        let (name, dir, keys) = (request.name.as_str(), waiting.dir().to_owned(), Arc::clone(waiting.public()));
        drop(waiting);
        let failed = |error: &dyn Display| unusable(&dir, error);
        let core = self.core.get().ok_or_else(|| RpcError::wallet(NO_NETWORK))?;
        let whose = async |copy: &Path| {
            let share = Unpacked::open(copy).map_err(|error| failed(&error))?;
            check_passphrase(&dir, &share, request).map(|()| (share.member, share.keys.statement()))
        };
        let copied = self.look_into(&request.file, whose).await.map_err(|error| failed(&error))??;
        if copied != (core.me(), keys.statement()) {
            let text = format!(
                "Failed to restore wallet. Another share is here, which was restored before and waits for others. \
                 If it is not needed, deleteshare \"{name}\" \"{name}\" true makes room"
            );
            return Err(RpcError::new(code::RPC_WALLET_ALREADY_EXISTS, text));
        }
        restore::admit(core, &keys, name, true).await.map_err(|error| failed(&error))?;
        if self.loaded(name).is_some() {
            self.unload_now(name).await?;
        }
        core.release(keys.wallet).await;
        let db = open_when_free(self.env.store.as_ref(), &dir.join("db"), LET_GO).await.map_err(HoldingError::from);
        // Clear the unconfirmed flag last: while it is set, the whole operation can be repeated.
        let forced = db.and_then(|db| {
            Guard::note_force(&db, keys.epoch)?;
            holding::set_unconfirmed(&db, false)
        });
        let mut loaded = self.load_now(name).await?;
        forced.map_err(|error| failed(&error))?;
        self.set_startup(name, Some(request.load_on_startup.unwrap_or(true)), &mut loaded.warnings);
        Ok(loaded)
    }

    /// Reseals a restored share with this node's own seal key.
    fn adopt(&self, share: &Unpacked) -> std::result::Result<(), HoldingError> {
        let brought = share.seal_key();
        holding::adopt_share(&share.store, &brought, &self.options.files.seal_key())?;
        match std::fs::remove_file(&brought) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(HoldingError::Io { path: brought, error })
            }
            _ => Ok(()),
        }
    }

    /// Makes this node the member that owns the share, effective at the next start. Returns instructions for the
    /// operator.
    async fn become_member(&self, dir: &Path, share: Unpacked, request: &RestoreWallet) -> Result<String> {
        let failed = |error: &dyn Display| unusable(dir, error);
        let before = self.becomes.lock().clone().unwrap_or_else(|| self.options.identity.clone());
        let identity = if before.public_key() == share.member.0 {
            // An earlier restore of a backup of the same member has already set the identity.
            None
        } else {
            self.ensure_unbound(dir, &share.member, &before)?;
            Some(share.prove(request.passphrase.as_deref()).map_err(|error| unproven(dir, &share.member, &error))?)
        };
        // The other members cannot be asked to confirm the share before the next start.
        let waits = if request.force {
            Guard::note_force(&share.db, share.keys.epoch).and_then(|()| holding::set_forced(&share.db))
        } else {
            holding::set_unconfirmed(&share.db, true)
        };
        waits.and_then(|()| self.adopt(&share)).map_err(|error| failed(&error))?;
        let (member, others) = (share.member, share.keys.roster.members().to_vec());
        drop(share);
        if let Some(identity) = identity {
            self.replace_identity(&before, identity).await.map_err(|error| failed(&error))?;
        }
        backup::end_restore(dir).map_err(|error| failed(&error))?;
        let allowed = self.allowed();
        let unnamed = others.iter().filter(|other| **other != member && !allowed.contains(*other));
        let unnamed: Vec<String> = unnamed.map(peer_name).collect();
        let configure = if unnamed.is_empty() {
            String::new()
        } else {
            format!(" Before that set -cosigner=<PeerId>@<multiaddr> for {}.", unnamed.join(" and "))
        };
        let waits = if request.force { String::new() } else { format!(" {WAITS}") };
        Ok(format!(
            "Restart this node: from its next start on it is member {}, and has the wallet.{configure}{waits}",
            peer_name(&member)
        ))
    }

    /// Refuses to assume another member's identity if that member is a configured co-signer, or if this node has shares
    /// that only its current identity can use.
    fn ensure_unbound(&self, restored: &Path, member: &MemberId, now: &Identity) -> Result<()> {
        let (theirs, mine) = (peer_name(member), now.peer_id());
        if self.allowed().contains(member) {
            return Err(RpcError::wallet(format!(
                "Error: this is the copy of member {theirs}, which is another node by this one's configuration. If this \
                 node is to take its place, remove that -cosigner first; both must never run"
            )));
        }
        let busy = self.core.get().is_some_and(|core| !core.holdings().is_empty() || !core.sessions().is_empty());
        let names = self.directories().into_iter().chain(names::list(self.options.wallets_dir()));
        let mut dirs = names.map(|name| self.options.wallet_dir(&name));
        let is_bound = |dir: &PathBuf| {
            dir != restored && holding::is_ours(dir) && !backup::is_self_contained(dir) && self.may_hold_share(dir)
        };
        if busy || dirs.any(|dir| is_bound(&dir)) {
            return Err(RpcError::wallet(format!(
                "Error: this is the copy of member {theirs}, and this node is member {mine} with shares of its own. \
                 Restore it on a node that takes part in no quorum wallet yet, such as one with a new -datadir"
            )));
        }
        Ok(())
    }

    /// Durably replaces the node's identity and stops the running co-signer, which holds no share.
    async fn replace_identity(&self, before: &Identity, identity: Identity) -> std::io::Result<()> {
        let file = self.options.files.identity();
        let kept = self.options.files.replaced_identity(&before.peer_id());
        durable::replace(&kept, &[before.seed().as_slice()])?;
        durable::replace(&file, &[identity.seed().as_slice()])?;
        let peer = identity.peer_id();
        tracing::warn!(%peer, kept = %kept.display(), "a restored copy has replaced this node's identity; restart it");
        *self.becomes.lock() = Some(identity);
        if let Some(core) = self.core.get() {
            core.stop().await;
        }
        Ok(())
    }

    /// Refuses operations that need this node's co-signer between an identity change and the next start.
    pub(crate) fn ensure_same_member(&self) -> Result<()> {
        let becomes = self.becomes.lock().as_ref().map(Identity::peer_id);
        let text = |peer| format!("Error: this node is member {peer} from its next start on: restart it first");
        becomes.map_or(Ok(()), |peer| Err(RpcError::wallet(text(peer))))
    }
}

/// If a passphrase is given, it must open the backup, even if the restore does not need it.
fn check_passphrase(dir: &Path, share: &Unpacked, request: &RestoreWallet) -> Result<()> {
    let Some(passphrase) = request.passphrase.as_deref() else { return Ok(()) };
    share.prove(Some(passphrase)).map(drop).map_err(|error| unproven(dir, &share.member, &error))
}

/// Converts a failure to unseal a backup's identity to an RPC error.
fn unproven(dir: &Path, member: &MemberId, error: &UnpackedError) -> RpcError {
    match error {
        UnpackedError::Locked => RpcError::new(
            code::RPC_WALLET_UNLOCK_NEEDED,
            format!(
                "Error: this is the copy of member {}, whose identity is sealed with the wallet's passphrase. Give that as \
                 the argument passphrase",
                peer_name(member)
            ),
        ),
        UnpackedError::WrongPassphrase => {
            RpcError::new(code::RPC_WALLET_PASSPHRASE_INCORRECT, "Error: The wallet passphrase entered was incorrect.")
        }
        other => unusable(dir, other),
    }
}
