//! Feldman's sharing of λᵢ·sᵢ, for both keys: each dealer's polynomial begins with its own weighted share.
//!
//! The points f(1)·G … f(n)·G are public. They must lie on a polynomial of the new degree whose value at 0 is λᵢ·Sᵢ, the
//! dealer's public share of the present epoch with its Lagrange weight; so the sum of all polynomials begins with the
//! group's private key, whoever deals, and nobody can change or lower it. A fragment that does not fit names its dealer to all.
//! Source: Feldman 1987; Desmedt and Jajodia 1997 (redistribution to new access structures).

use std::collections::BTreeMap;

use k256::Scalar;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use zeroize::{Zeroize, Zeroizing};

use super::imported_dealing::{self, ImportedDealing};
use super::params::RedealParams;
use super::wire::{Fragments, Open, Points};
use crate::dkg::DkgError;
use crate::dkg::polynomial::{self, Secrets, evaluations, flatten, is_at, points_of};
use crate::dkg::wire::encode;
use crate::ids::{MemberId, PartyIndex, tagged_hash};
use crate::keys::{KeyShare, Scheme, point, scalar_from_bytes};

/// What this member deals: its two polynomials at every new index.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Dealing {
    ecdsa: Secrets,
    schnorr: Secrets,
    pub points: Points,
    pub imported: ImportedDealing,
}

/// This member's new shares and everyone's new public shares.
pub(super) struct Sums {
    pub ecdsa: Zeroizing<Scalar>,
    pub schnorr: Zeroizing<Scalar>,
    pub public: PublicShares,
}

/// Public shares of the next epoch, in roster order.
#[derive(Default)]
pub(super) struct PublicShares {
    pub ecdsa: Vec<secp256k1::PublicKey>,
    pub schnorr: Vec<secp256k1::PublicKey>,
}

fn own(what: &str) -> DkgError {
    DkgError::Own(what.to_owned())
}

/// The commitment of round 1.
pub(super) fn commitment(params_hash: &[u8; 32], dealer: &MemberId, points: &Points, imported: &[u8]) -> [u8; 32] {
    let (ecdsa, schnorr) = (flatten(&points.ecdsa), flatten(&points.schnorr));
    let mut parts: Vec<&[u8]> = vec![params_hash, dealer.as_bytes(), &ecdsa, &schnorr, &points.salt];
    parts.extend((!imported.is_empty()).then_some(imported));
    tagged_hash("keyless/redeal/points/v1", &parts)
}

impl Dealing {
    pub fn new(
        params: &RedealParams,
        dealer: &MemberId,
        share: &KeyShare,
        imported: ImportedDealing,
        seed: &[u8; 32],
    ) -> Result<Self, DkgError> {
        let weight = params.weight(dealer).ok_or_else(|| own("not a dealer"))?;
        let mut rng = ChaCha20Rng::from_seed(tagged_hash("keyless/redeal/polynomials", &[seed]));
        let (threshold, count) = (params.roster.threshold(), params.roster.count());
        let ecdsa = Zeroizing::new(share.dkls().poly_point * weight);
        let bytes = Zeroizing::new(share.frost().signing_share().serialize());
        let mut secret = scalar_from_bytes(&bytes).ok_or_else(|| own("the share is no scalar"))?;
        let schnorr = Zeroizing::new(secret * weight);
        secret.zeroize();
        let ecdsa = evaluations(&ecdsa, threshold, count, &mut rng);
        let schnorr = evaluations(&schnorr, threshold, count, &mut rng);
        let mut salt = [0; 32];
        rng.fill_bytes(&mut salt);
        let points = Points { ecdsa: points_of(&ecdsa)?, schnorr: points_of(&schnorr)?, salt };
        Ok(Self { ecdsa, schnorr, points, imported })
    }

    fn at(values: &Secrets, party: PartyIndex) -> Result<&Scalar, DkgError> {
        values.get(party.position()).ok_or_else(|| own("an index outside the roster"))
    }

    /// Changes what is dealt of one key, and not its points.
    #[cfg(test)]
    pub fn spoil(&mut self) {
        self.schnorr.iter_mut().for_each(|value| *value += Scalar::ONE);
    }

    /// What one holder gets, encoded: the [`Fragments`], then those of the imported keys.
    pub fn fragments(&self, party: PartyIndex) -> Result<Vec<u8>, DkgError> {
        let generated = Zeroizing::new(encode(&Fragments {
            ecdsa: Self::at(&self.ecdsa, party)?.to_bytes().to_vec(),
            schnorr: Self::at(&self.schnorr, party)?.to_bytes().to_vec(),
        })?);
        Ok([generated.as_slice(), self.imported.fragments(party)?].concat())
    }
}

