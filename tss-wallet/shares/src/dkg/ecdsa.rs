//! The ECDSA half of key generation: every member deals a random secret by Feldman sharing, and the key is their sum.
//!
//! A dealer commits to its points and its part of the chain code in round 1. It opens them in round 2, when nobody can
//! adapt to them any more, with a Schnorr proof that it knows its secret. The proof covers all broadcasts of round 1.
//! Security argument: ADR 21.

use std::collections::BTreeMap;

use dkls23_secp256k1::utilities::hashes::tagged_hash_as_scalar;
use k256::elliptic_curve::group::GroupEncoding;
use k256::{ProjectivePoint, Scalar, Secp256k1};
use rand_chacha::rand_core::RngCore;
use zeroize::Zeroizing;

use super::polynomial::{self, is_at};
use super::wire::{EcdsaDealing, Proof, Round1, Round2};
use super::{DkgError, own};
use crate::encoding::read;
use crate::entropy;
use crate::ids::{PartyIndex, tagged_hash};
use crate::keys::{GroupKey, scalar_from_bytes};
use crate::roster::Roster;

type Fragments = BTreeMap<PartyIndex, Vec<u8>>;
type Received = BTreeMap<PartyIndex, Zeroizing<Vec<u8>>>;

/// After dealing.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Dealt {
    roster: Roster,
    me: PartyIndex,
    params_hash: [u8; 32],
    secret: Zeroizing<Scalar>,
    own_fragment: Zeroizing<Scalar>,
    dealing: EcdsaDealing,
}

/// After all commitments and fragments are in. The dealt secret is erased.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Opened {
    roster: Roster,
    me: PartyIndex,
    params_hash: [u8; 32],
    /// Hash of the broadcasts of round 1.
    transcript: [u8; 32],
    commitments: BTreeMap<PartyIndex, [u8; 32]>,
    share: Zeroizing<Scalar>,
    dealing: EcdsaDealing,
}

/// Each peer's secret times G.
pub(super) struct Constants(BTreeMap<PartyIndex, ProjectivePoint>);

/// The result.
pub(super) struct Made {
    pub share: Zeroizing<Scalar>,
    pub group: GroupKey,
    pub shares: Vec<secp256k1::PublicKey>,
}

fn commitment(params_hash: &[u8; 32], dealer: PartyIndex, dealing: &EcdsaDealing) -> [u8; 32] {
    let points = polynomial::flatten(&dealing.points);
    tagged_hash("keyless/dkg/points/v2", &[params_hash, &[dealer.get()], &points, &dealing.chain_part])
}

fn challenge(transcript: &[u8; 32], dealer: PartyIndex, constant: &ProjectivePoint, nonce: &k256::PublicKey) -> Scalar {
    let (constant, nonce) = (constant.to_affine().to_bytes(), nonce.as_affine().to_bytes());
    tagged_hash_as_scalar::<Secp256k1>(b"keyless/dkg/proof/v1", &[transcript, &[dealer.get()], &constant, &nonce])
}

/// Whether a fragment of round 1 fits the points that its dealer broadcast in round 2.
pub(super) fn fits(at: PartyIndex, told: &[u8], fragment: &[u8]) -> bool {
    read::<Round2>(told).is_some_and(|told| is_at(&told.ecdsa.points, at, fragment))
}

/// Draws a polynomial. Returns the commitment to it and a fragment for each peer.
pub(super) fn deal(
    roster: &Roster,
    me: PartyIndex,
    params_hash: &[u8; 32],
    seed: &[u8; 32],
) -> Result<(Dealt, [u8; 32], Fragments), DkgError> {
    let mut rng = entropy::hedged_rng("keyless/dkg/ecdsa", seed).map_err(DkgError::Own)?;
    let secret = Zeroizing::new(polynomial::random_scalar(&mut rng));
    let values = polynomial::evaluations(&secret, roster.threshold(), roster.count(), &mut rng);
    let mut dealing = EcdsaDealing { points: polynomial::points_of(&values)?, chain_part: [0; 32] };
    rng.fill_bytes(&mut dealing.chain_part);
    let at = |party: PartyIndex| values.get(party.position()).ok_or_else(|| own("too few fragments"));
    let mut fragments = Fragments::new();
    for to in roster.others(me) {
        fragments.insert(to, at(to)?.to_bytes().to_vec());
    }
    let commitment = commitment(params_hash, me, &dealing);
    let own_fragment = Zeroizing::new(*at(me)?);
    let dealt = Dealt { roster: roster.clone(), me, params_hash: *params_hash, secret, own_fragment, dealing };
    Ok((dealt, commitment, fragments))
}

