//! The public data of one epoch of a wallet, and one member's share of it.

pub mod fallback;
pub mod registered;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bitcoin::Network;
use bitcoin::hashes::{Hash as _, HashEngine as _, sha256};
use bitcoin::hex::DisplayHex as _;
use bitcoin::secp256k1::{All, PublicKey, Secp256k1, SecretKey};
use serde::Deserialize;

use self::fallback::Fallback;
use self::registered::Registered;
use crate::ledger::Ledger;

/// The names of the two roots, in the order of every pair in this program.
pub const SCHEMES: [&str; 2] = ["ecdsa", "schnorr"];
pub const MAX_MEMBERS: usize = 15;

pub static CURVE: LazyLock<Secp256k1<All>> = LazyLock::new(Secp256k1::new);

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
    secret.public_key(&*CURVE)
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

/// What vouches for an epoch's root keys and chain codes, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// As `CheckBytes`, but a key was computed from the public shares, which relies on their numbers and on the threshold.
    Interpolation,
    /// Each value's own check on a sheet whose checksum does not hold.
    CheckBytes,
    Checksum,
    Signatures,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Epoch {
    pub number: u32,
    /// Identifies the epoch. Two attempts at a ceremony can have the same number. A damaged sheet may lack it.
    pub statement: Option<[u8; 32]>,
    pub network: Network,
    pub threshold: u8,
    pub roots: [Root; 2],
    pub fallback: Fallback,
    pub registered: Registered,
    /// For each root, every member's share times G.
    pub public_shares: [Vec<PublicKey>; 2],
    /// A sheet has neither the name nor the imported keys, only their number.
    pub name: Option<String>,
    pub imported: ImportedKeys,
    pub imported_count: usize,
    /// 0 if no intact input has it.
    pub birth_time: u64,
    /// The first index that was not leased, by address type and branch.
    pub leased: [[u32; 2]; 4],
    pub ledger: Ledger,
    pub evidence: Evidence,
}

impl Epoch {
    pub fn members(&self) -> usize {
        self.public_shares[0].len()
    }

    /// As `getquoruminfo` shows it.
    pub fn fingerprint(&self) -> String {
        self.statement.as_ref().map_or_else(|| "unknown".to_owned(), fingerprint)
    }

    pub fn is_same_wallet(&self, other: &Self) -> bool {
        self.network == other.network && self.roots == other.roots && self.fallback.fits(&other.fallback)
    }

    /// A damaged sheet may be wrong about the size of the quorum, so only the members that both know are compared.
    pub fn is_same(&self, other: &Self) -> bool {
        let mut shares =
            self.public_shares.iter().zip(&other.public_shares).flat_map(|(own, other)| own.iter().zip(other));
        self.statement.zip(other.statement).is_none_or(|(own, other)| own == other)
            && self.is_same_wallet(other)
            && shares.all(|(own, other)| own == other)
    }

    /// Adds what another copy of the same epoch knows.
    pub fn merge(&mut self, other: &Self) {
        if other.evidence > self.evidence {
            (self.number, self.threshold, self.imported_count) = (other.number, other.threshold, other.imported_count);
            self.public_shares.clone_from(&other.public_shares);
            self.evidence = other.evidence;
        }
        self.statement = self.statement.or(other.statement);
        if !other.imported.public_shares.is_empty() {
            self.imported.clone_from(&other.imported);
        }
        self.merge_wallet(other);
        if !self.imported.public_shares.is_empty() {
            self.imported_count = self.imported.public_shares.len();
        }
    }

    /// Adds what any epoch of the same wallet knows about where its coins are.
    pub fn merge_wallet(&mut self, other: &Self) {
        if other.name.is_some() {
            self.name.clone_from(&other.name);
        }
        if other.evidence >= self.evidence.min(Evidence::Checksum) {
            self.imported_count = self.imported_count.max(other.imported_count);
        }
        self.birth_time = [self.birth_time, other.birth_time].into_iter().filter(|time| *time > 0).min().unwrap_or(0);
        self.fallback.merge(&other.fallback);
        self.registered.extend(other.registered.iter().cloned());
        self.widen_leases(&other.leased);
        self.ledger.merge(&other.ledger);
    }

    pub fn widen_leases(&mut self, leased: &[[u32; 2]; 4]) {
        for (own, other) in self.leased.as_flattened_mut().iter_mut().zip(leased.as_flattened()) {
            *own = (*own).max(*other);
        }
    }
}

/// The short form of a member's ID or of a statement.
pub fn fingerprint(id: &[u8; 32]) -> String {
    let hash = sha256::Hash::hash(&[b"keyless/fingerprint".as_slice(), id].concat());
    hash[..8].chunks(2).map(|pair| pair.to_lower_hex_string()).collect::<Vec<_>>().join(" ")
}

/// One member's secrets. Each has been checked against its public share, and is `None` if it is lost to damage.
#[derive(Clone)]
pub struct Share {
    /// The file that it came from.
    pub source: String,
    /// The member's position in the roster, from 1, which is its x-coordinate.
    pub index: u8,
    pub roots: [Option<SecretKey>; 2],
    /// In the order of the imported keys. Empty for a paper.
    pub imported: Vec<Option<SecretKey>>,
    pub kind: ShareKind,
}

#[derive(Clone)]
pub enum ShareKind {
    Backup {
        member: [u8; 32],
        is_encrypted: bool,
    },
    /// From a damaged backup.
    Salvaged,
    /// Whether each list agrees with the root's key and chain code, if that can be told.
    Paper {
        bindings: [Option<bool>; 2],
    },
}

impl Share {
    pub fn is_whole(&self) -> bool {
        self.roots.iter().chain(&self.imported).all(Option::is_some)
    }

    pub fn is_paper(&self) -> bool {
        matches!(self.kind, ShareKind::Paper { .. })
    }
}

/// A 2-of-3 whose polynomials are 1 + 2x and 3 + 4x in every byte, and the share of its second member.
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub fn example() -> (Epoch, [SecretKey; 2]) {
    let secret = |scheme: u8, x: u8| SecretKey::from_slice(&[1 + 2 * scheme + 2 * (scheme + 1) * x; 32]).unwrap();
    let epoch = Epoch {
        number: 4,
        statement: Some([5; 32]),
        network: Network::Testnet4,
        threshold: 2,
        roots: [0, 1].map(|scheme| Root { key: public_key(&secret(scheme, 0)), chain_code: [6 + scheme; 32] }),
        public_shares: [0, 1].map(|scheme| (1..=3).map(|x| public_key(&secret(scheme, x))).collect()),
        fallback: Fallback::None,
        registered: Registered::new(),
        name: None,
        imported: ImportedKeys::default(),
        imported_count: 1,
        birth_time: 1_735_689_600,
        leased: [[1, 2], [3, 4], [5, 6], [7, 8]],
        ledger: Ledger::default(),
        evidence: Evidence::Checksum,
    };
    (epoch, [secret(0, 2), secret(1, 2)])
}
