//! Turns a share for a high R into a share for a low one, without another message.
//!
//! With nonce k, key x and mask φ, the signers hold additive shares u of k·φ and v of x·φ, and w = m·φ + r·v. For a public
//! factor c, the shares u' = c·u and w' = m·φ + r'·v give the signature with nonce c·k and point R' = c·R. Every signer
//! takes the first c = H(sign id, R, counter) whose R' is low. ADR 22 has the security argument.
//!
//! Only one of w and w' may ever be released: together they reveal this member's φ and v.

use dkls23_secp256k1::protocols::signing::Broadcast3to4;
use k256::elliptic_curve::ops::Reduce;
use k256::{FieldBytes, Scalar};
use secp256k1::{PublicKey, SECP256K1};
use zeroize::Zeroizing;

use super::item::Item;
use super::shares::{Partial, x_of};
use crate::ids::tagged_hash;
use crate::sign::SignError;

/// Whether r needs no padding byte in DER.
pub fn is_low(point: &PublicKey) -> bool {
    x_of(point)[0] < 0x80
}

/// The share for a low R. Consumes the original.
pub(super) fn rerandomize(item: &Item, partial: Partial) -> Result<Partial, SignError> {
    lower(&item.data.sign_id, &item.data.message_hash, partial)
        .ok_or_else(|| SignError::Unattributed("no low R was found".to_owned()))
}

/// `None` with probability 2⁻²⁵⁵.
fn lower(sign_id: &[u8], message: &[u8; 32], partial: Partial) -> Option<Partial> {
    if is_low(&partial.point) {
        return Some(partial);
    }
    let (factor, point) = first_low_multiple(sign_id, &partial.point)?;
    let ratio = reduce(x_of(&point)) * Option::<Scalar>::from(reduce(x_of(&partial.point)).invert())?;
    let masked_message = Zeroizing::new(reduce(*message) * *partial.mask);
    let share =
        Broadcast3to4 { u: factor * partial.share.u, w: *masked_message + (partial.share.w - *masked_message) * ratio };
    Some(Partial { point, share, mask: partial.mask })
}

/// Runs in variable time: all signers know its inputs.
fn first_low_multiple(sign_id: &[u8], point: &PublicKey) -> Option<(Scalar, PublicKey)> {
    (0..=u8::MAX).find_map(|counter| {
        let factor = tagged_hash("keyless/signing/low-r", &[sign_id, &point.serialize(), &[counter]]);
        // Skips a hash that is zero or not below the group order.
        let multiple = point.mul_tweak(SECP256K1, &secp256k1::Scalar::from_be_bytes(factor).ok()?).ok()?;
        is_low(&multiple).then(|| (reduce(factor), multiple))
    })
}

fn reduce(bytes: [u8; 32]) -> Scalar {
    <Scalar as Reduce<FieldBytes>>::reduce(&bytes.into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn scalar(name: &str, number: u8) -> Scalar {
        reduce(tagged_hash(name, &[&[number]]))
    }

    fn point(scalar: Scalar) -> PublicKey {
        secp256k1::SecretKey::from_slice(&scalar.to_bytes()).unwrap().public_key(SECP256K1)
    }

    /// One party holds all of k, x and φ, so its share is the whole signature.
    #[test]
    fn the_new_share_is_the_share_for_the_multiplied_nonce() {
        let mut high = 0;
        for number in 0..64 {
            let [nonce, key, mask] = ["nonce", "key", "mask"].map(|name| scalar(name, number));
            // Includes the message 0 and one above the group order.
            let message = [number.wrapping_neg(); 32];
            let share_for = |nonce| (nonce * mask, (reduce(message) + reduce(x_of(&point(nonce))) * key) * mask);
            let (u, w) = share_for(nonce);
            let partial = Partial { point: point(nonce), share: Broadcast3to4 { u, w }, mask: Zeroizing::new(mask) };
            let lowered = lower(b"id", &message, partial).unwrap();

            let was_low = is_low(&point(nonce));
            let factor = if was_low { Scalar::ONE } else { first_low_multiple(b"id", &point(nonce)).unwrap().0 };
            assert!(is_low(&lowered.point));
            assert_eq!(lowered.point, point(factor * nonce));
            assert_eq!((lowered.share.u, lowered.share.w), share_for(factor * nonce));
            high += usize::from(!was_low);
        }
        assert!((16..48).contains(&high), "{high}");
    }

    #[test]
    fn the_factor_depends_on_the_sign_id_and_the_whole_point() {
        let nonce = scalar("nonce", 0);
        let factor = |id: &[u8], nonce| first_low_multiple(id, &point(nonce)).unwrap().0;
        assert_ne!(factor(b"one", nonce), factor(b"two", nonce));
        assert_ne!(factor(b"one", nonce), factor(b"one", -nonce));
    }
}
