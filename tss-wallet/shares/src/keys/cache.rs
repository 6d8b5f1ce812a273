//! Remembers recent BIP32 steps and taproot tweaks, each of which costs a curve multiplication.
//!
//! A member derives a key to check a request and again to sign it, and every request begins with the same account path. An
//! entry holds public values only, and is found by all the inputs of its derivation, so wallets share the tables.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bitcoin::bip32::{ChildNumber, Xpub};
use bitcoin::{TapNodeHash, TapTweakHash};
use secp256k1::{Parity, SECP256K1, XOnlyPublicKey};

/// Twice the inputs of the largest signing request.
const CAPACITY: usize = 4_000;

static CHILDREN: Cache<([u8; 78], u32), Xpub> = Cache::new();
static OUTPUT_KEYS: Cache<TapTweakHash, (XOnlyPublicKey, Parity)> = Cache::new();

/// An unhardened child. `None` where BIP32 has no key.
pub fn child(parent: &Xpub, number: ChildNumber) -> Option<Xpub> {
    CHILDREN.get_or_derive((parent.encode(), number.into()), || parent.ckd_pub(SECP256K1, number).ok())
}

/// The BIP341 output key of an internal key.
pub fn output_key(internal: XOnlyPublicKey, merkle_root: Option<TapNodeHash>) -> Option<(XOnlyPublicKey, Parity)> {
    let tweak = TapTweakHash::from_key_and_tweak(internal, merkle_root);
    OUTPUT_KEYS.get_or_derive(tweak, || internal.add_tweak(SECP256K1, &tweak.to_scalar()).ok())
}

/// A table that is emptied when it is full.
#[derive(Debug)]
pub struct Cache<K, V>(Mutex<BTreeMap<K, V>>);

impl<K: Ord, V: Clone> Default for Cache<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V: Clone> Cache<K, V> {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub fn get_or_derive(&self, key: K, derive: impl FnOnce() -> Option<V>) -> Option<V> {
        let entries = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = entries().get(&key) {
            return Some(known.clone());
        }
        let derived = derive()?;
        let mut entries = entries();
        if entries.len() >= CAPACITY {
            entries.clear();
        }
        entries.insert(key, derived.clone());
        Some(derived)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bitcoin::NetworkKind;
    use bitcoin::hashes::Hash;
    use bitcoin::key::TapTweak;
    use secp256k1::PublicKey;

    use super::*;

    #[test]
    fn a_key_is_derived_once_until_the_cache_is_full() {
        let cache = Cache::new();
        let is_derived = |index: usize| {
            let mut derived = false;
            let found = cache.get_or_derive(index, || {
                derived = true;
                Some(index)
            });
            assert_eq!(found, Some(index));
            derived
        };
        assert!((0..CAPACITY).all(is_derived));
        assert!(!(0..CAPACITY).any(is_derived));
        assert_eq!([CAPACITY, CAPACITY, 0].map(is_derived), [true, false, true]);
    }

    #[test]
    fn derivations_that_differ_in_one_input_do_not_share_an_entry() {
        let first = Xpub {
            network: NetworkKind::Test,
            depth: 0,
            parent_fingerprint: [0; 4].into(),
            child_number: 0.into(),
            public_key: PublicKey::from_slice(&[2; 33]).unwrap(),
            chain_code: [0; 32].into(),
        };
        let negated = Xpub { public_key: first.public_key.negate(SECP256K1), ..first };
        for parent in [first, negated, Xpub { chain_code: [1; 32].into(), ..first }, first] {
            for number in [0, 1].map(ChildNumber::from) {
                let expected = parent.ckd_pub(SECP256K1, number).unwrap();
                assert_eq!(child(&parent, number), Some(expected));
                for root in [None, Some(TapNodeHash::all_zeros())] {
                    let (key, parity) = expected.to_x_only_pub().tap_tweak(SECP256K1, root);
                    assert_eq!(output_key(expected.to_x_only_pub(), root), Some((key.into(), parity)));
                }
            }
        }
    }
}
