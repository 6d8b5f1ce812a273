//! What a request asks to sign.

use serde::{Deserialize, Serialize};
use tss_wallet::keys::{ImportedKeyRef, KeyRef, Scheme};
use tss_wallet::wallet::keychain::KeyId;

use crate::wire::blob::{Blob, few};
use crate::wire::script_input::{ScriptInput, SpendPath};

/// The key that a transaction input is claimed to belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputKey {
    /// The input's index.
    pub input: u32,
    /// The generated key that is to sign.
    pub key: KeyId,
    /// The sighash type byte; 0 is the taproot default.
    pub sighash: u8,
}

/// The key that a change output is claimed to pay to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputKey {
    /// The output's index.
    pub output: u32,
    /// The generated key, from which each signer derives the script itself.
    pub key: KeyId,
}

/// What is to be signed: always the full transaction or message, never a hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// A PSBT with the transaction and the outputs that it spends. `inputs` lists all inputs that the wallet must sign;
    /// this chunk signs `count` of them, starting at `first`.
    Transaction {
        /// The serialized PSBT.
        psbt: Blob,
        /// Every input that the wallet must sign.
        inputs: Vec<InputKey>,
        /// The outputs that are claimed to be change.
        change: Vec<OutputKey>,
        /// Where this session's part of `inputs` starts.
        first: u32,
        /// The length of that part.
        count: u32,
    },
    /// A text for `signmessage`.
    Message {
        /// The message.
        text: String,
        /// The key of a legacy address.
        key: KeyId,
    },
    /// Like `Transaction`, for any key of the wallet in any script. The PSBT's inputs carry the scripts, and `inputs` has one
    /// entry for each signature.
    Scripts {
        /// The serialized PSBT.
        psbt: Blob,
        /// Every signature that the wallet must make.
        #[serde(deserialize_with = "few")]
        inputs: Vec<ScriptInput>,
        /// The outputs that are claimed to be change.
        change: Vec<OutputKey>,
        /// Where this session's part of `inputs` starts.
        first: u32,
        /// The length of that part.
        count: u32,
    },
    /// A text for `signmessage`, by the P2PKH address of an imported key in this encoding.
    ImportedKeyMessage {
        /// The message.
        text: String,
        /// The key that is to sign.
        key: ImportedKeyRef,
        /// Whether the address hashes the compressed key.
        compressed: bool,
    },
}

impl Subject {
    /// The serialized PSBT. `None` for a message.
    pub fn psbt(&self) -> Option<&[u8]> {
        match self {
            Self::Transaction { psbt, .. } | Self::Scripts { psbt, .. } => Some(&psbt.0),
            Self::Message { .. } | Self::ImportedKeyMessage { .. } => None,
        }
    }
}

impl From<InputKey> for ScriptInput {
    /// The key signs by the scheme of its address type.
    fn from(InputKey { input, key, sighash }: InputKey) -> Self {
        let path = match Scheme::of(key.chain.address_type) {
            Scheme::Ecdsa => SpendPath::Ecdsa,
            Scheme::Schnorr => SpendPath::TaprootKey,
        };
        Self { input, key: KeyRef::Generated(key), path, sighash }
    }
}
