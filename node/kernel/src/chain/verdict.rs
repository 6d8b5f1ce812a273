//! Core's judgement of a block or header, as calls and notifications report it.

use crate::codec::Fields;
use crate::error::KernelError;

/// Core's judgement of a block or header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockVerdict {
    /// What kind of judgement.
    pub kind: BlockVerdictKind,
    /// Reject reason, as in BIP22 answers (`bad-txnmrklroot`); empty when valid.
    pub reason: String,
    /// More detail for logs.
    pub debug: String,
}

/// Kinds of judgement, named as Core's `BlockValidationResult`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockVerdictKind {
    /// Valid, and connected.
    Valid,
    /// Against consensus rules.
    Consensus,
    /// Known invalid, reason not kept.
    CachedInvalid,
    /// Proof of work or time of the header.
    InvalidHeader,
    /// Data does not fit the header's commitment: says nothing about the block itself.
    Mutated,
    /// Its parent is not known.
    MissingPrev,
    /// An ancestor is invalid.
    InvalidPrev,
    /// More than two hours in the future.
    TimeFuture,
    /// Its chain has too little work.
    LowWork,
    /// An error of this node (disk, memory): says nothing about the block.
    NodeError,
}

impl BlockVerdictKind {
    fn from_code(code: u8) -> Self {
        match code {
            0 => Self::Valid,
            1 => Self::Consensus,
            2 => Self::CachedInvalid,
            3 => Self::InvalidHeader,
            4 => Self::Mutated,
            5 => Self::MissingPrev,
            6 => Self::InvalidPrev,
            7 => Self::TimeFuture,
            8 => Self::LowWork,
            _ => Self::NodeError,
        }
    }
}

pub(crate) fn read_verdict(f: &mut Fields<'_>) -> Result<BlockVerdict, KernelError> {
    Ok(BlockVerdict { kind: BlockVerdictKind::from_code(f.u8()?), reason: f.string()?, debug: f.string()? })
}
