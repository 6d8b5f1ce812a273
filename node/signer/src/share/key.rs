//! Handles with which other crates store and move a share without seeing it.

use std::path::Path;
use std::sync::Arc;

use tss_wallet::keys::Certificate;
use tss_wallet::seal::{KdfParams, Protection, SealError, SealKey};
use tss_wallet::store::ShareStoreError;
use tss_wallet::{KeyShare, PublicKeys, ShareStore};
use zeroize::Zeroizing;

use crate::env::entropy;

/// A share that a ceremony has made, and that may still lack its certificate.
#[derive(Clone, Copy)]
pub struct NewShare<'a>(pub(super) &'a KeyShare);

impl NewShare<'_> {
    /// The public keys of its epoch.
    pub fn public(&self) -> &Arc<PublicKeys> {
        self.0.public()
    }
}

/// A share that has just become the active one on the disk.
pub struct CertifiedShare(pub(crate) KeyShare);

impl CertifiedShare {
    /// The public keys of its epoch, with their certificate.
    pub fn public(&self) -> &Arc<PublicKeys> {
        self.0.public()
    }
}

/// The key that seals a share on the disk.
pub struct SealingKey(pub(super) SealKey);

impl SealingKey {
    /// Reads a key file.
    pub fn load(path: &Path) -> Result<Self, SealError> {
        SealKey::load(path).map(Self)
    }

    /// Reads the node's key file, which its first wallet creates.
    pub fn load_or_create(path: &Path) -> Result<Self, SealError> {
        SealKey::load_or_create(path, &entropy::bytes()).map(Self)
    }

    /// Derives the key from a passphrase, which is slow on purpose.
    pub fn from_passphrase(passphrase: &[u8], params: KdfParams) -> Result<Self, SealError> {
        SealKey::from_passphrase(passphrase, params).map(Self)
    }

    /// Whether the key comes from a file or from a passphrase.
    pub fn protection(&self) -> &Protection {
        self.0.protection()
    }

    /// Durably stores a ceremony's share beside the active one.
    pub fn store_pending(&self, store: &ShareStore, share: NewShare<'_>) -> Result<(), ShareStoreError> {
        store.put_pending(share.0, &self.0, &entropy::bytes())
    }

    /// Durably makes the pending share the active one, if the certificate is valid for it.
    pub fn activate_pending(
        &self,
        store: &ShareStore,
        certificate: Certificate,
    ) -> Result<CertifiedShare, ShareStoreError> {
        store.switch(certificate, &self.0, &entropy::bytes()).map(CertifiedShare)
    }

    /// Seals a store's secrets with another key instead of this one.
    pub fn reseal(&self, store: &ShareStore, new: &Self) -> Result<(), ShareStoreError> {
        store.reseal(&self.0, &new.0, entropy::bytes)
    }

    /// Checks that this key opens a store's share, and that the share fits its public keys.
    pub fn check_opens(&self, store: &ShareStore) -> Result<(), ShareStoreError> {
        store.unlock(&self.0).map(drop)
    }

    /// The seed of the member's identity, which is sealed beside the share. The transport needs it, and it signs no payment.
    pub fn identity(&self, store: &ShareStore) -> Result<Zeroizing<[u8; 32]>, ShareStoreError> {
        store.identity(&self.0)
    }
}