impl Dealt {
    /// Whether a fragment fits the points that this member will broadcast.
    pub fn fits(&self, at: PartyIndex, fragment: &[u8]) -> bool {
        is_at(&self.dealing.points, at, fragment)
    }

    /// Adds up the fragments, which are checked in the next round. Returns the opening and the proof to broadcast.
    pub fn open(
        self,
        broadcasts: &BTreeMap<PartyIndex, Round1>,
        received: &Received,
        transcript: [u8; 32],
        seed: &[u8; 32],
    ) -> Result<(Opened, EcdsaDealing, Proof), DkgError> {
        let Self { roster, me, params_hash, secret, own_fragment: mut share, dealing } = self;
        for (&from, bytes) in received {
            *share += *Zeroizing::new(scalar_from_bytes(bytes).ok_or(DkgError::Malformed { culprit: from })?);
        }
        let mut rng = entropy::hedged_rng("keyless/dkg/proof-nonce", seed).map_err(DkgError::Own)?;
        let nonce = Zeroizing::new(polynomial::random_scalar(&mut rng));
        let nonce_point = polynomial::point_of(&nonce)?;
        let challenge = challenge(&transcript, me, &ProjectivePoint::mul_by_generator(&secret), &nonce_point);
        let proof = Proof { nonce: nonce_point, response: *nonce + challenge * *secret };
        let commitments = broadcasts.iter().map(|(from, message)| (*from, message.points_commitment)).collect();
        let opened = Opened { roster, me, params_hash, transcript, commitments, share, dealing: dealing.clone() };
        Ok((opened, dealing, proof))
    }
}

impl Opened {
    /// Checks each dealer's points against its commitment and the degree.
    pub fn check_points(&self, broadcasts: &BTreeMap<PartyIndex, Round2>) -> Result<Constants, DkgError> {
        let mut constants = BTreeMap::new();
        for (&dealer, message) in broadcasts {
            if self.commitments.get(&dealer) != Some(&commitment(&self.params_hash, dealer, &message.ecdsa)) {
                let what = "the dealt points and chain code are not those committed to".to_owned();
                return Err(DkgError::InvalidShare { culprit: dealer, what });
            }
            let (threshold, count) = (self.roster.threshold(), self.roster.count());
            constants.insert(dealer, polynomial::constant_term(dealer, &message.ecdsa.points, threshold, count)?);
        }
        Ok(Constants(constants))
    }

    /// Checks each dealer's proof. An error holds only after all members have compared their transcripts: an honest
    /// dealer's proof also fails if a third member equivocated in round 1.
    pub fn check_proofs(&self, broadcasts: &BTreeMap<PartyIndex, Round2>, of: &Constants) -> Result<(), DkgError> {
        for (&dealer, Round2 { proof, .. }) in broadcasts {
            let holds = |constant: &ProjectivePoint| {
                let challenge = challenge(&self.transcript, dealer, constant, &proof.nonce);
                ProjectivePoint::mul_by_generator(&proof.response) == *constant * challenge + proof.nonce.as_affine()
            };
            if !of.0.get(&dealer).is_some_and(holds) {
                let what = "the proof of knowledge of the dealt secret does not verify".to_owned();
                return Err(DkgError::InvalidShare { culprit: dealer, what });
            }
        }
        Ok(())
    }

