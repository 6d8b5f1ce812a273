//! The errors of the SAM bridge, and of the keys that it is given.

use std::io;

/// Why the bridge did not do what it was asked. Texts are Core's where it has one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SamError {
    #[error("Cannot connect to {0}")]
    Unreachable(String),
    #[error("Missing {key}= in the reply to \"{request}\"")]
    Missing { key: &'static str, request: String },
    #[error("Reply to \"{0}\": had a RESULT not equal to OK.")]
    NotOk(String),
    #[error("\"{0}\"")]
    Refused(String),
    /// The peer is not there, or does not answer; the bridge did its work.
    #[error("\"{0}\"")]
    PeerUnreachable(String),
    #[error("Invalid session id")]
    InvalidId,
    #[error("unexpected reply that hints the session is unusable: {0}")]
    SessionClosed(String),
    #[error("Cannot decode Base64")]
    Base64,
    #[error("not a destination")]
    Destination,
    #[error("the private key is too short")]
    ShortKey,
    #[error("{0}: {1}")]
    KeyFile(String, io::Error),
    #[error("Received too many bytes without a terminator")]
    LongLine,
    #[error("Connection unexpectedly closed by peer")]
    Closed,
    #[error("Receive timeout")]
    Timeout,
    #[error("the node stops")]
    Stopped,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl SamError {
    /// The bridge is at fault, not the peer.
    pub(crate) fn is_of_bridge(&self) -> bool {
        !matches!(self, Self::PeerUnreachable(_))
    }

    pub(super) fn ends_session(&self) -> bool {
        matches!(self, Self::SessionClosed(_))
    }
}
