//! Why a key generation, or a ceremony that deals shares again, refused a message or ended.

use thiserror::Error;

use super::SignedBroadcast;
use crate::ids::PartyIndex;
use crate::pair_setup::PairError;
use crate::sign::SignError;

/// Why a ceremony failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DkgError {
    /// This node's identity is not in the roster.
    #[error("this node is not a member of the quorum")]
    NotAMember,
    /// A fault of this member's own: nobody else is to blame.
    #[error("the ceremony failed at this member: {0}")]
    Own(String),

    /// A message from somebody who is not in the roster.
    #[error("{from} takes no part in the ceremony")]
    Stranger {
        /// Who sent it.
        from: PartyIndex,
    },
    /// A second message of one kind for one round.
    #[error("{from} sent a second message for a round")]
    Duplicate {
        /// Who sent it.
        from: PartyIndex,
    },
    /// A message for a round that is over.
    #[error("{from} sent a message for a round that is over")]
    Late {
        /// Who sent it.
        from: PartyIndex,
    },

    /// Bytes that are no message of this round.
    #[error("member {culprit} sent a malformed message")]
    Malformed {
        /// Who sent it.
        culprit: PartyIndex,
    },
    /// A member with other parameters: wallet, network, roster, threshold, options. Whoever proposed them may have told
    /// the two of them different ones, so this names nobody.
    #[error(
        "member {with} uses other parameters than this member: one of the two is wrong, or was sent different ones"
    )]
    OtherParameters {
        /// Whose they are.
        with: PartyIndex,
    },
    /// A share, proof or commitment that does not verify.
    #[error("member {culprit} sent an invalid share: {what}")]
    InvalidShare {
        /// Who sent it.
        culprit: PartyIndex,
        /// What was checked.
        what: String,
    },
    /// A fragment of a share that contradicts what its dealer has told all.
    #[error("member {culprit} dealt a fragment that does not match its commitments")]
    WrongFragment {
        /// Who dealt it.
        culprit: PartyIndex,
        /// Both, with its signatures: a complaint, which all others can judge ([`crate::Dkg::judge`]).
        shown: Vec<u8>,
    },
    /// A member complained, and what it shows is no fault of anybody's.
    #[error("member {culprit} made a false complaint")]
    FalseComplaint {
        /// Who complained.
        culprit: PartyIndex,
    },
    /// A member said one thing to some and another thing to others.
    #[error("member {culprit} sent conflicting messages to different members")]
    Equivocation {
        /// Who did.
        culprit: PartyIndex,
        /// Both, with its signatures.
        shown: Box<[SignedBroadcast; 2]>,
    },
    /// A check failed that names nobody.
    #[error("the ceremony failed, and the member at fault cannot be identified: {0}")]
    Unattributed(String),
    /// A test signature failed.
    #[error("a test signature failed: {0}")]
    Trial(SignError),
}

impl From<PairError> for DkgError {
    fn from(error: PairError) -> Self {
        match error {
            PairError::Own(what) => Self::Own(what),
            PairError::Malformed { culprit } => Self::Malformed { culprit },
            PairError::Check { culprit, what } => Self::InvalidShare { culprit, what },
        }
    }
}

impl DkgError {
    /// Whether the run is over. Otherwise the message was ignored and the run goes on.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        !matches!(self, Self::Stranger { .. } | Self::Duplicate { .. } | Self::Late { .. })
    }

    /// The member to blame, if one can be named.
    #[must_use]
    pub fn culprit(&self) -> Option<PartyIndex> {
        match self {
            Self::Malformed { culprit }
            | Self::InvalidShare { culprit, .. }
            | Self::WrongFragment { culprit, .. }
            | Self::FalseComplaint { culprit }
            | Self::Equivocation { culprit, .. } => Some(*culprit),
            Self::Trial(error) => error.culprit(),
            _ => None,
        }
    }
}