    /// Adds up the dealings, once all checks have passed.
    pub fn finish(self, broadcasts: &BTreeMap<PartyIndex, Round2>, of: &Constants) -> Result<Made, DkgError> {
        let (threshold, count) = (self.roster.threshold(), self.roster.count());
        let mut dealings: BTreeMap<_, _> = broadcasts.iter().map(|(from, message)| (*from, &message.ecdsa)).collect();
        dealings.insert(self.me, &self.dealing);
        let shares = polynomial::public_shares(dealings.values().map(|dealing| dealing.points.as_slice()), count)?;
        let own_constant = polynomial::constant_term(self.me, &self.dealing.points, threshold, count)
            .map_err(|_| own("its own points are not on a polynomial of the right degree"))?;
        let public_key = polynomial::public_key(&of.0.values().fold(own_constant, |sum, constant| sum + constant))?;
        let parts: Vec<&[u8]> = dealings.values().map(|dealing| dealing.chain_part.as_slice()).collect();
        let chain_code = tagged_hash("keyless/dkg/ecdsa-chain-code/v1", &parts);
        Ok(Made { share: self.share, group: GroupKey { public_key, chain_code }, shares })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::super::wire::Opening;
    use super::*;
    use crate::golden::party;
    use crate::ids::MemberId;
    use crate::roster::Split;

    fn roster(threshold: u8) -> Roster {
        Roster::new(threshold, (1..=3).map(|byte| MemberId([byte; 32])).collect(), Split::Refused).unwrap()
    }

    /// Member 1 of a 2-of-3 after round 1, and the round 2 broadcast of member 2, which uses this threshold and transcript.
    fn opened(threshold: u8, transcript: [u8; 32]) -> (Opened, BTreeMap<PartyIndex, Round2>) {
        let (honest, ..) = deal(&roster(2), party(1), &[0; 32], &[0; 32]).unwrap();
        let (dealer, points_commitment, _) = deal(&roster(threshold), party(2), &[0; 32], &[0; 32]).unwrap();
        let first = Round1 { frost_package: Vec::new(), chain_commitment: [0; 32], points_commitment };
        let (honest, ..) = honest.open(&[(party(2), first)].into(), &Received::new(), [0; 32], &[0; 32]).unwrap();
        let (_, ecdsa, proof) = dealer.open(&BTreeMap::new(), &Received::new(), transcript, &[0; 32]).unwrap();
        let schnorr_chain = Opening { value: [0; 32], salt: [0; 32] };
        (honest, [(party(2), Round2 { ecdsa, proof, schnorr_chain })].into())
    }

    /// Why member 1 blames member 2, if it does.
    fn verdict(honest: &Opened, broadcasts: &BTreeMap<PartyIndex, Round2>) -> Option<String> {
        match honest.check_points(broadcasts).and_then(|constants| honest.check_proofs(broadcasts, &constants)) {
            Ok(()) => None,
            Err(DkgError::InvalidShare { culprit, what }) if culprit == party(2) => Some(what),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_fragment_fits_only_its_own_index() {
        let (dealt, _, fragments) = deal(&roster(2), party(1), &[0; 32], &[0; 32]).unwrap();
        assert!(dealt.fits(party(2), &fragments[&party(2)]) && !dealt.fits(party(3), &fragments[&party(2)]));
    }

    #[test]
    fn a_polynomial_of_too_high_a_degree_names_its_dealer() {
        let (honest, broadcasts) = opened(3, [0; 32]);
        assert!(verdict(&honest, &broadcasts).unwrap().contains("degree"));
    }

    #[test]
    fn a_changed_opening_or_proof_names_its_dealer() {
        type Change = fn(&mut Round2);
        let changes: [(Change, &str); 4] = [
            (|message| message.ecdsa.points.reverse(), "committed to"),
            (|message| message.ecdsa.chain_part[0] ^= 1, "committed to"),
            (|message| message.proof.response += Scalar::ONE, "proof"),
            (|message| message.proof.nonce = message.ecdsa.points[0], "proof"),
        ];
        for (change, reason) in changes {
            let (honest, mut broadcasts) = opened(2, [0; 32]);
            assert_eq!(verdict(&honest, &broadcasts), None);
            broadcasts.values_mut().for_each(change);
            assert!(verdict(&honest, &broadcasts).unwrap().contains(reason), "{reason}");
        }
    }

    #[test]
    fn a_proof_holds_only_for_its_own_transcript_and_dealer() {
        let (honest, broadcasts) = opened(2, [1; 32]);
        assert!(verdict(&honest, &broadcasts).unwrap().contains("proof"));

        let (honest, broadcasts) = opened(2, [0; 32]);
        let constants = honest.check_points(&broadcasts).unwrap();
        let copied = broadcasts.into_values().map(|message| (party(3), message)).collect();
        let error = honest.check_proofs(&copied, &Constants([(party(3), constants.0[&party(2)])].into())).unwrap_err();
        assert_eq!(error.culprit(), Some(party(3)));
    }
}
