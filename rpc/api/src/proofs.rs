//! Proofs of an address and of funds.

use crate::prelude::*;

/// `signmessageproof`.
#[result]
pub struct SignedProof {
    /// The BIP322 signature: "smp", "ful" or "pof", followed by base64.
    pub signature: String,
    /// For a proof of funds: the BTC of its coins.
    pub amount: Option<Amount>,
}
