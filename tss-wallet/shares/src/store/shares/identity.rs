//! The identity of the member whose share is stored, beside it and under the same seal.
//!
//! A copy of such a database is the member, for whoever can open the share. Whose it is stands there in plain.

use zeroize::Zeroizing;

use super::{ShareStore, ShareStoreError};
use crate::ids::MemberId;
use crate::keys::PublicKeys;
use crate::seal::{self, SealKey};
use crate::store::{Batch, Family, Sync, WalletDb};

/// The member, and then the sealed seed of its identity.
pub(super) const KEY: &[u8] = b"identity";
const KIND: &str = "identity";
const CORRUPT: ShareStoreError = ShareStoreError::Corrupt("identity");

impl ShareStore {
    /// Whose share a database holds; known only where that member's identity was kept with it.
    ///
    /// # Errors
    /// Fails for bytes that cannot be read.
    pub fn owner(db: &WalletDb) -> Result<Option<MemberId>, ShareStoreError> {
        let Some(row) = db.get(Family::Share, KEY)? else { return Ok(None) };
        let (member, _) = row.split_first_chunk().ok_or(CORRUPT)?;
        Ok(Some(MemberId(*member)))
    }

    /// Keeps the seed of this member's identity beside its share, under the same seal.
    ///
    /// # Errors
    /// [`ShareStoreError::Missing`] when there is no share.
    pub fn put_identity(&self, seed: &[u8; 32], key: &SealKey, nonce: &[u8; 24]) -> Result<(), ShareStoreError> {
        let mut batch = Batch::new();
        self.seal_identity(&mut batch, seed, key, nonce)?;
        Ok(self.db.write(&batch, Sync::Yes)?)
    }

    /// The seed of this member's identity.
    ///
    /// # Errors
    /// [`ShareStoreError::Seal`] for a wrong key or passphrase, [`ShareStoreError::Missing`] when none was kept.
    pub fn identity(&self, key: &SealKey) -> Result<Zeroizing<[u8; 32]>, ShareStoreError> {
        let row = self.db.get(Family::Share, KEY)?.ok_or(ShareStoreError::Missing)?;
        let (_, sealed) = row.split_first_chunk::<32>().ok_or(CORRUPT)?;
        let seed = seal::open(key, &self.context(&self.owned()?, KIND), sealed)?;
        Ok(Zeroizing::new(seed.as_slice().try_into().map_err(|_| CORRUPT)?))
    }

    fn owned(&self) -> Result<PublicKeys, ShareStoreError> {
        self.public()?.ok_or(ShareStoreError::Missing)
    }

    fn seal_identity(
        &self,
        batch: &mut Batch,
        seed: &[u8; 32],
        key: &SealKey,
        nonce: &[u8; 24],
    ) -> Result<(), ShareStoreError> {
        let sealed = seal::seal(key, &self.context(&self.owned()?, KIND), seed, nonce)?;
        batch.put(Family::Share, KEY, [self.member.as_bytes().as_slice(), &sealed].concat());
        Ok(())
    }

    /// Under the new seal with the share, where it was kept.
    pub(super) fn reseal_identity(
        &self,
        batch: &mut Batch,
        old: &SealKey,
        new: &SealKey,
        nonce: &[u8; 24],
    ) -> Result<(), ShareStoreError> {
        if Self::owner(&self.db)?.is_none() {
            return Ok(());
        }
        let seed = self.identity(old)?;
        self.seal_identity(batch, &seed, new, nonce)
    }
}
