//! The error of reading or writing a frame.

use tss_wallet::EnvelopeError;

/// Why a peer's frame was dropped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("the frame is too short")]
    Short,
    #[error("the frame's kind {0} is unknown")]
    Kind(u8),
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    #[error("the body is not a message")]
    Body,
    #[error("the message has a required field, {0}, that this version does not know")]
    UnknownField(u16),
    #[error("the message is not allowed at this point of a session")]
    Place,
    #[error("the session's ID belongs to another member")]
    Opener,
}
