//! The row with a wallet's fallback terms. It is written before the first share, and never changes.

use super::{Batch, Family, ShareStoreError, StoreError, WalletDb, schema};
use crate::keys::PublicKeys;
use crate::keys::fallback::Fallback;

/// The row's key in [`Family::Share`]. It sorts before the share, so a truncated backup with the share has the terms too.
pub const FALLBACK_KEY: &[u8] = b"active/fallback";
const WHAT: &str = "fallback terms";

impl WalletDb {
    /// Adds the terms to a batch, with the format version that keeps earlier releases from opening the wallet without them.
    ///
    /// # Errors
    /// Fails when the database does.
    pub fn put_fallback(&self, batch: &mut Batch, fallback: &Fallback) -> Result<(), StoreError> {
        batch.put(Family::Share, FALLBACK_KEY, fallback.to_bytes());
        schema::require(self, batch, schema::FALLBACK_VERSION)
    }

    /// The stored terms. Prefer [`Self::fallback_of`] once there is a share.
    ///
    /// # Errors
    /// Fails if they are unreadable, or missing from a database that had them.
    pub fn fallback(&self) -> Result<Option<Fallback>, ShareStoreError> {
        match self.get(Family::Share, FALLBACK_KEY)? {
            Some(row) => postcard::from_bytes(&row).map(Some).map_err(|_| ShareStoreError::Corrupt(WHAT)),
            None if schema::version(self)? == Some(schema::FALLBACK_VERSION) => Err(ShareStoreError::Corrupt(WHAT)),
            None => Ok(None),
        }
    }

    /// The stored terms, checked against the wallet's ID.
    ///
    /// # Errors
    /// As [`Self::fallback`], and fails for other terms than the members have certified.
    pub fn fallback_of(&self, keys: &PublicKeys) -> Result<Option<Fallback>, ShareStoreError> {
        match self.fallback()? {
            Some(fallback) if fallback.wallet_id() != keys.wallet => Err(ShareStoreError::Corrupt(WHAT)),
            stored => Ok(stored),
        }
    }
}
