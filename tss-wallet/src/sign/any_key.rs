//! Items that any key of a wallet signs, by either scheme. A [`SignItem`] is the special case of a generated key that signs
//! for its own address type.
//!
//! A key's Shamir shares serve both schemes, and a pair's DKLs23 state serves all keys. Start a session with
//! [`SigningSession::start_any_key`](super::SigningSession::start_any_key) or
//! [`Roast::for_any_key`](super::Roast::for_any_key). Source: BIP340, BIP341.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bitcoin::TapNodeHash;
use bitcoin::hashes::Hash;
use bitcoin::key::TapTweak;
use secp256k1::{Message, SECP256K1};

pub use super::one_round::{Expected, answer, answer_and_expect, nonce_use};
use super::parallel::{self, Cost};
use super::{
    ECDSA_ITEM_BYTES, FRAMING_BYTES, HEADER_BYTES, LENGTH_BYTES, SCHNORR_ITEM_BYTES, SCHNORR_SHARE_ROUND, SignError,
    SignItem, SignParams, Signature, Task, ecdsa, schnorr, tasks,
};
use crate::ids::{PartyIndex, SessionId, tagged_hash};
use crate::keys::{KeyRef, KeyShare, Scheme};
use crate::wallet::keychain::KeyId;

/// How a key signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignMethod {
    /// ECDSA, with low R and low S.
    Ecdsa,
    /// BIP340 under the taproot output key that has the key as its internal key.
    TweakedSchnorr {
        /// The root of the output's script tree, if it has one.
        merkle_root: Option<TapNodeHash>,
    },
    /// BIP340 under the key itself: in a taproot leaf, or for `rawtr()`.
    Schnorr,
}

impl SignMethod {
    /// The method by which a generated key signs for its own address.
    #[must_use]
    pub const fn of_address(key: KeyId) -> Self {
        match Scheme::of(key.chain.address_type) {
            Scheme::Ecdsa => Self::Ecdsa,
            Scheme::Schnorr => Self::TweakedSchnorr { merkle_root: None },
        }
    }

    /// The threshold scheme that makes the signature.
    #[must_use]
    pub const fn scheme(self) -> Scheme {
        match self {
            Self::Ecdsa => Scheme::Ecdsa,
            Self::TweakedSchnorr { .. } | Self::Schnorr => Scheme::Schnorr,
        }
    }
}

/// One signature to make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnyKeyItem {
    /// The key, before any taproot tweak.
    pub key: KeyRef,
    /// The scheme and the tweak.
    pub method: SignMethod,
    /// A sighash or a message hash.
    pub message: [u8; 32],
}

impl From<SignItem> for AnyKeyItem {
    fn from(SignItem { key, message }: SignItem) -> Self {
        Self { key: KeyRef::Generated(key), method: SignMethod::of_address(key), message }
    }
}

impl AnyKeyItem {
    pub(super) fn from_all(items: &[SignItem]) -> Vec<Self> {
        items.iter().copied().map(Self::from).collect()
    }

    pub(super) const fn scheme(&self) -> Scheme {
        self.method.scheme()
    }

    /// The key of an item that a [`SignItem`] can express. Such items are hashed as protocol 13 hashes them.
    pub(super) fn address_key(&self) -> Option<KeyId> {
        match self.key {
            KeyRef::Generated(key) if self.method == SignMethod::of_address(key) => Some(key),
            _ => None,
        }
    }

    /// A hash of key, method and message.
    pub(super) fn digest(&self) -> [u8; 32] {
        // Each form of the key and of the method has its own length.
        let key = match self.key {
            KeyRef::Generated(key) => key_bytes(key),
            KeyRef::Imported(key) => {
                let step = key.child.map(|step| [&step.chain_code[..], &step.index.to_be_bytes()].concat());
                [&key.dealt.serialize()[..], &step.unwrap_or_default()].concat()
            }
        };
        let (method, merkle_root): (u8, &[u8]) = match &self.method {
            SignMethod::Ecdsa => (0, &[]),
            SignMethod::TweakedSchnorr { merkle_root } => {
                (1, merkle_root.as_ref().map_or(&[], |root| root.as_byte_array()))
            }
            SignMethod::Schnorr => (2, &[]),
        };
        tagged_hash("keyless/signing/any-key", &[&key, &[method], merkle_root, &self.message])
    }

