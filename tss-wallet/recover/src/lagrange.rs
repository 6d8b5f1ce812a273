//! Lagrange coefficients, and interpolation of public shares. Nothing here is secret.

use bitcoin::secp256k1::{self, PublicKey};
use k256::Scalar;

use crate::epoch::CURVE;

/// The weight of the point `index` in the polynomial's value at `at`.
pub fn coefficient<T>(points: &[(u8, T)], index: u8, at: u8) -> Option<Scalar> {
    let x = |index: u8| Scalar::from(u64::from(index));
    let (mut numerator, mut denominator) = (Scalar::ONE, Scalar::ONE);
    for (other, _) in points.iter().filter(|(other, _)| *other != index) {
        numerator *= x(*other) - x(at);
        denominator *= x(*other) - x(index);
    }
    Some(numerator * Option::<Scalar>::from(denominator.invert())?)
}

/// The public share of member `at`, or the root's key for 0, from t others of them.
pub fn public_point(points: &[(u8, PublicKey)], at: u8) -> Option<PublicKey> {
    let term = |(index, point): &(u8, PublicKey)| {
        let weight = secp256k1::Scalar::from_be_bytes(coefficient(points, *index, at)?.to_bytes().into()).ok()?;
        point.mul_tweak(&*CURVE, &weight).ok()
    };
    let terms: Vec<PublicKey> = points.iter().map(term).collect::<Option<_>>()?;
    PublicKey::combine_keys(&Vec::from_iter(&terms)).ok()
}
