//! The accounts under a wallet's group keys: address types, their chains, and the keys on them.
//!
//! Source: BIP32, BIP44, BIP49, BIP84, BIP86.

use std::fmt;
use std::str::FromStr;

use bitcoin::bip32::{DerivationPath, Fingerprint, Xpub};
use bitcoin::secp256k1::{PublicKey, XOnlyPublicKey};
use bitcoin::{Address, CompressedPublicKey, Network, Script, ScriptBuf};
use serde::{Deserialize, Serialize};

/// The four kinds of address, by Core's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AddressType {
    Legacy,
    P2shSegwit,
    Bech32,
    Bech32m,
}

impl AddressType {
    pub const ALL: [Self; 4] = [Self::Legacy, Self::P2shSegwit, Self::Bech32, Self::Bech32m];

    /// Core's name for it, as in `getnewaddress`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Legacy => "legacy",
            Self::P2shSegwit => "p2sh-segwit",
            Self::Bech32 => "bech32",
            Self::Bech32m => "bech32m",
        }
    }

    /// The BIP43 purpose of its account.
    pub const fn purpose(self) -> u32 {
        match self {
            Self::Legacy => 44,
            Self::P2shSegwit => 49,
            Self::Bech32 => 84,
            Self::Bech32m => 86,
        }
    }

    /// The type a script has by its form alone, if it is one of the four.
    pub fn of_script(script: &Script) -> Option<Self> {
        if script.is_p2pkh() {
            Some(Self::Legacy)
        } else if script.is_p2sh() {
            Some(Self::P2shSegwit)
        } else if script.is_p2wpkh() {
            Some(Self::Bech32)
        } else if script.is_p2tr() {
            Some(Self::Bech32m)
        } else {
            None
        }
    }
}

impl fmt::Display for AddressType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Core's text for a name that is none of the four.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Unknown address type '{0}'")]
pub struct UnknownAddressType(pub String);

impl FromStr for AddressType {
    type Err = UnknownAddressType;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or_else(|| UnknownAddressType(text.to_owned()))
    }
}

/// Receiving addresses (`/0/*`) or change (`/1/*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Branch {
    External,
    Change,
}

impl Branch {
    pub const ALL: [Self; 2] = [Self::External, Self::Change];

    pub const fn number(self) -> u32 {
        match self {
            Self::External => 0,
            Self::Change => 1,
        }
    }

    pub const fn is_change(self) -> bool {
        matches!(self, Self::Change)
    }
}

/// The account key of one address type, as the quorum made it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountXpub {
    pub address_type: AddressType,
    /// Fingerprint of the group key at the root of `path`.
    pub fingerprint: Fingerprint,
    /// From the group key to the account, all unhardened: `m/84/1/0`.
    pub path: DerivationPath,
    pub xpub: Xpub,
}

/// One chain of scripts: an address type and a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChainId {
    pub address_type: AddressType,
    pub branch: Branch,
}

impl ChainId {
    pub const fn new(address_type: AddressType, branch: Branch) -> Self {
        Self { address_type, branch }
    }

    /// All eight, receiving before change.
    pub fn all() -> impl Iterator<Item = Self> {
        Branch::ALL
            .into_iter()
            .flat_map(|branch| AddressType::ALL.into_iter().map(move |address_type| Self::new(address_type, branch)))
    }
}

/// One key of the wallet: its chain and its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId {
    pub chain: ChainId,
    pub index: u32,
}

/// All that is public about one key of the wallet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyInfo {
    pub id: KeyId,
    pub fingerprint: Fingerprint,
    /// From the group key: account path, branch, index.
    pub path: DerivationPath,
    pub public_key: PublicKey,
    pub script: ScriptBuf,
}

impl KeyInfo {
    pub fn address_type(&self) -> AddressType {
        self.id.chain.address_type
    }

    pub fn branch(&self) -> Branch {
        self.id.chain.branch
    }

    pub fn index(&self) -> u32 {
        self.id.index
    }

    /// `m/84/1/0/0/5`.
    pub fn hdkeypath(&self) -> String {
        let mut text = String::from("m");
        for child in self.path.into_iter() {
            text.push('/');
            text.push_str(&child.to_string());
        }
        text
    }

    /// The key before any taproot tweak.
    pub fn internal_key(&self) -> XOnlyPublicKey {
        self.public_key.x_only_public_key().0
    }

    /// The witness program inside P2SH, where there is one.
    pub fn redeem_script(&self) -> Option<ScriptBuf> {
        (self.address_type() == AddressType::P2shSegwit)
            .then(|| ScriptBuf::new_p2wpkh(&CompressedPublicKey(self.public_key).wpubkey_hash()))
    }

    pub fn address(&self, network: Network) -> Option<Address> {
        Address::from_script(&self.script, network).ok()
    }
}
