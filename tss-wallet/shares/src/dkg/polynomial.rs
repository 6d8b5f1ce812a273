//! Feldman sharing over secp256k1, with a polynomial published as its points f(1)·G … f(n)·G.

use k256::elliptic_curve::group::GroupEncoding;
use k256::{ProjectivePoint, PublicKey, Scalar};
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::RngCore;
use zeroize::Zeroizing;

use super::{DkgError, own};
use crate::ids::PartyIndex;
use crate::keys::scalar_from_bytes;

/// A list of scalars that is wiped on drop.
pub(crate) type Secrets = Zeroizing<Vec<Scalar>>;

/// A uniform scalar other than zero.
pub(crate) fn random_scalar(rng: &mut ChaCha20Rng) -> Scalar {
    loop {
        let mut bytes = Zeroizing::new([0; 32]);
        rng.fill_bytes(bytes.as_mut());
        match scalar_from_bytes(bytes.as_ref()) {
            Some(scalar) if scalar != Scalar::ZERO => return scalar,
            _ => {}
        }
    }
}

/// The values at 1 … n of a random polynomial of degree t−1 with this constant term.
pub(crate) fn evaluations(constant: &Scalar, threshold: u8, count: u8, rng: &mut ChaCha20Rng) -> Secrets {
    #[cfg(test)]
    let threshold = crate::keys::degree::tests::dealt_threshold(threshold);
    let mut coefficients: Secrets = Zeroizing::new(Vec::with_capacity(usize::from(threshold)));
    coefficients.push(*constant);
    coefficients.extend((1..threshold).map(|_| random_scalar(rng)));
    let at = |x: u8| {
        let x = Scalar::from(u64::from(x));
        coefficients.iter().rev().fold(Scalar::ZERO, |sum, coefficient| sum * x + coefficient)
    };
    Zeroizing::new((1..=count).map(at).collect())
}

pub(crate) fn point_of(value: &Scalar) -> Result<PublicKey, DkgError> {
    PublicKey::from_affine(ProjectivePoint::mul_by_generator(value).to_affine()).map_err(|_| own("a fragment of zero"))
}

pub(crate) fn points_of(values: &[Scalar]) -> Result<Vec<PublicKey>, DkgError> {
    values.iter().map(point_of).collect()
}

/// The compressed points one after the other, for hashing.
pub(crate) fn flatten(points: &[PublicKey]) -> Vec<u8> {
    points.iter().flat_map(|point| point.as_affine().to_bytes()).collect()
}

/// Whether a fragment is the polynomial's value at an index.
pub(crate) fn is_at(points: &[PublicKey], at: PartyIndex, fragment: &[u8]) -> bool {
    let point = points.get(at.position()).map(PublicKey::to_projective);
    let value = scalar_from_bytes(fragment).map(Zeroizing::new);
    value.is_some_and(|value| point == Some(ProjectivePoint::mul_by_generator(&value)))
}

/// Checks the number and degree of a dealer's points, and returns f(0)·G.
pub(crate) fn constant_term(
    dealer: PartyIndex,
    points: &[PublicKey],
    threshold: u8,
    count: u8,
) -> Result<ProjectivePoint, DkgError> {
    if points.len() != usize::from(count) {
        return Err(DkgError::Malformed { culprit: dealer });
    }
    let points: Vec<ProjectivePoint> = points.iter().map(PublicKey::to_projective).collect();
    crate::keys::interpolate(&points, threshold).ok_or_else(|| DkgError::InvalidShare {
        culprit: dealer,
        what: "the dealt points are not on a polynomial of the right degree".to_owned(),
    })
}

pub(crate) fn public_key(point: &ProjectivePoint) -> Result<secp256k1::PublicKey, DkgError> {
    secp256k1::PublicKey::from_slice(&point.to_affine().to_bytes()).map_err(|_| own("a public share is no point"))
}

/// The public shares: the sum of all dealers' points at each index.
pub(crate) fn public_shares<'a>(
    dealt: impl Iterator<Item = &'a [PublicKey]>,
    count: u8,
) -> Result<Vec<secp256k1::PublicKey>, DkgError> {
    let mut sums = vec![ProjectivePoint::IDENTITY; usize::from(count)];
    for points in dealt {
        sums.iter_mut().zip(points).for_each(|(sum, point)| *sum += point.as_affine());
    }
    sums.iter().map(public_key).collect()
}
