//! What the protocol machines send in a run: the framing around the types of [`super::messages`].
//!
//! Taproot signing follows from its seeds, so its messages are pinned in full. Ceremonies also draw fresh entropy, so
//! of key generation and resharing only the deterministic head and the length of each message are pinned.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bitcoin::Network;
use keyless_golden::{Golden, check};

use super::share::{public_keys, share};
use super::{identity, member};
use crate::keys::{AddressType, Branch, ChainId, KeyId};
use crate::sign::{self, Commitment, Commitments, NoncePool};
use crate::{
    Dkg, DkgParams, Epoch, Outgoing, Redeal, RedealParams, Roster, SessionId, SignItem, SignParams, SigningSession,
    Split,
};

/// Round, kind, and the hash of the ceremony's parameters: how a signed broadcast begins.
const HEAD_BYTES: usize = 2 + 32;

/// Runs two started machines to their end. Returns them, and the bodies that the first one sent.
fn run<M>(
    started: [(M, Vec<Outgoing>); 2],
    receive: impl Fn(&mut M, usize, &[u8]) -> Vec<Outgoing>,
) -> ([M; 2], Vec<Vec<u8>>) {
    let mut queue = VecDeque::new();
    let mut senders = 0..;
    let mut machines = started.map(|(machine, out)| {
        let from = senders.next().unwrap();
        queue.extend(out.into_iter().map(|message| (from, message)));
        machine
    });
    let mut sent = Vec::new();
    while let Some((from, message)) = queue.pop_front() {
        let to = 1 - from;
        queue.extend(receive(&mut machines[to], from, &message.body).into_iter().map(|message| (to, message)));
        if from == 0 {
            sent.push(message.body.clone());
        }
    }
    (machines, sent)
}

/// Pins the length of each message under its round and kind.
fn outline(golden: &mut Golden, ceremony: &str, bodies: &[Vec<u8>]) {
    for body in bodies {
        let length = u32::try_from(body.len()).unwrap().to_be_bytes();
        golden.bytes(&format!("{ceremony}/round-{}/kind-{}/length", body[0], body[1]), &length);
    }
}

#[test]
fn key_generation_and_reshare_outlines() {
    let roster = Roster::new(2, vec![member(1), member(2)], Split::Refused).unwrap();
    let parties = [1, 2].map(|seed| roster.index_of(&member(seed)).unwrap());
    let session = SessionId([3; 32]);
    let wallet = DkgParams::wallet_id("savings", Network::Regtest, &roster, &session);
    let params = DkgParams { wallet, network: Network::Regtest, roster, session, context: [4; 32] };
    let started = [1, 2].map(|seed| Dkg::start(params.clone(), identity(seed), [seed; 32]).unwrap());
    let (machines, generation) = run(started, |machine, from, body| machine.receive(parties[from], body).unwrap());
    let shares = machines.map(|machine| Arc::clone(machine.finished().unwrap()));

    let reshare_params = |old| RedealParams {
        old,
        epoch: Epoch(300),
        roster: params.roster.clone(),
        dealers: BTreeSet::from([member(1), member(2)]),
        absent: BTreeSet::new(),
        session,
        context: [5; 32],
    };
    let started = [1, 2].map(|seed: u8| {
        let share = shares[usize::from(seed) - 1].as_ref();
        Redeal::start(reshare_params(Arc::clone(share.public())), identity(seed), Some(share), [seed; 32]).unwrap()
    });
    let (machines, reshare) = run(started, |machine, from, body| machine.receive(parties[from], body).unwrap());
    assert!(machines.iter().all(|machine| machine.finished().is_some()));
    // The hash of the parameters covers the old keys, so it takes fixed keys to pin it.
    let fixed = reshare_params(Arc::new(public_keys(6, [1, 2, 3], &[], &[])));
    let (_, out) = Redeal::start(fixed.clone(), identity(1), Some(&share(&fixed.old, 1)), [1; 32]).unwrap();

    check("ceremony-outlines", |golden| {
        golden.value("wallet-id", &wallet);
        golden.bytes("keygen/head", &generation[0][..HEAD_BYTES]);
        golden.bytes("reshare/head", &out[0].body[..HEAD_BYTES]);
        outline(golden, "keygen", &generation);
        outline(golden, "reshare", &reshare);
    });
}

#[test]
fn taproot_signing_messages() {
    let keys = public_keys(6, [1, 2, 3], &[], &[]);
    let shares = [1, 2].map(|seed| Arc::new(share(&keys, seed)));
    let key = KeyId { chain: ChainId::new(AddressType::Bech32m, Branch::Change), index: 300 };
    let params = SignParams {
        session: SessionId([4; 32]),
        signers: shares.iter().map(|share| share.me()).collect(),
        items: vec![SignItem { key, message: [5; 32] }],
        banned: BTreeSet::new(),
    };
    check("taproot-messages", |golden| {
        let started = [0, 1].map(|at| SigningSession::start(Arc::clone(&shares[at]), &params, &[6; 32]).unwrap());
        let (sessions, sent) = run(started, |session, from, body| session.receive(shares[from].me(), body).unwrap());
        assert!(sessions.iter().all(|session| session.finished().is_some()));
        sent.iter().for_each(|body| golden.bytes(&format!("two-rounds/round-{}", body[0]), body));

        let mut pools = [NoncePool::default(), NoncePool::default()];
        let issued = shares.iter().zip(&mut pools).map(|(share, pool)| (share.me(), pool.issue(share, 1, &[7; 32])));
        let commitments: Commitments = issued.collect();
        let own = &commitments[&shares[0].me()];
        golden.bytes("one-round/commitments", &Commitment::concat(own));
        let nonces = pools[0].take(own, &sign::nonce_use(&params)).unwrap();
        golden.bytes("one-round/answer", &sign::answer(&shares[0], &params, &commitments, nonces).unwrap());
    });
}
