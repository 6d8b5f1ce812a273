//! Keeps a second opener away from a database.
//!
//! RocksDB's own lock keeps other processes out while a database is open. It does not cover the checks before opening,
//! and within one process it compares paths as text.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use super::{StoreError, WATERMARK_FILE};

/// The device and inode of each directory whose database this process has open. RocksDB holds the directory open, so
/// its inode is not reused even if it is deleted.
static OPEN: Mutex<BTreeSet<(u64, u64)>> = Mutex::new(BTreeSet::new());

/// Excludes other openers in this process, until the database is closed. It takes no file descriptor.
#[derive(Debug)]
pub(super) struct ProcessLock((u64, u64));

impl ProcessLock {
    pub(super) fn acquire(dir: &Path) -> Result<Self, StoreError> {
        let metadata = dir.metadata().map_err(|error| StoreError::Io { path: dir.to_owned(), error })?;
        let id = (metadata.dev(), metadata.ino());
        let is_free = OPEN.lock().unwrap_or_else(PoisonError::into_inner).insert(id);
        if is_free { Ok(Self(id)) } else { Err(StoreError::InUse(dir.to_owned())) }
    }

    /// Whether a path still leads to the locked directory.
    pub(super) fn is_of(&self, dir: &Path) -> bool {
        dir.metadata().is_ok_and(|metadata| (metadata.dev(), metadata.ino()) == self.0)
    }
}

/// Whether this process has the database in a directory open.
#[must_use]
pub fn is_open_here(dir: &Path) -> bool {
    let is_listed = |id| OPEN.lock().unwrap_or_else(PoisonError::into_inner).contains(&id);
    dir.metadata().is_ok_and(|metadata| is_listed((metadata.dev(), metadata.ino())))
}

impl Drop for ProcessLock {
    fn drop(&mut self) {
        OPEN.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.0);
    }
}

/// Excludes other processes during recovery: an exclusive lock on the watermark file, which it creates if needed.
pub(super) struct RecoveryLock(File);

impl RecoveryLock {
    pub(super) fn acquire(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(WATERMARK_FILE);
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path);
        let file = file.map_err(|error| StoreError::Io { path, error })?;
        // On a filesystem without flock, RocksDB's own lock still keeps a second writer out.
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            return Err(StoreError::InUse(dir.to_owned()));
        }
        Ok(Self(file))
    }
}

impl Drop for RecoveryLock {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is being spawned still shares the descriptor.
        let _ = self.0.unlock();
    }
}
