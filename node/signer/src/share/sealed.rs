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

/// The only kind of sealed secret whose plaintext leaves this crate. The kind is authenticated, so a share cannot pass for it.
const WAITING_IMPORT: &str = "waiting import v1";

/// The in-memory state of the key share.
struct Share {
    /// The decrypted share; `None` while locked.
    pub open: Option<Arc<KeyShare>>,
    /// Whether the share is sealed with a passphrase.
    pub encrypted: bool,
    /// The passphrase-derived key, kept while unlocked so that new shares from a reshare can be sealed with it.
    pub key: Option<SealKey>,
}

/// Derives a sealing key from a passphrase and a fresh salt.
fn fresh_key(passphrase: &[u8]) -> Result<SealKey, SealError> {
    let salt: [u8; 16] = entropy::bytes();
    SealKey::from_passphrase(passphrase, KdfParams::recommended(salt))
}

fn wrong_passphrase(error: ShareStoreError) -> Result<bool, StateError> {
    match error {
        ShareStoreError::Seal(SealError::Refused) => Ok(false),
        other => Err(other.into()),
    }
}

/// The secrets of one epoch: the key share and the nonces made from it. Locking the share erases both from memory.
pub struct SealedShare {
    store: ShareStore,
    db: Arc<WalletDb>,
    /// The node's key file.
    seal_key: PathBuf,
    share: Mutex<Share>,
    nonces: Nonces,
}

impl SealedShare {
    /// Opens the share with the node's key file. A share under a passphrase starts locked.
    pub(crate) fn open(store: &ShareStore, db: &Arc<WalletDb>, seal_key: &Path) -> Result<Self, StateError> {
        let encrypted = matches!(store.protection()?, Protection::Passphrase(_));
        let open = if encrypted { None } else { Some(Arc::new(store.unlock(&SealKey::load(seal_key)?)?)) };
        let share = Mutex::new(Share { open, encrypted, key: None });
        Ok(Self {
            store: store.clone(),
            db: Arc::clone(db),
            seal_key: seal_key.to_owned(),
            share,
            nonces: Nonces::default(),
        })
    }

    /// The secrets of the next epoch. If this share is locked, so is that one.
    pub(crate) fn renewed(&self, share: KeyShare) -> Self {
        let held = self.held();
        let open = (!held.encrypted || held.key.is_some()).then(|| Arc::new(share));
        let share = Mutex::new(Share { open, encrypted: held.encrypted, key: held.key.clone() });
        Self {
            store: self.store.clone(),
            db: Arc::clone(&self.db),
            seal_key: self.seal_key.clone(),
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
        self.held().open.clone()
    }

    fn held(&self) -> MutexGuard<'_, Share> {
        self.share.lock()
    }

    /// Whether the share is sealed with a passphrase.
    pub fn is_encrypted(&self) -> bool {
        self.held().encrypted
    }

    /// Drops the share from memory if it is sealed with a passphrase.
    pub fn lock(&self) {
        let mut held = self.held();
        if held.encrypted {
            held.open = None;
            held.key = None;
            self.nonces.clear();
        }
    }

    /// Seals the share with a passphrase instead of the node's key file, and locks it.
    pub fn encrypt(&self, passphrase: &[u8]) -> Result<(), StateError> {
        let mut held = self.held();
        self.store.reseal(&SealKey::load(&self.seal_key)?, &fresh_key(passphrase)?, nonce)?;
        *held = Share { open: None, encrypted: true, key: None };
        self.nonces.clear();
        Ok(())
    }

    /// Unlocks the share. Returns false if the passphrase is wrong.
    pub fn unlock(&self, passphrase: &[u8]) -> Result<bool, StateError> {
        let Some(key) = self.key_of(passphrase)? else { return Ok(false) };
        match self.store.unlock(&key) {
            Ok(share) => {
                let mut held = self.held();
                held.open = Some(Arc::new(share));
                held.key = Some(key);
                Ok(true)
            }
            Err(error) => wrong_passphrase(error),
        }
    }

    /// Reseals the share with a new passphrase, without locking or unlocking it. Returns false if the old passphrase is
    /// wrong.
    pub fn change_passphrase(&self, old: &[u8], new: &[u8]) -> Result<bool, StateError> {
        let Some(key) = self.key_of(old)? else { return Ok(false) };
        let fresh = fresh_key(new)?;
        match self.store.reseal(&key, &fresh, nonce) {
            Ok(()) => {
                let mut held = self.held();
                if held.open.is_some() {
                    held.key = Some(fresh);
                }
                Ok(true)
            }
            Err(error) => wrong_passphrase(error),
        }
    }

    /// Returns the current sealing key, or `None` while the share is locked.
    fn seal_key(&self) -> Result<Option<SealKey>, StateError> {
        let held = self.held();
        if held.encrypted { Ok(held.key.clone()) } else { Ok(Some(SealKey::load(&self.seal_key)?)) }
    }

    /// The key for sealing the next epoch's share, or `None` while the share is locked.
    pub fn sealing_key(&self) -> Result<Option<SealingKey>, StateError> {
        Ok(self.seal_key()?.map(SealingKey))
    }

    /// The path of the node's key file.
    pub fn key_file(&self) -> &Path {
        &self.seal_key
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
        Ok(self.seal_key()?.map(|key| seal::seal(&key, context, secret, &nonce())).transpose()?)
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
            Protection::KeyFile => Some(SealKey::load(&self.seal_key)?),
            Protection::Passphrase(_) => self.seal_key()?,
        };
        Ok(key.map(|key| seal::open(&key, context, sealed)).transpose()?)
    }

    /// Checks that the current key file opens the share on disk. Always succeeds for a share sealed with a passphrase.
    pub fn check_key_file(&self) -> Result<(), StateError> {
        let held = self.held();
        if !held.encrypted {
            self.store.unlock(&SealKey::load(&self.seal_key)?)?;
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
        Ok(self.store.put_identity(seed, &key, &nonce())?)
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
        let mut held = self.held();
        held.open = None;
        held.key = None;
        self.nonces.clear();
        Ok(())
    }

    fn key_of(&self, passphrase: &[u8]) -> Result<Option<SealKey>, StateError> {
        match self.store.protection()? {
            Protection::Passphrase(params) => Ok(Some(SealKey::from_passphrase(passphrase, params)?)),
            Protection::KeyFile => Ok(None),
        }
    }
}

fn nonce() -> [u8; 24] {
    entropy::bytes()
}
