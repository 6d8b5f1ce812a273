//! Why the set-up of the pairs failed, and which member is to blame.

use thiserror::Error;

use crate::ids::PartyIndex;

/// Why the set-up failed. The ceremony that runs it turns this into its own error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PairError {
    /// A fault of this member's own.
    Own(String),
    /// A peer's message cannot be read.
    Malformed { culprit: PartyIndex },
    /// A peer's message failed a check.
    Check { culprit: PartyIndex, what: String },
}

/// Why the set-up with one peer failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum Fault {
    #[error("{0}")]
    Own(String),
    #[error("the message is malformed")]
    Malformed,
    #[error("the pair's seeds are not those committed to")]
    Seeds,
    #[error("the challenge of the base oblivious transfer is inconsistent")]
    Challenge,
    #[error("the answer to the challenge of the base oblivious transfer is wrong")]
    Answer,
    #[error("the oblivious transfer extension failed its consistency check")]
    Extension,
}

impl Fault {
    pub fn blame(self, culprit: PartyIndex) -> PairError {
        match self {
            Self::Own(what) => PairError::Own(what),
            Self::Malformed => PairError::Malformed { culprit },
            check => PairError::Check { culprit, what: check.to_string() },
        }
    }
}
