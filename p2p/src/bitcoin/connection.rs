//! The number of a connection, and why it exists.

/// Core's `NodeId`: counts connections from 0.
pub type PeerId = u64;

/// Why a connection exists. Names are `getpeerinfo`'s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConnectionType {
    Inbound,
    Manual,
    OutboundFullRelay,
    BlockRelay,
    Feeler,
    AddrFetch,
    PrivateBroadcast,
}

impl ConnectionType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Inbound => "inbound",
            Self::Manual => "manual",
            Self::OutboundFullRelay => "outbound-full-relay",
            Self::BlockRelay => "block-relay-only",
            Self::Feeler => "feeler",
            Self::AddrFetch => "addr-fetch",
            Self::PrivateBroadcast => "private-broadcast",
        }
    }
}
