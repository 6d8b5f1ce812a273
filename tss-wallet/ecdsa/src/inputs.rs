//! What a signer brings to a session.

use std::collections::BTreeMap;

use k256::Scalar;
use secp256k1::PublicKey;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use crate::bits::Row;
use crate::hash::{BINDING, Hash};
use crate::{COLUMNS, Error, Received};

/// The most items of one session.
pub const MAX_ITEMS: usize = 128;

pub(crate) type Seed = [u8; 32];

/// One signature to make.
pub struct Item {
    /// P.
    pub public_key: PublicKey,
    /// z: the hash that is signed.
    pub message: [u8; 32],
    /// y: this signer's Shamir share of the private key.
    pub share: Zeroizing<Scalar>,
}

/// The long-lived secrets that a signer holds for one peer.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct PairKeys {
    pub(crate) zero_seed: Seed,
    pub(crate) delta: Row,
    /// As the OT sender: the seed that each bit of Δ selects.
    pub(crate) selected: Vec<Seed>,
    /// As the OT receiver: both seeds of each column.
    pub(crate) offered: [Vec<Seed>; 2],
}

impl PairKeys {
    /// `delta` and `selected` are this signer's as the OT sender, and `offered` as the OT receiver. Returns `None` unless each
    /// list has 256 entries.
    #[must_use]
    pub fn new(
        zero_seed: &[u8; 32],
        delta: &[bool],
        selected: &[[u8; 32]],
        offered: [&[[u8; 32]]; 2],
    ) -> Option<Box<Self>> {
        if [delta.len(), selected.len(), offered[0].len(), offered[1].len()] != [COLUMNS; 4] {
            return None;
        }
        let (selected, offered) = (selected.to_vec(), offered.map(<[Seed]>::to_vec));
        let mut keys = Box::new(Self { zero_seed: *zero_seed, delta: Row::default(), selected, offered });
        for (l, bit) in delta.iter().enumerate() {
            keys.delta[l / 8] |= u8::from(*bit) << (l % 8);
        }
        Some(keys)
    }
}

/// One signer's inputs.
pub struct Session {
    /// Whatever else the signers must agree on, with a fresh session id.
    pub context: [u8; 32],
    /// This signer's index.
    pub me: u8,
    /// The other signers by their index. Boxed, so that moving an entry leaves no copy of a secret.
    pub peers: BTreeMap<u8, Box<PairKeys>>,
    /// The same keys and messages, in the same order, for all signers.
    pub items: Vec<Item>,
}

impl Session {
    /// Checks the inputs, and returns b.
    pub(crate) fn binding(&self) -> Result<Hash, Error> {
        let mut signers: Vec<u8> = self.peers.keys().copied().chain([self.me]).collect();
        signers.sort_unstable();
        let has_signers = signers.len() > 1 && signers[0] > 0 && !self.peers.contains_key(&self.me);
        if !has_signers || !(1..=MAX_ITEMS).contains(&self.items.len()) {
            return Err(Error::Inputs);
        }
        let keys: Vec<u8> = self.items.iter().flat_map(|item| item.public_key.serialize()).collect();
        let messages: Vec<u8> = self.items.iter().flat_map(|item| item.message).collect();
        Ok(BINDING.hash(&[&self.context, &signers, &keys, &messages]))
    }

    /// λ.
    pub(crate) fn lagrange_coefficient(&self) -> Result<Scalar, Error> {
        let scalar = |index: u8| Scalar::from(u32::from(index));
        let numerator: Scalar = self.peers.keys().map(|peer| scalar(*peer)).product();
        let denominator: Scalar = self.peers.keys().map(|peer| scalar(*peer) - scalar(self.me)).product();
        Option::<Scalar>::from(denominator.invert()).map(|inverse| numerator * inverse).ok_or(Error::Inputs)
    }
}

/// Each peer's message, in the order of the peers. Every one must have this length.
pub(crate) fn messages_of<'a>(
    peers: impl Iterator<Item = u8>,
    received: &Received<'a>,
    length: usize,
) -> Result<Vec<&'a [u8]>, Error> {
    let message =
        |peer| received.get(&peer).copied().filter(|bytes| bytes.len() == length).ok_or(Error::Malformed(peer));
    peers.map(message).collect()
}
