//! Shares that no ceremony made, at no cost: they can be dealt again, and sign nothing with DKLs23, as no pair is set up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bitcoin::Network;
use frost_secp256k1_tr::VerifyingKey;
use frost_secp256k1_tr::keys::{SigningShare, VerifyingShare};
use k256::elliptic_curve::group::GroupEncoding;
use k256::{AffinePoint, ProjectivePoint, Scalar};

use super::ceremonies::{identity, roster};
use crate::ids::{Epoch, PartyIndex, WalletId};
use crate::keys::{Certificate, FrostPackage, GroupKey, frost_identifier};
use crate::{KeyShare, PublicKeys};

const CHAIN_CODE: [u8; 32] = [1; 32];

fn point(scalar: &Scalar) -> AffinePoint {
    (ProjectivePoint::GENERATOR * scalar).to_affine()
}

fn public(scalar: &Scalar) -> secp256k1::PublicKey {
    secp256k1::PublicKey::from_slice(&point(scalar).to_bytes()).unwrap()
}

/// By the seed of their member's identity. Both keys are one.
pub fn shares_by_hand(members: u8) -> BTreeMap<u8, Arc<KeyShare>> {
    let seeds: Vec<u8> = (1..=members).collect();
    let roster = roster(&seeds);
    let polynomial: Vec<Scalar> = (0..roster.threshold()).map(|_| Scalar::from(rand::random::<u64>())).collect();
    let at = |x: u8| {
        let x = Scalar::from(u64::from(x));
        polynomial.iter().rev().fold(Scalar::ZERO, |sum, coefficient| sum * x + coefficient)
    };
    let group = GroupKey { public_key: public(&at(0)), chain_code: CHAIN_CODE };
    let shares: Vec<secp256k1::PublicKey> = roster.indices().map(|party| public(&at(party.get()))).collect();
    let mut keys = PublicKeys {
        wallet: WalletId([1; 32]),
        epoch: Epoch(0),
        network: Network::Regtest,
        roster,
        absent: BTreeSet::new(),
        left: BTreeSet::new(),
        ecdsa: group,
        schnorr: group,
        ecdsa_shares: shares.clone(),
        schnorr_shares: shares,
        transcript: [0; 32],
        certificate: Certificate::default(),
    };
    let statement = keys.statement();
    let index_of = |keys: &PublicKeys, seed: u8| keys.roster.index_of(&identity(seed).member_id()).unwrap();
    for &seed in &seeds {
        let (party, signature) = (index_of(&keys, seed), Certificate::sign(&identity(seed), &statement));
        keys.certificate.add(&keys.roster, &statement, party, &signature).unwrap();
    }
    let keys = Arc::new(keys);
    let share = |seed: u8| {
        let me = index_of(&keys, seed);
        let secret = at(me.get());
        let schnorr = Arc::new(package(&keys, me, &secret));
        Arc::new(KeyShare::without_pairs(Arc::clone(&keys), me, &[0; 32], &secret, schnorr).unwrap())
    };
    seeds.into_iter().map(|seed| (seed, share(seed))).collect()
}

fn package(keys: &PublicKeys, me: PartyIndex, share: &Scalar) -> FrostPackage {
    let secret = SigningShare::deserialize(&share.to_bytes()).unwrap();
    let verifying = VerifyingShare::deserialize(&public(share).serialize()).unwrap();
    let group = VerifyingKey::deserialize(&keys.schnorr.public_key.serialize()).unwrap();
    FrostPackage::new(frost_identifier(me).unwrap(), secret, verifying, group, u16::from(keys.roster.threshold()))
}

#[test]
fn a_share_is_read_with_its_own_public_keys_alone() {
    let [mine, anothers] = [3, 3].map(|members| shares_by_hand(members).remove(&1).unwrap());
    let bytes = mine.secret_bytes().unwrap();
    assert!(KeyShare::from_secret_bytes(&bytes, Arc::clone(mine.public()), Arc::default()).is_ok());
    let error = KeyShare::from_secret_bytes(&bytes, Arc::clone(anothers.public()), Arc::default()).unwrap_err();
    assert!(error.to_string().contains("does not fit the wallet's public keys"), "{error}");
}
