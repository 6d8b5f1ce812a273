//! The recovery key as 24 words, and its public key as text.

use std::fmt;
use std::str::FromStr;

use bip39::{Language, Mnemonic};
use bitcoin::bech32::primitives::decode::CheckedHrpstring;
use bitcoin::bech32::{self, Bech32m, Hrp};
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::hex::DisplayHex as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

pub const WORD_COUNT: usize = 24;
/// In BIP39's English list, this many letters identify a word.
const DISTINCT_LETTERS: usize = 4;
const PREFIX: Hrp = Hrp::parse_unchecked("backupkey");

/// An X25519 secret key. Zeroized on drop.
pub struct RecoveryKey(pub(crate) crypto_box::SecretKey);

impl RecoveryKey {
    pub fn from_entropy(entropy: &[u8; 32]) -> Self {
        Self(crypto_box::SecretKey::from_bytes(*entropy))
    }

    /// BIP39's encoding of the secret key.
    pub fn words(&self) -> Vec<&'static str> {
        let entropy = Zeroizing::new(self.0.to_bytes());
        Mnemonic::from_entropy(entropy.as_slice()).iter().flat_map(Mnemonic::words).collect()
    }

    pub fn backup_key(&self) -> BackupKey {
        BackupKey(self.0.public_key().to_bytes())
    }
}

/// The position of a typed word in the word list.
pub(crate) fn word_index(typed: &str) -> Option<usize> {
    let is_meant = |word: &&str| *word == typed || (typed.len() >= DISTINCT_LETTERS && word.starts_with(typed));
    Language::English.word_list().iter().position(is_meant)
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupKeyError {
    #[error(
        "it looks like the secret words. Keep those off this machine, and give the line that starts with backupkey1"
    )]
    Words,
    #[error(
        "it is mistyped or cut off. Copy the line that keyless-recover --new-key printed, which starts with backupkey1"
    )]
    Malformed,
}

/// The public key of a [`RecoveryKey`]. Its text is Bech32m.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupKey(pub(crate) [u8; 32]);

impl BackupKey {
    pub fn fingerprint(&self) -> KeyFingerprint {
        let hash = sha256::Hash::hash(&self.0);
        KeyFingerprint(std::array::from_fn(|index| hash[index]))
    }
}

impl FromStr for BackupKey {
    type Err = BackupKeyError;

    fn from_str(text: &str) -> Result<Self, BackupKeyError> {
        if text.split_whitespace().filter_map(word_index).count() > WORD_COUNT / 4 {
            return Err(BackupKeyError::Words);
        }
        let checked = CheckedHrpstring::new::<Bech32m>(text.trim()).ok().filter(|checked| checked.hrp() == PREFIX);
        let bytes = checked.and_then(|checked| Vec::from_iter(checked.byte_iter()).try_into().ok());
        bytes.map(Self).ok_or(BackupKeyError::Malformed)
    }
}

impl fmt::Display for BackupKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        bech32::encode_to_fmt::<Bech32m, _>(formatter, PREFIX, &self.0).map_err(|_| fmt::Error)
    }
}

/// Names a key without revealing it: the public key is enough to write a file that the words open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyFingerprint(pub [u8; 8]);

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups = Vec::from_iter(self.0.chunks(2).map(|group| group.to_lower_hex_string()));
        formatter.write_str(&groups.join(" "))
    }
}
