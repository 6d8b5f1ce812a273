//! Lagrange interpolation of t shares at zero. This is the only code of Keyless that makes a whole private key (ADR 32).

use std::collections::BTreeMap;

use bitcoin::secp256k1::{PublicKey, SecretKey};
use k256::Scalar;
use k256::elliptic_curve::PrimeField as _;

use crate::epoch::{Epoch, Evidence, SCHEMES, Share, ShareKind, public_key};
use crate::lagrange;
use crate::words::LISTS;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReconstructError {
    #[error("the keys need the shares of {threshold} members, and this is {given}. Add {} more of epoch {epoch}", threshold - given)]
    TooFew { given: usize, threshold: usize, epoch: u32 },
    #[error("the shares do not give the wallet's public key, so the public data is wrong. Use another backup or sheet")]
    WrongKey,
    #[error(
        "the papers do not confirm the sheet's {0} key and chain code. Compare those, its statement, and word 24 of each \
         list {1} with the paper, or add another sheet or a backup"
    )]
    Unconfirmed(&'static str, char),
}

pub struct Keys {
    pub roots: [SecretKey; 2],
    /// Those of which t backups have a share.
    pub imported: BTreeMap<PublicKey, SecretKey>,
}

/// Returns the secret only if it is the private key of `expected`.
fn interpolate(points: &[(u8, SecretKey)], expected: &PublicKey) -> Option<SecretKey> {
    let mut sum = Scalar::ZERO;
    for (index, share) in points {
        sum += Option::<Scalar>::from(Scalar::from_repr(share.secret_bytes().into()))?
            * lagrange::coefficient(points, *index, 0)?;
    }
    SecretKey::from_slice(&sum.to_bytes()).ok().filter(|secret| public_key(secret) == *expected)
}

/// One secret of each member that has it.
fn points(shares: &[Share], secret: impl Fn(&Share) -> Option<SecretKey>) -> Vec<(u8, SecretKey)> {
    let members: BTreeMap<u8, SecretKey> =
        shares.iter().filter_map(|share| Some((share.index, secret(share)?))).collect();
    members.into_iter().collect()
}

/// The number of members' shares of the root that has the fewest.
pub fn fewest_shares(shares: &[Share]) -> usize {
    let [ecdsa, schnorr] = [0, 1].map(|scheme| points(shares, |share| share.roots[scheme]).len());
    ecdsa.min(schnorr)
}

fn imported_points(epoch: &Epoch, shares: &[Share], position: usize) -> Option<Vec<(u8, SecretKey)>> {
    Some(points(shares, |share| *share.imported.get(position)?))
        .filter(|points| points.len() >= usize::from(epoch.threshold))
}

pub fn has_imported_keys(epoch: &Epoch, shares: &[Share]) -> bool {
    (0..epoch.imported_count).all(|position| imported_points(epoch, shares, position).is_some())
}

/// A wrong chain code would give valid keys of another wallet. A list whose binding disagrees with it may only be misread, so
/// other lists can outvote it: the more of them, the less else vouches for the root.
pub fn confirm_roots(epoch: &Epoch, shares: &[Share]) -> Result<(), ReconstructError> {
    for (scheme, (name, list)) in SCHEMES.into_iter().zip(LISTS).enumerate() {
        let votes = |vote: bool| {
            let has_vote =
                |share: &Share| matches!(share.kind, ShareKind::Paper { bindings } if bindings[scheme] == Some(vote));
            points(shares, |share| share.roots[scheme].filter(|_| has_vote(share))).len()
        };
        let needed = match (epoch.evidence, votes(false)) {
            (Evidence::Interpolation, _) | (Evidence::CheckBytes, 1..) => 2,
            (Evidence::Checksum, 1..) => 1,
            _ => 0,
        };
        if votes(true) < needed {
            return Err(ReconstructError::Unconfirmed(name, list));
        }
    }
    Ok(())
}

// A test looks for this symbol in the other programs.
#[inline(never)]
pub fn reconstruct_keys(epoch: &Epoch, shares: &[Share]) -> Result<Keys, ReconstructError> {
    let (given, threshold) = (fewest_shares(shares), usize::from(epoch.threshold));
    if given < threshold {
        return Err(ReconstructError::TooFew { given, threshold, epoch: epoch.number });
    }
    confirm_roots(epoch, shares)?;
    let root = |scheme: usize| {
        let points = points(shares, |share| share.roots[scheme]);
        interpolate(&points, &epoch.roots[scheme].key).ok_or(ReconstructError::WrongKey)
    };
    let mut imported = BTreeMap::new();
    for (position, key) in epoch.imported.public_shares.keys().enumerate() {
        if let Some(points) = imported_points(epoch, shares, position) {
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
