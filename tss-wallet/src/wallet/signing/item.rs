//! What one input has the quorum sign: its key, its sighash type and its sighash. Source: BIP143, BIP341.

use bitcoin::sighash::{EcdsaSighashType, Prevouts, SighashCache, TapSighashType};
use bitcoin::{Transaction, TxOut};

use crate::keys::{AddressType, KeyInfo};

/// The sighash type of one signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SighashKind {
    Ecdsa(EcdsaSighashType),
    Taproot(TapSighashType),
}

/// One signature to be made: which input, by which key, over what.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SigningItem {
    /// Position of the input in the transaction; 0 for a signed message.
    pub input: usize,
    pub key: KeyInfo,
    /// The 32 bytes to sign: a sighash.
    pub message: [u8; 32],
    pub sighash: SighashKind,
}

/// A sighash type that Core does not know by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0:#04x} is not a valid sighash parameter.")]
pub struct UnknownSighash(pub u8);

/// A sighash type as asked for: 0 is taproot's default and stands for ALL elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SighashChoice(u8);

impl SighashChoice {
    pub const DEFAULT: Self = Self(0);

    pub fn new(byte: u8) -> Result<Self, UnknownSighash> {
        TapSighashType::from_consensus_u8(byte).map(|_| Self(byte)).map_err(|_| UnknownSighash(byte))
    }

    pub const fn byte(self) -> u8 {
        self.0
    }

    /// `SIGHASH_SINGLE`, alone or with `ANYONECANPAY`.
    pub const fn is_single(self) -> bool {
        self.0 & 0x7f == 3
    }

    pub fn kind(self, address_type: AddressType) -> SighashKind {
        match address_type {
            AddressType::Bech32m => {
                SighashKind::Taproot(TapSighashType::from_consensus_u8(self.0).unwrap_or(TapSighashType::Default))
            }
            _ => SighashKind::Ecdsa(EcdsaSighashType::from_consensus(u32::from(if self.0 == 0 { 1 } else { self.0 }))),
        }
    }
}

/// Makes the item of one input of ours; `None` where nothing can be signed: SINGLE without its output, or a taproot
/// input while another input's coin is unknown.
pub(crate) fn item_for(
    cache: &mut SighashCache<&Transaction>,
    input: usize,
    coin: &TxOut,
    all_coins: Option<&[TxOut]>,
    key: KeyInfo,
    choice: SighashChoice,
) -> Option<SigningItem> {
    if choice.is_single() && input >= cache.transaction().output.len() {
        return None;
    }
    let sighash = choice.kind(key.address_type());
    let message = match sighash {
        SighashKind::Taproot(kind) => {
            let coins = Prevouts::All(all_coins?);
            *AsRef::<[u8; 32]>::as_ref(&cache.taproot_key_spend_signature_hash(input, &coins, kind).ok()?)
        }
        SighashKind::Ecdsa(kind) => match key.redeem_script() {
            Some(program) => *cache.p2wpkh_signature_hash(input, &program, coin.value, kind).ok()?.as_ref(),
            None if key.address_type() == AddressType::Bech32 => {
                *cache.p2wpkh_signature_hash(input, &key.script, coin.value, kind).ok()?.as_ref()
            }
            None => *cache.legacy_signature_hash(input, &key.script, kind.to_u32()).ok()?.as_ref(),
        },
    };
    Some(SigningItem { input, key, message, sighash })
}
