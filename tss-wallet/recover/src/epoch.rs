//! The public data of one epoch of a wallet, and one member's share of it.

use std::collections::BTreeMap;

use bitcoin::Network;
use bitcoin::hashes::{Hash as _, HashEngine as _, sha256};
use bitcoin::hex::DisplayHex as _;
use bitcoin::secp256k1::{PublicKey, Secp256k1, SecretKey};
use serde::Deserialize;

/// The names of the two roots, in the order of every pair in this program.
pub const SCHEMES: [&str; 2] = ["ecdsa", "schnorr"];
pub const MAX_MEMBERS: usize = 15;

/// BIP340's tagged hash, with an 8-byte big-endian length before each part.
pub fn tagged_hash(tag: &str, parts: &[&[u8]]) -> [u8; 32] {
    let prefix = sha256::Hash::hash(tag.as_bytes()).to_byte_array();
    let mut engine = sha256::Hash::engine();
    engine.input(&[prefix, prefix].concat());
    for part in parts {
        engine.input(&[&(part.len() as u64).to_be_bytes(), *part].concat());
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}

pub fn public_key(secret: &SecretKey) -> PublicKey {
    secret.public_key(&Secp256k1::signing_only())
}

/// The root of a BIP32 tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct Root {
    pub key: PublicKey,
    pub chain_code: [u8; 32],
}

impl Root {
    pub fn to_bytes(self) -> Vec<u8> {
        [self.key.serialize().as_slice(), &self.chain_code].concat()
    }
}

/// The public half of the keys that were imported into the wallet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct ImportedKeys {
    /// For each key, every member's share times G. The keys are in the order of the stored shares.
    pub public_shares: BTreeMap<PublicKey, Vec<PublicKey>>,
    /// The descriptors that use them.
    pub records: Vec<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Epoch {
    pub number: u32,
    /// Identifies the epoch. Two attempts at a ceremony can have the same number.
    pub statement: [u8; 32],
    pub network: Network,
    pub threshold: u8,
    pub roots: [Root; 2],
    /// For each root, every member's share times G.
    pub public_shares: [Vec<PublicKey>; 2],
    /// A sheet has neither the name nor the imported keys, only their number.
    pub name: Option<String>,
    pub imported: ImportedKeys,
    pub imported_count: usize,
    pub birth_time: u64,
    /// The first index that was not leased, by address type and branch.
    pub leased: [[u32; 2]; 4],
}

impl Epoch {
    pub fn members(&self) -> usize {
        self.public_shares[0].len()
    }

    /// As `getquoruminfo` shows it.
    pub fn fingerprint(&self) -> String {
        fingerprint(&self.statement)
    }

    pub fn is_same_wallet(&self, other: &Self) -> bool {
        self.network == other.network && self.roots == other.roots
    }

    pub fn is_same(&self, other: &Self) -> bool {
        self.statement == other.statement
            && self.is_same_wallet(other)
            && (self.threshold, &self.public_shares) == (other.threshold, &other.public_shares)
    }

    /// Adds what another copy of the same epoch knows.
    pub fn merge(&mut self, other: &Self) {
        if other.name.is_some() {
            self.name.clone_from(&other.name);
        }
        if !other.imported.public_shares.is_empty() {
            self.imported.clone_from(&other.imported);
        }
        self.birth_time = self.birth_time.min(other.birth_time);
        for (own, other) in self.leased.as_flattened_mut().iter_mut().zip(other.leased.as_flattened()) {
            *own = (*own).max(*other);
        }
    }
}

/// The short form of a member's ID or of a statement.
pub fn fingerprint(id: &[u8; 32]) -> String {
    let hash = sha256::Hash::hash(&[b"keyless/fingerprint".as_slice(), id].concat());
    hash[..8].chunks(2).map(|pair| pair.to_lower_hex_string()).collect::<Vec<_>>().join(" ")
}

/// One member's secrets. Each has been checked against its public share.
#[derive(Clone)]
pub struct Share {
    /// The file that it came from.
    pub source: String,
    /// The member's position in the roster, from 1, which is its x-coordinate.
    pub index: u8,
    pub roots: [SecretKey; 2],
    pub kind: ShareKind,
}

#[derive(Clone)]
pub enum ShareKind {
    Backup { member: [u8; 32], is_encrypted: bool, imported: Vec<SecretKey> },
    Paper,
}

impl Share {
    pub fn is_paper(&self) -> bool {
        matches!(self.kind, ShareKind::Paper)
    }
}

/// A 2-of-3 whose polynomials are 1 + 2x and 3 + 4x in every byte, and the share of its second member.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub fn example() -> (Epoch, Share) {
    let secret = |scheme: u8, x: u8| SecretKey::from_slice(&[1 + 2 * scheme + 2 * (scheme + 1) * x; 32]).unwrap();
    let epoch = Epoch {
        number: 4,
        statement: [5; 32],
        network: Network::Testnet4,
        threshold: 2,
        roots: [0, 1].map(|scheme| Root { key: public_key(&secret(scheme, 0)), chain_code: [6 + scheme; 32] }),
        public_shares: [0, 1].map(|scheme| (1..=3).map(|x| public_key(&secret(scheme, x))).collect()),
        name: None,
        imported: ImportedKeys::default(),
        imported_count: 1,
        birth_time: 1_735_689_600,
        leased: [[1, 2], [3, 4], [5, 6], [7, 8]],
    };
    (epoch, Share { source: String::new(), index: 2, roots: [secret(0, 2), secret(1, 2)], kind: ShareKind::Paper })
}
