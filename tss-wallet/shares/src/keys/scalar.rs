//! Secret scalars from their bytes, and their public keys.

use k256::Scalar;
use k256::elliptic_curve::PrimeField;

/// A secret times G. `None` unless the bytes are a canonical scalar other than zero.
pub(crate) fn times_generator(secret: &[u8]) -> Option<secp256k1::PublicKey> {
    let mut secret = secp256k1::SecretKey::from_slice(secret).ok()?;
    let point = secret.public_key(secp256k1::SECP256K1);
    secret.non_secure_erase();
    Some(point)
}

/// A canonical scalar.
pub(crate) fn scalar_from_bytes(bytes: &[u8]) -> Option<Scalar> {
    let repr = k256::FieldBytes::try_from(bytes).ok()?;
    Scalar::from_repr(repr).into()
}
