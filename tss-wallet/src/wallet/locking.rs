//! Stores and shares the wallet's coin locks and claims.

use bitcoin::OutPoint;

use super::locks::ClaimId;
use super::outbox::{Change, Origin};
use super::storage::{Durability, StorageError, Write};
use super::{ClaimError, Wallet};

impl Wallet {
    /// Locks a coin against automatic selection; a persistent lock survives a restart.
    pub fn lock_coin(&mut self, outpoint: OutPoint, persistent: bool) -> Result<(), StorageError> {
        self.locks.lock(outpoint, persistent);
        let writes = self.lock_rows(outpoint)?;
        self.store_changes(writes, Durability::Promise)
    }

    pub fn unlock_coin(&mut self, outpoint: OutPoint) -> Result<(), StorageError> {
        self.locks.unlock(outpoint);
        let writes = self.lock_rows(outpoint)?;
        self.store_changes(writes, Durability::Promise)
    }

    pub fn unlock_all_coins(&mut self) -> Result<(), StorageError> {
        let locked: Vec<OutPoint> = self.locks.locked().collect();
        let mut writes = Vec::with_capacity(locked.len());
        for outpoint in locked {
            self.locks.unlock(outpoint);
            writes.extend(self.lock_rows(outpoint)?);
        }
        self.store_changes(writes, Durability::Promise)
    }

    /// The rows that store and share the lock on a coin.
    pub(super) fn lock_rows(&mut self, outpoint: OutPoint) -> Result<Vec<Write>, StorageError> {
        Ok([self.locks.row(outpoint)?]
            .into_iter()
            .chain(self.share(Origin::User, Change::CoinLock(outpoint))?)
            .collect())
    }

    /// Claims coins for a request, all or none, before anything is signed for it.
    pub fn claim(&mut self, outpoints: &[OutPoint], claim: ClaimId) -> Result<(), ClaimError> {
        self.locks.claim(outpoints, claim)?;
        let writes = outpoints.iter().map(|outpoint| self.locks.row(*outpoint)).collect::<Result<Vec<_>, _>>()?;
        if let Err(error) = self.store_changes(writes, Durability::Promise) {
            // Where that fails as well, it is written with the next change.
            let _ = self.release(claim);
            return Err(error.into());
        }
        Ok(())
    }

    /// Ends a claim.
    pub fn release(&mut self, claim: ClaimId) -> Result<(), StorageError> {
        let held = self.locks.release(claim);
        let writes = held.iter().map(|outpoint| self.locks.row(*outpoint)).collect::<Result<Vec<_>, _>>()?;
        if writes.is_empty() { Ok(()) } else { self.store_changes(writes, Durability::Promise) }
    }
}