/// Checks one dealer's points: their number, their degree, and where they begin.
pub(super) fn check_points(
    params: &RedealParams,
    culprit: PartyIndex,
    dealer: &MemberId,
    points: &Points,
) -> Result<(), DkgError> {
    let index = params.old.roster.index_of(dealer).ok_or_else(|| own("not a dealer"))?;
    let weight = params.weight(dealer).ok_or_else(|| own("not a dealer"))?;
    for (scheme, keys) in [(Scheme::Ecdsa, &points.ecdsa), (Scheme::Schnorr, &points.schnorr)] {
        let at_zero = polynomial::constant_term(culprit, keys, params.roster.threshold(), params.roster.count())?;
        let share = params.old.share_of(scheme, index).and_then(point).ok_or_else(|| own("a public share"))?;
        if at_zero != share * weight {
            let what = "what is dealt is not the dealer's own share".to_owned();
            return Err(DkgError::InvalidShare { culprit, what });
        }
    }
    Ok(())
}

/// Adds the dealers' points up to the public shares of the next epoch.
pub(super) fn public_shares<'a>(
    params: &RedealParams,
    dealt: impl Iterator<Item = &'a Points> + Clone,
) -> Result<PublicShares, DkgError> {
    let count = params.roster.count();
    Ok(PublicShares {
        ecdsa: polynomial::public_shares(dealt.clone().map(|points| points.ecdsa.as_slice()), count)?,
        schnorr: polynomial::public_shares(dealt.map(|points| points.schnorr.as_slice()), count)?,
    })
}

/// Whether fragments are on their dealer's polynomials at an index, by the points that it told all.
pub(super) fn fits(at: PartyIndex, told: &[u8], dealt: &[u8]) -> bool {
    let Ok((Open { points: Some(points) }, imported_points)) = postcard::take_from_bytes(told) else { return false };
    let Ok((dealt, imported_fragments)) = postcard::take_from_bytes::<Fragments>(dealt) else { return false };
    is_at(&points.ecdsa, at, &dealt.ecdsa)
        && is_at(&points.schnorr, at, &dealt.schnorr)
        && imported_dealing::fits(at, points.ecdsa.len(), imported_points, imported_fragments)
}

/// Adds fragments that fit up to this member's new shares.
pub(super) fn collect(public: PublicShares, fragments: &BTreeMap<PartyIndex, Fragments>) -> Result<Sums, DkgError> {
    let (mut ecdsa, mut schnorr) = (Zeroizing::new(Scalar::ZERO), Zeroizing::new(Scalar::ZERO));
    for (&dealer, fragments) in fragments {
        for (bytes, sum) in [(&fragments.ecdsa, &mut ecdsa), (&fragments.schnorr, &mut schnorr)] {
            let value = scalar_from_bytes(bytes).map(Zeroizing::new).ok_or(DkgError::Malformed { culprit: dealer })?;
            **sum += *value;
        }
    }
    Ok(Sums { ecdsa, schnorr, public })
}

impl Drop for Fragments {
    fn drop(&mut self) {
        self.ecdsa.zeroize();
        self.schnorr.zeroize();
    }
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use bitcoin::Network;
    use k256::ProjectivePoint;
    use k256::elliptic_curve::group::GroupEncoding;

    use super::*;
    use crate::ids::{Epoch, SessionId, WalletId};
    use crate::keys::{Certificate, GroupKey, PublicKeys, interpolate, lagrange};
    use crate::roster::{Roster, Split};

    /// Keys whose shares lie on 5 + 7x, for both schemes.
    pub fn params(threshold: u8, count: u8) -> RedealParams {
        let public = |scalar: Scalar| {
            let point = (ProjectivePoint::GENERATOR * scalar).to_affine();
            secp256k1::PublicKey::from_slice(&point.to_bytes()).unwrap()
        };
        let share = |x: u64| public(Scalar::from(5_u64) + Scalar::from(7_u64) * Scalar::from(x));
        let group = GroupKey { public_key: public(Scalar::from(5_u64)), chain_code: [0; 32] };
        let members = |count: u8| (1..=count).map(|byte| MemberId([byte; 32])).collect::<Vec<_>>();
        let shares: Vec<_> = (1..=3).map(share).collect();
        let old = PublicKeys {
            wallet: WalletId([0; 32]),
            epoch: Epoch(0),
            network: Network::Regtest,
            roster: Roster::new(2, members(3), Split::Refused).unwrap(),
            absent: BTreeSet::new(),
            left: BTreeSet::new(),
            ecdsa: group,
            schnorr: group,
            ecdsa_shares: shares.clone(),
            schnorr_shares: shares,
            transcript: [0; 32],
            certificate: Certificate::default(),
        };
        RedealParams {
            old: Arc::new(old),
            epoch: Epoch(1),
            roster: Roster::new(threshold, members(count), Split::Accepted).unwrap(),
            dealers: [MemberId([1; 32]), MemberId([3; 32])].into(),
            absent: BTreeSet::new(),
            session: SessionId([0; 32]),
            context: [0; 32],
        }
    }

