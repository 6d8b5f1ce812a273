//! Names one key that a quorum can sign with.

use bitcoin::NetworkKind;
use bitcoin::bip32::{ChainCode, ChildNumber, Fingerprint, Xpub};
use secp256k1::PublicKey;
use serde::{Deserialize, Serialize};

use super::account::KeyId;
use super::bulk;

/// A key of a wallet. Every key can sign by both ECDSA and Schnorr.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum KeyRef {
    /// A child of one of the two keys that the quorum generated.
    Generated(KeyId),
    /// An imported key, or one of its children.
    Imported(ImportedKeyRef),
}

/// An imported key, or one of its unhardened BIP32 children.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ImportedKeyRef {
    /// The key that was dealt to the quorum.
    pub dealt: PublicKey,
    pub child: Option<ChildStep>,
}

/// One unhardened BIP32 derivation step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChildStep {
    /// The parent's chain code.
    pub chain_code: [u8; 32],
    pub index: u32,
}

impl ImportedKeyRef {
    /// The key that signs. `None` for a hardened index.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKey> {
        let Some(step) = self.child else { return Some(self.dealt) };
        let number = ChildNumber::from_normal_idx(step.index).ok()?;
        bulk::child(&step.parent(self.dealt), number)
    }
}

impl ChildStep {
    /// The extended key to derive from. Only its key and chain code matter for derivation.
    pub(crate) fn parent(&self, public_key: PublicKey) -> Xpub {
        Xpub {
            network: NetworkKind::Main,
            depth: 0,
            parent_fingerprint: Fingerprint::default(),
            child_number: ChildNumber::Normal { index: 0 },
            public_key,
            chain_code: ChainCode::from(self.chain_code),
        }
    }
}
