//! Idempotency keys, and what a member has signed under one.

use bitcoin::hashes::{Hash, sha256};
use bitcoin::{OutPoint, Txid};
use serde::{Deserialize, Serialize};

/// Maximum length of an idempotency key, in bytes.
pub const MAX_KEY_BYTES: usize = 255;

/// The hash by which members refer to an idempotency key.
pub fn digest(key: &str) -> [u8; 32] {
    sha256::Hash::hash(key.as_bytes()).to_byte_array()
}

/// The last transaction that a member signed, or tried to sign, under an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentClaim {
    /// The txid before signing.
    pub txid: Txid,
    /// The inputs common to all transactions under the key.
    pub inputs: Vec<OutPoint>,
}

/// A payment that was signed under an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipedPayment {
    /// The digest of the idempotency key.
    pub key_digest: [u8; 32],
    /// A coin spent by every transaction signed under the key, and by any fee-bumped replacement.
    pub input: OutPoint,
}
