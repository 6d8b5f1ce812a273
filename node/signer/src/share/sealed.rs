//! The in-memory key share: locking, unlocking, and sealing with a passphrase or the node's key file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tss_wallet::seal::{self, KdfParams, Protection, SealContext, SealError, SealKey};
use tss_wallet::store::ShareStoreError;
use tss_wallet::{KeyShare, MemberId, ShareStore, WalletDb, WalletId};
use zeroize::Zeroizing;

use crate::env::entropy;
use crate::error::state::StateError;
use crate::share::key::SealingKey;
use crate::share::nonces::{NonceIssuer, Nonces};

/// Apart from the identity, the only kind of sealed secret whose plaintext leaves this crate.
/// The kind is authenticated, so a share cannot pass for it.
const WAITING_IMPORT: &str = "waiting import v1";

/// The in-memory state of the key share.
struct InMemory {
    /// The decrypted share; `None` while locked.
    pub open: Option<Arc<KeyShare>>,
    /// Whether the share is sealed with a passphrase.
    pub encrypted: bool,
    /// The passphrase-derived key, kept while unlocked so that new shares from a reshare can be sealed with it.
    pub key: Option<SealKey>,
}

/// The state in which a new passphrase leaves a share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Afterwards {
    /// It signs only after an unlock.
    Locked,
    /// It goes on signing.
    Unlocked,
}

/// Seals a share that nothing has opened yet with a passphrase, and stores the node's identity under the same seal.
pub fn encrypt_unopened(
    store: &ShareStore,
    key_file: &Path,
    identity_seed: &[u8; 32],
    passphrase: &[u8],
) -> Result<(), StateError> {
    let old = SealKey::load(key_file)?;
    store.put_identity(identity_seed, &old, &seal_nonce())?;
    Ok(store.reseal(&old, &fresh_key(passphrase)?, seal_nonce)?)
}

/// Derives a sealing key from a passphrase and a fresh salt.
fn fresh_key(passphrase: &[u8]) -> Result<SealKey, SealError> {
    SealKey::from_passphrase(passphrase, fresh_params())
}

fn fresh_params() -> KdfParams {
    KdfParams::recommended(entropy::bytes())
}

/// Turns the failure that a wrong passphrase causes into `Ok(false)`, and keeps every other error.
fn wrong_passphrase(error: ShareStoreError) -> Result<bool, StateError> {
    match error {
        ShareStoreError::Seal(SealError::Refused) => Ok(false),
        other => Err(other.into()),
    }
}

/// The secrets of one epoch: the key share and the nonces made from it. Locking the share erases both from memory, but a
/// machine or handle that holds the share keeps it until it is dropped.
pub struct SealedShare {
    store: ShareStore,
    db: Arc<WalletDb>,
    /// The node's key file.
    key_file: PathBuf,
    share: Mutex<InMemory>,
    nonces: Nonces,
}

impl SealedShare {
    /// Opens the share with the node's key file. A share under a passphrase starts locked.
    pub(crate) fn open(store: &ShareStore, db: &Arc<WalletDb>, key_file: &Path) -> Result<Self, StateError> {
        let encrypted = matches!(store.protection()?, Protection::Passphrase(_));
        let open = if encrypted { None } else { Some(Arc::new(store.unlock(&SealKey::load(key_file)?)?)) };
        let share = Mutex::new(InMemory { open, encrypted, key: None });
        Ok(Self {
            store: store.clone(),
            db: Arc::clone(db),
            key_file: key_file.to_owned(),
            share,
            nonces: Nonces::default(),
        })
    }

    /// The secrets of the next epoch. If this share is locked, so is that one.
    pub(crate) fn renewed(&self, share: KeyShare) -> Self {
        let memory = self.memory();
        let is_locked = memory.encrypted && memory.key.is_none();
        let open = if is_locked { None } else { Some(Arc::new(share)) };
        let share = Mutex::new(InMemory { open, encrypted: memory.encrypted, key: memory.key.clone() });
        Self {
            store: self.store.clone(),
            db: Arc::clone(&self.db),
            key_file: self.key_file.clone(),
            share,
            nonces: Nonces::default(),
        }
    }

    /// The nonces of one-round signatures.
    pub fn nonces(&self) -> &Nonces {
        &self.nonces
    }

    /// Returns the key share, or `None` while it is locked.
    pub(crate) fn share(&self) -> Option<Arc<KeyShare>> {
        self.memory().open.clone()
    }

