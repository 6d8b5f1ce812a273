//! FROST's scalars: their encoding, and the operations on secret ones. Both nonces and signing use them.

use frost_secp256k1_tr::{Ciphersuite, Field, Secp256K1ScalarField, Secp256K1Sha256TR as Suite};
use secp256k1::{PublicKey, SECP256K1, SecretKey};
use zeroize::Zeroizing;

use super::SignError;
use crate::keys::{KeyShare, SharedKey};

pub(super) type Scalar = <Secp256K1ScalarField as Field>::Scalar;

pub(super) const SHARE_BYTES: usize = 32;

/// This member's share of a key, in the FROST crate's scalar type.
pub(super) fn secret_share(share: &KeyShare, key: &SharedKey) -> Result<Zeroizing<Scalar>, SignError> {
    let secret = key.secret_share(share).ok_or_else(SignError::no_share)?;
    let bytes = Zeroizing::new(<[u8; SHARE_BYTES]>::from(secret.to_bytes()));
    scalar(&bytes).map(Zeroizing::new).ok_or_else(|| SignError::own("its share is not a scalar"))
}

/// A nonce from 32 random bytes, hedged with a secret.
pub(super) fn derive_nonce(random: &[u8; 32], secret: &Scalar) -> Scalar {
    let secret = Zeroizing::new(scalar_bytes(secret));
    Suite::H3(&Zeroizing::new([random.as_slice(), secret.as_slice()].concat()))
}

/// Takes constant time. `None` for zero.
pub(super) fn times_generator(factor: &Scalar) -> Option<PublicKey> {
    let mut key = SecretKey::from_slice(Zeroizing::new(scalar_bytes(factor)).as_slice()).ok()?;
    let point = key.public_key(SECP256K1);
    key.non_secure_erase();
    Some(point)
}

/// `None` unless the number is below the group order.
pub(super) fn scalar(bytes: &[u8; SHARE_BYTES]) -> Option<Scalar> {
    Secp256K1ScalarField::deserialize(bytes).ok()
}

pub(super) fn scalar_bytes(scalar: &Scalar) -> [u8; SHARE_BYTES] {
    Secp256K1ScalarField::serialize(scalar)
}
