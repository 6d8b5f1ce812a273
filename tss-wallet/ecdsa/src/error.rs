//! Why a session ended.

use std::collections::BTreeSet;

/// Each of these ends the session.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller's own inputs cannot make a session.
    #[error("a session needs 1 to 128 items, and at least one peer; indexes are distinct and not zero")]
    Inputs,
    /// A message is missing, has the wrong length, or holds a value that is no scalar or point.
    #[error("member {0} sent a malformed message")]
    Malformed(u8),
    /// Step 2.2. Each of these peers must be banned before its pair's keys are used again.
    #[error("the oblivious transfer extension failed its consistency check")]
    Extension(BTreeSet<u8>),
    /// Step 3.4 or 3.6. Each of these peers must be banned.
    #[error("a multiplication failed its consistency check")]
    Multiplication(BTreeSet<u8>),
    /// Step 3.1.
    #[error("the nonce points of member {0} are not those that it committed to")]
    Commitment(u8),
    /// Step 3.7. Nobody can be named.
    #[error("the signers' public shares do not add up to the key")]
    KeySum,
    /// Step 3.7 or 3.9. Nobody can be named.
    #[error("the signers' nonce points do not add up to a usable point")]
    NonceSum,
    /// Some signer showed different nonce points to this member and to that peer.
    #[error("member {0} saw other nonce points")]
    View(u8),
    /// Nobody can be named.
    #[error("the shares do not add up to a valid signature")]
    Signature,
}