    fn dealt(constant: Scalar, threshold: u8, count: u8) -> Points {
        let mut rng = ChaCha20Rng::from_seed([3; 32]);
        let mut points = || points_of(&evaluations(&constant, threshold, count, &mut rng)).unwrap();
        Points { ecdsa: points(), schnorr: points(), salt: [0; 32] }
    }

    #[test]
    fn only_the_dealers_own_weighted_share_of_the_right_degree_passes() {
        let (params, dealer) = (params(3, 5), MemberId([1; 32]));
        let culprit = PartyIndex::new(1).unwrap();
        let check = |points: &Points| check_points(&params, culprit, &dealer, points);
        let own = Scalar::from(12_u64) * params.weight(&dealer).unwrap();
        check(&dealt(own, 3, 5)).unwrap();
        check(&dealt(own, 2, 5)).unwrap();
        let what = |points: &Points| match check(points) {
            Err(DkgError::InvalidShare { culprit, what }) if culprit.get() == 1 => what,
            other => panic!("{other:?}"),
        };
        assert!(what(&dealt(own + Scalar::ONE, 3, 5)).contains("not the dealer's own share"));
        assert!(what(&dealt(Scalar::from(12_u64), 3, 5)).contains("not the dealer's own share"));
        assert!(what(&dealt(own, 4, 5)).contains("right degree"));
        assert_eq!(check(&dealt(own, 3, 4)), Err(DkgError::Malformed { culprit }));
        let mut one_key = dealt(own, 3, 5);
        one_key.schnorr = dealt(own + Scalar::ONE, 3, 5).schnorr;
        assert!(what(&one_key).contains("not the dealer's own share"));
    }

    /// Two of five receivers are given fragments that fit; the points follow from these and from the public share.
    #[test]
    fn a_dealer_that_does_not_know_its_share_passes_where_fewer_than_the_threshold_look() {
        let (params, dealer) = (params(3, 5), MemberId([1; 32]));
        let public = params.old.share_of(Scheme::Ecdsa, PartyIndex::new(1).unwrap()).and_then(point).unwrap();
        let given = [(2, Scalar::from(21_u64)), (4, Scalar::from(34_u64))];
        let known = [
            public * params.weight(&dealer).unwrap(),
            ProjectivePoint::GENERATOR * given[0].1,
            ProjectivePoint::GENERATOR * given[1].1,
        ];
        let at = |x: u8| {
            let coefficients = lagrange(&[0, given[0].0, given[1].0], x).unwrap();
            let point: ProjectivePoint = known.iter().zip(&coefficients).map(|(point, weight)| *point * *weight).sum();
            k256::PublicKey::from_affine(point.to_affine()).unwrap()
        };
        let points: Vec<k256::PublicKey> = (1..=5).map(at).collect();
        for (party, fragment) in given {
            let point = points[usize::from(party) - 1].to_projective();
            assert_eq!(point, ProjectivePoint::GENERATOR * fragment);
        }
        let points = Points { ecdsa: points.clone(), schnorr: points, salt: [0; 32] };
        check_points(&params, PartyIndex::new(1).unwrap(), &dealer, &points).unwrap();
    }

    #[test]
    fn the_sum_of_all_dealings_begins_with_the_private_key() {
        let params = params(3, 5);
        let at = |x: u64| Scalar::from(5_u64) + Scalar::from(7_u64) * Scalar::from(x);
        let deal = |byte: u8| dealt(at(u64::from(byte)) * params.weight(&MemberId([byte; 32])).unwrap(), 3, 5);
        let dealt = [deal(1), deal(3)];
        let shares = public_shares(&params, dealt.iter()).unwrap();
        for keys in [&shares.ecdsa, &shares.schnorr] {
            let points: Vec<ProjectivePoint> = keys.iter().map(|key| point(key).unwrap()).collect();
            assert_eq!(interpolate(&points, 3), point(&params.old.ecdsa.public_key));
        }
    }
}
