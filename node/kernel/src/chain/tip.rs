//! The tip of a chain, as calls and notifications report it.

use bitcoin::{BlockHash, Work};

use crate::codec::Fields;
use crate::error::KernelError;

/// The tip of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tip {
    /// Its hash.
    pub hash: BlockHash,
    /// Its height.
    pub height: u32,
    /// Work of the chain up to it.
    pub chainwork: Work,
    /// Time in its header, in seconds since 1970.
    pub time: u32,
    /// Median of the last eleven header times.
    pub median_time: u32,
}

pub(super) fn read_work(f: &mut Fields<'_>) -> Result<Work, KernelError> {
    Ok(Work::from_le_bytes(f.hash32()?))
}

pub(crate) fn read_tip(f: &mut Fields<'_>) -> Result<Tip, KernelError> {
    Ok(Tip { hash: f.block_hash()?, height: f.u32()?, chainwork: read_work(f)?, time: f.u32()?, median_time: f.u32()? })
}
