//! Why the co-signer network did not start, or did not change its allow-list.

use std::io;

use libp2p::Multiaddr;

use super::limits::MAX_MEMBERS;

/// Why the network did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("Unable to bind to {address} on this computer: {source}")]
    Bind { address: Multiaddr, source: io::Error },
    #[error("Invalid -cosignerbind address '{0}' (use /ip4/<address>/tcp/<port>)")]
    BadListenAddress(Multiaddr),
    #[error("Cannot start the co-signer network: {0}")]
    Setup(String),
    #[error("{0} did not start to listen in time")]
    ListenTimeout(Multiaddr),
    #[error("the list of co-signers names this node itself")]
    OwnPeer,
    #[error("too many co-signers: at most {MAX_MEMBERS} are allowed")]
    TooManyMembers,
}

/// Why the allow-list did not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberChangeError {
    #[error("this is the PeerId of this node itself")]
    Own,
    #[error("too many co-signers: at most {MAX_MEMBERS} are allowed")]
    TooMany,
    #[error("not on the list of co-signers")]
    Unknown,
    #[error("the co-signer network has stopped")]
    Stopped,
}