    /// The item's part of a session's binding. No address type has the purpose 0.
    pub(super) fn binding_bytes(&self) -> Vec<u8> {
        match self.address_key() {
            Some(key) => [&key_bytes(key)[..], &self.message].concat(),
            None => [&[0][..], &self.digest()].concat(),
        }
    }
}

fn key_bytes(key: KeyId) -> Vec<u8> {
    [&[key.chain.address_type.purpose() as u8, key.chain.branch.number() as u8][..], &key.index.to_be_bytes()].concat()
}

/// What all signers of a session must agree on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnyKeyParams {
    /// Fresh for each attempt.
    pub session: SessionId,
    /// Exactly t members, this one among them.
    pub signers: Vec<PartyIndex>,
    /// What to sign, in the same order for all.
    pub items: Vec<AnyKeyItem>,
    /// Members this one must not run DKLs23 with any more; see [`SignError::Ban`].
    pub banned: BTreeSet<PartyIndex>,
}

impl From<&SignParams> for AnyKeyParams {
    fn from(SignParams { session, signers, items, banned }: &SignParams) -> Self {
        Self { session: *session, signers: signers.clone(), items: AnyKeyItem::from_all(items), banned: banned.clone() }
    }
}

/// The number of items that are signed by ECDSA.
#[must_use]
pub fn count_ecdsa(items: &[AnyKeyItem]) -> usize {
    items.iter().filter(|item| item.method == SignMethod::Ecdsa).count()
}

/// Longest payload of a message about these items, in bytes.
#[must_use]
pub fn largest_message(items: &[AnyKeyItem]) -> usize {
    let ecdsa = count_ecdsa(items);
    FRAMING_BYTES + ecdsa * ECDSA_ITEM_BYTES + (items.len() - ecdsa) * SCHNORR_ITEM_BYTES
}

/// The bytes that one signer sends to one peer over a whole [`LowR::Rerandomize`](super::LowR::Rerandomize) session about
/// these items, without envelopes. An ECDSA item takes about 82 kB, a Schnorr item 98 bytes.
#[must_use]
pub fn bytes_per_peer(items: &[AnyKeyItem]) -> usize {
    let ecdsa = count_ecdsa(items);
    let taproot = items.len() - ecdsa;
    let (mut messages, mut bytes) = (0, 0);
    for (count, rounds, of_scheme) in [
        (ecdsa, ecdsa::ROUNDS, ecdsa::bytes_per_peer(ecdsa)),
        (taproot, SCHNORR_SHARE_ROUND, schnorr::bytes_per_peer(taproot)),
    ] {
        if count > 0 {
            messages = messages.max(usize::from(rounds));
            bytes += usize::from(rounds) * LENGTH_BYTES + of_scheme;
        }
    }
    messages * HEADER_BYTES + bytes
}

/// Checks signatures that another member put together, each against its item's key.
///
/// # Errors
/// Fails unless there is exactly one valid signature for each item, made by the item's method.
pub fn verify(share: &KeyShare, items: &[AnyKeyItem], signatures: &[Signature]) -> Result<(), SignError> {
    if items.len() != signatures.len() {
        return Err(SignError::InvalidResult);
    }
    let each = tasks(share, items)?.into_iter().zip(signatures);
    let valid = parallel::map(Cost::Curve, each, |(task, signature)| is_valid(&task, signature));
    if valid.contains(&false) { Err(SignError::InvalidResult) } else { Ok(()) }
}

fn is_valid(task: &Task, signature: &Signature) -> bool {
    let (message, key) = (Message::from_digest(task.item.message), &task.child.public_key);
    match (task.item.method, signature) {
        (SignMethod::Ecdsa, Signature::Ecdsa { signature, .. }) => {
            SECP256K1.verify_ecdsa(&message, signature, key).is_ok()
        }
        (SignMethod::TweakedSchnorr { merkle_root }, Signature::Schnorr(signature)) => {
            let output = key.x_only_public_key().0.tap_tweak(SECP256K1, merkle_root).0.to_x_only_public_key();
            SECP256K1.verify_schnorr(signature, &message, &output).is_ok()
        }
        (SignMethod::Schnorr, Signature::Schnorr(signature)) => {
            SECP256K1.verify_schnorr(signature, &message, &key.x_only_public_key().0).is_ok()
        }
        _ => false,
    }
}
