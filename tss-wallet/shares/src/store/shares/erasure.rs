//! The end of old shares: their rows go at once, then the files that had them are rewritten.
//!
//! A mark that this is due is written together with the erasure, and stays until it is done: neither a crash nor a disk
//! that fails for a while leaves an old share in a file for good.

use std::sync::{MutexGuard, PoisonError};

use super::{
    ACTIVE, EARLIER_PUBLIC, EARLIER_SHARE, LEAVING_PREFIX, PENDING, PREVIOUS, ShareStore, ShareStoreError, identity,
};
use crate::store::{Batch, Family, Sync};

/// There while something that was erased may still be in the database's files.
const DUE_KEY: &[u8] = b"scrub";

impl ShareStore {
    /// Erases the share of the epoch before. Where the database's files cannot be rewritten now, that stays due:
    /// [`Self::scrub_if_due`].
    ///
    /// # Errors
    /// Fails when the database does; then it is not erased.
    pub fn erase_previous(&self) -> Result<(), ShareStoreError> {
        let mut batch = Batch::new();
        batch.delete(Family::Share, PREVIOUS.public).delete(Family::Share, PREVIOUS.sealed);
        self.write_and_scrub(batch)
    }

    /// Whether a row of the shares' family is of the epoch before: a copy of a wallet needs none of it.
    #[must_use]
    pub fn is_previous(key: &[u8]) -> bool {
        key == PREVIOUS.public || key == PREVIOUS.sealed
    }

    /// Erases every share of this member: it has left the quorum. Public keys and the highest epoch stay. For the files
    /// the same holds as in [`Self::erase_previous`].
    ///
    /// # Errors
    /// Fails when the database does; then nothing is erased.
    pub fn erase_all(&self) -> Result<(), ShareStoreError> {
        let mut batch = Batch::new();
        for slot in [&ACTIVE, &PENDING, &PREVIOUS] {
            batch.delete(Family::Share, slot.sealed);
        }
        batch.delete(Family::Share, PENDING.public).delete(Family::Share, PREVIOUS.public);
        batch.delete(Family::Share, identity::KEY);
        for prefix in [EARLIER_PUBLIC, EARLIER_SHARE, LEAVING_PREFIX] {
            for key in self.db.keys_with_prefix(Family::Share, prefix)? {
                batch.delete(Family::Share, key);
            }
        }
        self.write_and_scrub(batch)
    }

    /// Writes a batch that erases something, and rewrites the files that had it.
    pub(super) fn write_and_scrub(&self, batch: Batch) -> Result<(), ShareStoreError> {
        self.write_erasure(batch)?;
        // The batch is in force. What fails here stays due, and whoever tries it again is told why.
        let _ = self.scrub_if_due();
        Ok(())
    }

    /// Writes a batch that erases something; the files are due from now on.
    pub(super) fn write_erasure(&self, mut batch: Batch) -> Result<(), ShareStoreError> {
        let _alone = self.scrubbing();
        batch.put(Family::Share, DUE_KEY, b"".as_slice());
        Ok(self.db.write(&batch, Sync::Yes)?)
    }

    /// Rewrites the database's files where something that was erased may still be in them. To be called when a wallet
    /// is opened, and from time to time.
    ///
    /// # Errors
    /// Fails when the database does; then it is still due.
    pub fn scrub_if_due(&self) -> Result<(), ShareStoreError> {
        let _alone = self.scrubbing();
        if self.db.get(Family::Share, DUE_KEY)?.is_some() {
            self.db.scrub(Family::Share)?;
            let mut batch = Batch::new();
            batch.delete(Family::Share, DUE_KEY);
            // Not flushed, unlike other changes to this family: a mark that comes back costs only another rewrite.
            self.db.connection.write(&batch, Sync::Yes)?;
        }
        Ok(())
    }

    /// Nothing is erased while files are rewritten: the mark of the one would go with that of the other.
    fn scrubbing(&self) -> MutexGuard<'_, ()> {
        self.db.scrubbing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
