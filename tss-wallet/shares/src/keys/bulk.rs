//! BIP32 steps and taproot tweaks for a wallet's thousands of scripts, in half the time of the `bitcoin` crate's.
//!
//! Both add t·G to a key. Here libsecp256k1 sums stored multiples of G, one for each digit of t, which saves all doublings. The
//! time depends on t, as it does in the library: t comes from public keys alone.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use bitcoin::bip32::{ChildNumber, Xpub};
use bitcoin::{TapNodeHash, TapTweakHash};
use secp256k1::{Parity, PublicKey, SECP256K1, Scalar, SecretKey, XOnlyPublicKey, constants};

const DIGIT_BITS: usize = 6;
const DIGITS: usize = 256_usize.div_ceil(DIGIT_BITS);
/// A process derives this many keys without the table, which takes as long to build as 300 of them.
const TABLE_FROM: usize = 100;

/// Row i holds d·2^(6i)·G for each digit d from 1 up. It takes 173 kB.
static MULTIPLES: LazyLock<Option<Vec<Vec<PublicKey>>>> = LazyLock::new(|| {
    let mut unit = SecretKey::from_slice(&constants::ONE).ok()?.public_key(SECP256K1);
    let mut rows = Vec::with_capacity(DIGITS);
    for _ in 0..DIGITS {
        let mut row = Vec::with_capacity(1 << DIGIT_BITS);
        let mut multiple = unit;
        for _ in 1..1 << DIGIT_BITS {
            row.push(multiple);
            multiple = multiple.combine(&unit).ok()?;
        }
        rows.push(row);
        unit = multiple;
    }
    Some(rows)
});

/// The key of an unhardened child. `None` where BIP32 has no key.
pub fn child(parent: &Xpub, number: ChildNumber) -> Option<PublicKey> {
    let (tweak, _) = parent.ckd_pub_tweak(number).ok()?;
    add_tweak(&parent.public_key, &tweak.into())
}

/// The BIP341 output key of an internal key.
pub fn output_key(internal: &PublicKey, merkle_root: Option<TapNodeHash>) -> Option<XOnlyPublicKey> {
    let (x_only, parity) = internal.x_only_public_key();
    let even = if parity == Parity::Even { *internal } else { internal.negate(SECP256K1) };
    let tweak = TapTweakHash::from_key_and_tweak(x_only, merkle_root).to_scalar();
    Some(add_tweak(&even, &tweak)?.x_only_public_key().0)
}

fn add_tweak(key: &PublicKey, tweak: &Scalar) -> Option<PublicKey> {
    static DERIVED: AtomicUsize = AtomicUsize::new(0);
    if DERIVED.fetch_add(1, Ordering::Relaxed) < TABLE_FROM {
        key.add_exp_tweak(SECP256K1, tweak).ok()
    } else {
        add_multiples(key, tweak)
    }
}

fn add_multiples(key: &PublicKey, tweak: &Scalar) -> Option<PublicKey> {
    let bytes = tweak.to_le_bytes();
    let byte = |at: usize| usize::from(bytes.get(at).copied().unwrap_or(0));
    let mut terms = Vec::with_capacity(1 + DIGITS);
    terms.push(key);
    for (position, row) in MULTIPLES.as_ref()?.iter().enumerate() {
        let bit = position * DIGIT_BITS;
        let digit = ((byte(bit / 8) | (byte(bit / 8 + 1) << 8)) >> (bit % 8)) % (1 << DIGIT_BITS);
        terms.extend(digit.checked_sub(1).map(|index| &row[index]));
    }
    PublicKey::combine_keys(&terms).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bitcoin::NetworkKind;
    use bitcoin::bip32::Xpriv;
    use bitcoin::hashes::Hash;
    use bitcoin::key::TapTweak;

    use super::*;

    #[test]
    fn children_and_output_keys_are_the_librarys_with_and_without_the_table() {
        let parent = Xpub::from_priv(SECP256K1, &Xpriv::new_master(NetworkKind::Test, &[7; 32]).unwrap());
        for number in (0..1_000).map(ChildNumber::from) {
            let expected = parent.ckd_pub(SECP256K1, number).unwrap();
            assert_eq!(child(&parent, number), Some(expected.public_key));
            for root in [None, Some(TapNodeHash::all_zeros())] {
                let (key, _) = expected.to_x_only_pub().tap_tweak(SECP256K1, root);
                assert_eq!(output_key(&expected.public_key, root), Some(key.into()));
            }
        }
        assert_eq!(child(&parent, ChildNumber::from_hardened_idx(0).unwrap()), None);
    }

    /// With G as the key, the sums include doublings, and the largest tweak gives the point at infinity.
    #[test]
    fn every_stored_multiple_and_the_extreme_tweaks_give_the_librarys_sum() {
        let generator = SecretKey::from_slice(&constants::ONE).unwrap().public_key(SECP256K1);
        let mut tweaks = vec![Scalar::ZERO, Scalar::MAX];
        for first_bit in (0..256).step_by(DIGIT_BITS) {
            for digit in 1..1_usize << DIGIT_BITS {
                let mut bytes = [0; 32];
                for bit in (first_bit..256).take(DIGIT_BITS).filter(|bit| (digit >> (bit - first_bit)) & 1 == 1) {
                    bytes[bit / 8] |= 1 << (bit % 8);
                }
                tweaks.push(Scalar::from_le_bytes(bytes).unwrap());
            }
        }
        for tweak in tweaks {
            assert_eq!(add_multiples(&generator, &tweak), generator.add_exp_tweak(SECP256K1, &tweak).ok());
        }
        assert_eq!(add_multiples(&generator, &Scalar::MAX), None);
    }
}
