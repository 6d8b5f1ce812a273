//! Lagrange interpolation of t shares at zero. This is the only code of Keyless that makes a whole private key (ADR 32).

use std::collections::BTreeMap;

use bitcoin::secp256k1::{PublicKey, SecretKey};
use k256::Scalar;
use k256::elliptic_curve::PrimeField as _;

use crate::epoch::{Epoch, Share, ShareKind, public_key};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReconstructError {
    #[error("the keys need the shares of {threshold} members, and this is {given}. Add {} more of epoch {epoch}", threshold - given)]
    TooFew { given: usize, threshold: usize, epoch: u32 },
    #[error("the shares do not give the wallet's public key, so the public data is wrong. Use another backup or sheet")]
    WrongKey,
}

pub struct Keys {
    pub roots: [SecretKey; 2],
    /// Empty unless t of the shares are backups.
    pub imported: BTreeMap<PublicKey, SecretKey>,
}

/// Returns the secret only if it is the private key of `expected`.
fn interpolate(points: &[(u8, SecretKey)], expected: &PublicKey) -> Option<SecretKey> {
    let x = |index: &u8| Scalar::from(u64::from(*index));
    let mut sum = Scalar::ZERO;
    for (index, share) in points {
        let mut term: Scalar = Option::from(Scalar::from_repr(share.secret_bytes().into()))?;
        for (other, _) in points.iter().filter(|(other, _)| other != index) {
            term *= x(other) * Option::<Scalar>::from((x(other) - x(index)).invert())?;
        }
        sum += term;
    }
    SecretKey::from_slice(&sum.to_bytes()).ok().filter(|secret| public_key(secret) == *expected)
}

// A test looks for this symbol in the other programs.
#[inline(never)]
pub fn reconstruct_keys(epoch: &Epoch, shares: &[Share]) -> Result<Keys, ReconstructError> {
    let threshold = usize::from(epoch.threshold);
    let members: BTreeMap<u8, [SecretKey; 2]> = shares.iter().map(|share| (share.index, share.roots)).collect();
    if members.len() < threshold {
        return Err(ReconstructError::TooFew { given: members.len(), threshold, epoch: epoch.number });
    }
    let root = |scheme: usize| {
        let points: Vec<_> = members.iter().map(|(index, roots)| (*index, roots[scheme])).collect();
        interpolate(&points, &epoch.roots[scheme].key).ok_or(ReconstructError::WrongKey)
    };
    let mut imported = BTreeMap::new();
    for (position, key) in epoch.imported.public_shares.keys().enumerate() {
        let point = |share: &Share| match &share.kind {
            ShareKind::Backup { imported, .. } => Some((share.index, *imported.get(position)?)),
            ShareKind::Paper => None,
        };
        let points: Vec<_> = shares.iter().filter_map(point).collect();
        if points.len() >= threshold {
            imported.insert(*key, interpolate(&points, key).ok_or(ReconstructError::WrongKey)?);
        }
    }
    Ok(Keys { roots: [root(0)?, root(1)?], imported })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn scalar(value: u8) -> SecretKey {
        SecretKey::from_slice(&Scalar::from(u64::from(value)).to_bytes()).unwrap()
    }

    #[test]
    fn only_enough_correct_points_give_a_key() {
        let point = |x: u8| (x, scalar(7 + 3 * x + 2 * x * x));
        let expected = public_key(&scalar(7));
        assert_eq!(interpolate(&[point(5), point(1), point(3)], &expected), Some(scalar(7)));
        assert_eq!(interpolate(&[point(1), point(3)], &expected), None);
        assert_eq!(interpolate(&[point(5), point(1), (3, scalar(9))], &expected), None);
    }
}
