//! The payloads that lease idempotency keys and report the payments made under them.

use bitcoin::hashes::{Hash, sha256};
use bitcoin::{OutPoint, ScriptBuf, Transaction, Txid};
use serde::{Deserialize, Serialize};
use tss_wallet::SessionId;
use tss_wallet::roster::MAX_MEMBERS;

use crate::wire::{Blob, at_most};

/// Maximum length of an idempotency key, in bytes.
pub const MAX_KEY_BYTES: usize = 255;

/// The hash by which members refer to an idempotency key.
pub fn digest(name: &str) -> [u8; 32] {
    sha256::Hash::hash(name.as_bytes()).to_byte_array()
}

/// The txid of the unsigned transaction, by which members identify a payment. Signing inputs of older script types
/// changes the txid.
pub fn unsigned_txid(tx: &Transaction) -> Txid {
    let mut tx = tx.clone();
    tx.input.iter_mut().for_each(|input| input.script_sig = ScriptBuf::new());
    tx.compute_txid()
}

/// A coordinator's request to lease an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRequest {
    pub name: [u8; 32],
    /// Distinguishes this request from others by the same coordinator.
    pub token: SessionId,
    /// The maximum duration of the lease.
    pub seconds: u32,
}

/// The last transaction that a member signed, or tried to sign, under an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentClaim {
    /// The txid before signing.
    pub txid: Txid,
    /// The inputs common to all transactions under the key.
    pub inputs: Vec<OutPoint>,
}

/// A member's answer to a lease request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyAnswer {
    /// Whether another request holds the key on that member.
    pub held: bool,
    /// Whether a payment under this key is awaiting approval by that member's operator.
    pub asks: bool,
    pub known: Option<PaymentClaim>,
    /// The payment's transaction, if the member has it.
    pub transaction: Option<Blob>,
    /// Coins from the gossiped idempotency records for this key. At most as many as the maximum number of members.
    #[serde(deserialize_with = "at_most::<MAX_MEMBERS, _, _>")]
    pub heard_of: Vec<OutPoint>,
}

/// A payment that was signed under an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipedPayment {
    /// The digest of the idempotency key.
    pub name: [u8; 32],
    /// A coin spent by every transaction signed under the key, and by any fee-bumped replacement.
    pub input: OutPoint,
}
