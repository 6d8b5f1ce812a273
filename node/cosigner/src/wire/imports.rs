//! What a reshare proposal says about imported keys. It travels as a field after the message.

use bitcoin::secp256k1::PublicKey;
use keyless_signer::wire::blob::{Blob, at_most};
use serde::{Deserialize, Serialize};
use tss_wallet::redeal::{MAX_IMPORT_RECORDS, MAX_IMPORTED_SHARES};

/// The imported keys of a proposal. Empty for a wallet without any, and when only dealers take part and nothing is added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedImports {
    /// The encoded `ImportedKeys` of the current epoch, if a participant has no share of that epoch.
    pub held: Option<Blob>,
    /// The keys that the coordinator imports.
    #[serde(deserialize_with = "at_most::<MAX_IMPORTED_SHARES, _, _>")]
    pub keys: Vec<PublicKey>,
    /// The records that come with them.
    #[serde(deserialize_with = "at_most::<MAX_IMPORT_RECORDS, _, _>")]
    pub records: Vec<Blob>,
}
