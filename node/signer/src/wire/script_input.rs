//! A request for one signature by any key of the wallet, in any script.

use bitcoin::TapLeafHash;
use serde::{Deserialize, Serialize};
use tss_wallet::keys::KeyRef;

/// One signature that an input is claimed to need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScriptInput {
    /// The input's index.
    pub input: u32,
    /// The key that is to sign.
    pub key: KeyRef,
    /// Where in the spent script it signs.
    pub path: SpendPath,
    /// The sighash type byte; 0 is the taproot default.
    pub sighash: u8,
}

/// Where in the spent script the key signs. The scripts are in the input of the request's PSBT.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SpendPath {
    /// A legacy or segwit v0 script: the spent script itself, or the input's redeem script or witness script.
    Ecdsa,
    /// The taproot key path. The output key is the key tweaked with the input's Merkle root, if it has one.
    TaprootKey,
    /// The taproot key path of an output whose key is the key itself, as in `rawtr()`.
    UntweakedKey,
    /// A taproot leaf. The input holds its script and control block.
    TaprootLeaf(TapLeafHash),
}
