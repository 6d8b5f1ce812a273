//! The verdict on a BIP322 proof.

use crate::prelude::*;

/// `verifymessageproof`.
#[result]
pub struct ProofCheck {
    /// "valid", "invalid", or "inconclusive" (the proof relies on rules that a future soft fork may define).
    pub result: Verdict,
    /// Why the proof is not valid.
    pub reason: Option<String>,
    /// "legacy", "smp" (a witness), "ful" (a transaction) or "pof" (a proof of funds). Absent if it is not base64.
    pub format: Option<String>,
    /// The lock time of a valid proof, unless it is 0. The signer may be unable to spend before it.
    pub locktime: Option<u32>,
    /// The sequence of a valid proof's first input, unless it is 0. It can hold a relative lock time.
    pub sequence: Option<u32>,
    /// For a valid proof of funds: the BTC in those of its coins that are in this node's UTXO set, and are not locked.
    pub amount: Option<Amount>,
    /// The BTC in its locked coins, if there are any.
    pub locked_amount: Option<Amount>,
    /// For a valid proof of funds: the block height of that UTXO set.
    pub height: Option<u32>,
    /// For a valid proof of funds: its coins.
    pub coins: IfAny<CheckedCoin>,
}

#[result]
pub enum Verdict {
    Valid,
    Invalid,
    #[default]
    #[serde(other)]
    Inconclusive,
}

#[result]
pub struct CheckedCoin {
    /// The transaction that created the coin.
    pub txid: Hex,
    /// The output's index.
    pub vout: u32,
    /// The amount in BTC, from the UTXO set. Absent unless the coin is unspent.
    pub amount: Option<Amount>,
    /// Whether the coin is in the UTXO set. A spent, unconfirmed or invented coin is not.
    pub unspent: bool,
    /// True if the proof's lock time or this input's sequence has not passed, so its signer may be unable to spend the coin.
    pub locked: IfTrue,
    /// The input's sequence, unless it is 0. It can hold a relative lock time.
    pub sequence: Option<u32>,
}
