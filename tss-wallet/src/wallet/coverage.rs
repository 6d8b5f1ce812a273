//! Which addresses the scan of the chain has covered, in a wallet whose addresses other nodes hand out too.
//!
//! A node that was offline may scan blocks before it learns of the addresses that were paid in them. So it keeps a checkpoint:
//! a block at which it knew of every lease, and how far each chain of addresses was watched then. A lease beyond that needs a
//! rescan from the checkpoint.

use std::collections::BTreeMap;

use bitcoin::BlockHash;
use serde::{Deserialize, Serialize};

use super::keychain::ChainId;
use super::storage::{Durability, Row, StorageError, Table, Write};
use super::{CORRUPT_META, Wallet};

const ROW_KEY: &[u8] = b"coverage";
/// A rescan begins this many blocks before the checkpoint, which a reorganization may have replaced.
const REORG_MARGIN: u32 = 6;

/// A block, and the addresses that every later block is scanned for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    height: u32,
    hash: Option<BlockHash>,
    watched: BTreeMap<ChainId, u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Coverage {
    checkpoint: Checkpoint,
    /// The height from which blocks must be scanned again.
    rescan_from: Option<u32>,
    /// Counts the causes of rescans, so that one that arises during a rescan is not lost.
    #[serde(skip)]
    generation: u64,
    /// The mempool must be scanned again. A start does that anyway.
    #[serde(skip)]
    rescans_mempool: bool,
}

/// A rescan that a wallet needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DueRescan {
    /// `None` if only the mempool must be scanned.
    pub from_height: Option<u32>,
    generation: u64,
}

impl Coverage {
    pub fn load(rows: &[Row]) -> Result<Option<Self>, StorageError> {
        let row = rows.iter().find(|(key, _)| key == ROW_KEY);
        row.map(|(_, value)| postcard::from_bytes(value).map_err(|_| CORRUPT_META)).transpose()
    }

    pub fn new(checkpoint: Checkpoint) -> Self {
        Self { checkpoint, rescan_from: None, generation: 0, rescans_mempool: false }
    }

    pub fn row(&self) -> Result<Write, StorageError> {
        let value = postcard::to_stdvec(self).map_err(|_| CORRUPT_META)?;
        Ok(Write { table: Table::Meta, key: ROW_KEY.to_vec(), value: Some(value) })
    }

    /// Lowers the checkpoint's ends to those watched now, as after a start with a smaller `-keypool`.
    pub fn limit_to(&mut self, now: &Checkpoint) {
        for (chain, end) in &mut self.checkpoint.watched {
            *end = now.watched.get(chain).map_or(0, |watched| *watched.min(end));
        }
    }

    fn require_rescan(&mut self, from_height: Option<u32>) {
        self.rescan_from = self.rescan_from.into_iter().chain(from_height).min();
        self.rescans_mempool = true;
        self.generation += 1;
    }
}

impl Checkpoint {
    /// The same addresses, for the blocks after an earlier height.
    pub(super) fn back_to(self, height: u32) -> Self {
        if height < self.height { Self { height, hash: None, ..self } } else { self }
    }
}

impl Wallet {
    /// The wallet's tip, and what it watches now.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint {
            height: self.tip().map_or(0, |tip| tip.height),
            hash: self.tip().map(|tip| tip.hash),
            watched: ChainId::all().map(|chain| (chain, self.keys.wanted(chain))).collect(),
        }
    }

    /// Records that the wallet knew of every lease when it took this checkpoint.
    pub fn confirm_checkpoint(&mut self, checkpoint: Checkpoint) -> Result<(), StorageError> {
        let mut writes = Vec::from_iter(self.check_coverage()?);
        if let Some(sharing) = self.sharing.as_mut().filter(|sharing| sharing.coverage.checkpoint != checkpoint) {
            sharing.coverage.checkpoint = checkpoint;
            writes.push(sharing.coverage.row()?);
        }
        self.store_changes(writes, Durability::Replayable)
    }

    /// Requires a rescan if leases now reach beyond the checkpoint. Returns the row to store with the leases.
    pub(super) fn check_coverage(&mut self) -> Result<Option<Write>, StorageError> {
        let now = self.checkpoint();
        let Some(sharing) = &mut self.sharing else { return Ok(None) };
        let coverage = &mut sharing.coverage;
        if coverage.checkpoint.watched.iter().all(|(chain, end)| self.pool.leased_end(*chain) <= *end) {
            return Ok(None);
        }
        let has_scanned = coverage.checkpoint.hash != now.hash;
        coverage.require_rescan(has_scanned.then(|| coverage.checkpoint.height.saturating_sub(REORG_MARGIN)));
        coverage.checkpoint.watched = now.watched;
        coverage.row().map(Some)
    }

    /// Requires a rescan of a shared wallet. The requirement outlasts a restart.
    pub fn require_rescan(&mut self, from_height: u32) -> Result<(), StorageError> {
        let Some(sharing) = &mut self.sharing else { return Ok(()) };
        sharing.coverage.require_rescan(Some(from_height));
        let row = sharing.coverage.row()?;
        self.store_changes(vec![row], Durability::Soon)
    }

    pub fn due_rescan(&self) -> Option<DueRescan> {
        let coverage = &self.sharing.as_ref()?.coverage;
        (coverage.rescans_mempool || coverage.rescan_from.is_some())
            .then_some(DueRescan { from_height: coverage.rescan_from, generation: coverage.generation })
    }

    /// Records that a rescan has reached the tip. If another has become due meanwhile, that one stays due.
    pub fn finish_rescan(&mut self, done: DueRescan) -> Result<(), StorageError> {
        let sharing = self.sharing.as_mut().filter(|sharing| sharing.coverage.generation == done.generation);
        let Some(sharing) = sharing else { return Ok(()) };
        (sharing.coverage.rescan_from, sharing.coverage.rescans_mempool) = (None, false);
        let row = sharing.coverage.row()?;
        self.store_changes(vec![row], Durability::Replayable)
    }
}