    fn memory(&self) -> MutexGuard<'_, InMemory> {
        self.share.lock()
    }

    /// Whether the share is sealed with a passphrase.
    pub fn is_encrypted(&self) -> bool {
        self.memory().encrypted
    }

    /// Drops the share from memory if it is sealed with a passphrase.
    pub fn lock(&self) {
        let mut memory = self.memory();
        if memory.encrypted {
            memory.open = None;
            memory.key = None;
            self.nonces.clear();
        }
    }

    /// Seals an open share with a passphrase, in place of the node's key file or of the passphrase that has unlocked it.
    pub fn encrypt(&self, passphrase: &[u8], afterwards: Afterwards) -> Result<(), StateError> {
        let mut memory = self.memory();
        let old = memory.key.clone().map_or_else(|| SealKey::load(&self.key_file), Ok)?;
        let new = fresh_key(passphrase)?;
        self.store.reseal(&old, &new, seal_nonce)?;

        memory.encrypted = true;
        match afterwards {
            Afterwards::Unlocked => memory.key = Some(new),
            Afterwards::Locked => {
                memory.open = None;
                memory.key = None;
                self.nonces.clear();
            }
        }
        Ok(())
    }

    /// Unlocks the share. Returns false if the passphrase is wrong.
    pub fn unlock(&self, passphrase: &[u8]) -> Result<bool, StateError> {
        let Protection::Passphrase(params) = self.store.protection()? else { return Ok(false) };
        let key = SealKey::from_passphrase(passphrase, params)?;
        match self.store.unlock(&key) {
            Ok(share) => {
                let mut memory = self.memory();
                memory.open = Some(Arc::new(share));
                memory.key = Some(key);
                Ok(true)
            }
            Err(error) => wrong_passphrase(error),
        }
    }

    /// Reseals the share with a new passphrase, without locking or unlocking it. Returns false if the old passphrase is
    /// wrong.
    pub fn change_passphrase(&self, old: &[u8], new: &[u8]) -> Result<bool, StateError> {
        let Protection::Passphrase(params) = self.store.protection()? else { return Ok(false) };
        let (key, fresh) = SealKey::for_change((old, params), (new, fresh_params()))?;
        match self.store.reseal(&key, &fresh, seal_nonce) {
            Ok(()) => {
                let mut memory = self.memory();

                // A locked share must leave no key in memory.
                if memory.open.is_some() {
                    memory.key = Some(fresh);
                }
                Ok(true)
            }
            Err(error) => wrong_passphrase(error),
        }
    }

    /// Returns the current sealing key, or `None` while the share is locked.
    fn seal_key(&self) -> Result<Option<SealKey>, StateError> {
        let memory = self.memory();
        if memory.encrypted { Ok(memory.key.clone()) } else { Ok(Some(SealKey::load(&self.key_file)?)) }
    }

    /// The key for sealing the next epoch's share, or `None` while the share is locked.
    pub fn sealing_key(&self) -> Result<Option<SealingKey>, StateError> {
        Ok(self.seal_key()?.map(SealingKey))
    }

    /// The path of the node's key file.
    pub fn key_file(&self) -> &Path {
        &self.key_file
    }

    /// A function that tells whether anything still holds the open share in memory. It does not keep the share there.
    pub fn memory_probe(&self) -> impl Fn() -> bool + use<> {
        let share = self.share().as_ref().map(Arc::downgrade).unwrap_or_default();
        move || share.strong_count() > 0
    }

    /// Makes nonces for a coordinator. `None` while the share is locked.
    pub fn nonce_issuer(&self, coordinator: MemberId) -> Option<NonceIssuer<'_>> {
        Some(NonceIssuer { nonces: &self.nonces, share: self.share()?, coordinator })
    }

    /// Seals an import that waits for approval, with the share's passphrase or key file. Returns `None` while the share is locked.
    pub fn seal_import(
        &self,
        wallet: &WalletId,
        member: &MemberId,
        secret: &[u8],
    ) -> Result<Option<Vec<u8>>, StateError> {
        let context = &SealContext { wallet, member, kind: WAITING_IMPORT };
        Ok(self.seal_key()?.map(|key| seal::seal(&key, context, secret, &seal_nonce())).transpose()?)
    }

    /// Opens what [`Self::seal_import`] has made. Returns `None` if that needs the passphrase and the share is locked.
    pub fn unseal_import(
        &self,
        wallet: &WalletId,
        member: &MemberId,
        sealed: &[u8],
    ) -> Result<Option<Zeroizing<Vec<u8>>>, StateError> {
        let context = &SealContext { wallet, member, kind: WAITING_IMPORT };
        let key = match seal::protection_of(sealed)? {
            Protection::KeyFile => Some(SealKey::load(&self.key_file)?),
            Protection::Passphrase(_) => self.seal_key()?,
        };
        Ok(key.map(|key| seal::open(&key, context, sealed)).transpose()?)
    }

    /// Checks that the current key file opens the share on disk. Always succeeds for a share sealed with a passphrase.
    pub fn check_key_file(&self) -> Result<(), StateError> {
        let memory = self.memory();
        if !memory.encrypted {
            self.store.unlock(&SealKey::load(&self.key_file)?)?;
        }
        Ok(())
    }

    /// Stores the node's identity beside the share, under the same seal, so that a wallet backup is enough to restore
    /// the member.
    pub fn keep_identity(&self, seed: &[u8; 32]) -> Result<(), StateError> {
        if ShareStore::owner(&self.db)?.is_some() {
            return Ok(());
        }
        // The identity is stored before a passphrase is set; setting the first passphrase reseals it.
        let Some(key) = self.seal_key()? else { return Ok(()) };
        Ok(self.store.put_identity(seed, &key, &seal_nonce())?)
    }

    /// Rewrites the wallet's files if they may still contain an erased share. Call periodically, to retry after a
    /// temporary disk failure.
    pub fn scrub(&self) {
        if let Err(error) = self.store.scrub_if_due() {
            tracing::error!(db = %self.db.path().display(), %error, "a share that was erased may still be in the wallet's files");
        }
    }

    /// Erases every share of this member from the disk and from memory.
    pub fn erase(&self) -> Result<(), StateError> {
        self.store.erase_all()?;
        // Scrub now so that a failure is logged now: once this member has left a wallet, no maintenance runs for it
        // until the next start.
        self.scrub();
        let mut memory = self.memory();
        memory.open = None;
        memory.key = None;
        self.nonces.clear();
        Ok(())
    }
}

fn seal_nonce() -> [u8; 24] {
    entropy::bytes()
}
