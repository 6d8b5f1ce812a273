//! Keys that were generated elsewhere and dealt to the quorum.

use std::collections::BTreeMap;
use std::fmt;

use secp256k1::{PublicKey, SECP256K1, SecretKey};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// A private key on its way to being dealt. It lives on the heap, so that moves leave no copies, and is wiped on drop.
pub struct PrivateKeyToDeal {
    public_key: PublicKey,
    secret: Box<Zeroizing<[u8; 32]>>,
}

impl PrivateKeyToDeal {
    /// `None` unless the bytes are a valid private key.
    #[must_use]
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        let mut key = SecretKey::from_slice(bytes).ok()?;
        let public_key = key.public_key(SECP256K1);
        key.non_secure_erase();
        let mut secret = Box::new(Zeroizing::new([0; 32]));
        secret.copy_from_slice(bytes);
        Some(Self { public_key, secret })
    }

    #[must_use]
    pub const fn public_key(&self) -> PublicKey {
        self.public_key
    }

    pub(crate) fn secret_bytes(&self) -> &[u8; 32] {
        &self.secret
    }
}

impl fmt::Debug for PrivateKeyToDeal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKeyToDeal {{ {}, <redacted> }}", self.public_key)
    }
}

/// Public data that travels with imported keys: a descriptor that uses them. Only the wallet reads it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportRecord(pub Vec<u8>);

/// All that is public about a wallet's imported keys in one epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedKeys {
    /// For each key, every member's share times G, in roster order.
    shares: BTreeMap<PublicKey, Vec<PublicKey>>,
    records: Vec<ImportRecord>,
}

impl ImportedKeys {
    #[must_use]
    pub fn contains(&self, key: &PublicKey) -> bool {
        self.shares.contains_key(key)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &PublicKey> {
        self.shares.keys()
    }

    /// Every member's share of a key times G, in roster order.
    #[must_use]
    pub fn public_shares(&self, key: &PublicKey) -> Option<&[PublicKey]> {
        self.shares.get(key).map(Vec::as_slice)
    }

    /// In the order of their import.
    #[must_use]
    pub fn records(&self) -> &[ImportRecord] {
        &self.records
    }

    pub(crate) fn new(shares: BTreeMap<PublicKey, Vec<PublicKey>>, records: Vec<ImportRecord>) -> Self {
        Self { shares, records }
    }
}
