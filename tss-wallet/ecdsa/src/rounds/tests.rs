//! Whole sessions in one thread, on the inputs of the specification's test vectors.

#![allow(clippy::unwrap_used)]

mod cheaters;
mod fields;
mod timing;
mod vectors;

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::*;
use crate::bits::bit;
use crate::encoding::reduce;
use crate::{COLUMNS, Item, Sequential, Signature};

/// The messages of one round, by sender and receiver.
type Wire = BTreeMap<(u8, u8), Vec<u8>>;
type Outcomes<T> = BTreeMap<u8, Result<T, Error>>;

#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    signers: &'static [u8],
    items: usize,
}

const TWO: Case = Case { name: "two-2", signers: &[1, 3], items: 2 };
const THREE: Case = Case { name: "three-2", signers: &[2, 4, 5], items: 2 };

impl Case {
    fn value(self, label: &str) -> Hash {
        Sha256::digest(format!("keyless/ecdsa/v2/vectors/{}/{label}", self.name)).into()
    }

    fn item(self, me: u8, m: usize) -> Item {
        let is_imported = self.name.starts_with("imported");
        let tweak = if is_imported { Scalar::ZERO } else { reduce(&self.value(&format!("tweak/{m}"))) };
        let coefficient = |k| reduce(&self.value(&format!("key/{}/{k}", if is_imported { m } else { 0 })));
        let horner = |sum, k| sum * Scalar::from(u32::from(me)) + coefficient(k);
        Item {
            public_key: PublicKey::from_slice(&KeyPair::new(coefficient(0) + tweak).bytes).unwrap(),
            message: if m == 1 { [0xff; 32] } else { self.value(&format!("message/{m}")) },
            share: Zeroizing::new((0..self.signers.len()).rev().fold(Scalar::ZERO, horner) + tweak),
        }
    }

    fn pair_keys(self, me: u8, peer: u8) -> Box<PairKeys> {
        let seed = |receiver, sender, l, choice: u8| self.value(&format!("seed/{receiver}/{sender}/{l}/{choice}"));
        let delta = self.value(&format!("delta/{peer}/{me}"));
        let delta: Vec<bool> = (0..COLUMNS).map(|l| bit(&delta, l).into()).collect();
        let selected: Vec<Hash> = (0..COLUMNS).map(|l| seed(peer, me, l, delta[l].into())).collect();
        let offered = [0, 1].map(|choice| Vec::from_iter((0..COLUMNS).map(|l| seed(me, peer, l, choice))));
        let zero_seed = self.value(&format!("zero/{}/{}", me.min(peer), me.max(peer)));
        PairKeys::new(&zero_seed, &delta, &selected, [&offered[0], &offered[1]]).unwrap()
    }

    fn session(self, me: u8) -> Session {
        let peers = self.signers.iter().filter(|peer| **peer != me).map(|peer| (*peer, self.pair_keys(me, *peer)));
        let items = (0..self.items).map(|m| self.item(me, m)).collect();
        Session { context: self.value("context"), me, peers: peers.collect(), items }
    }

    fn entropy(self, me: u8, round: u8) -> Hash {
        self.value(&format!("entropy/{me}/{round}"))
    }

    fn round1(self) -> (BTreeMap<u8, Round1>, Wire) {
        self.round1_with(|_| {})
    }

    /// `change` gets each signer's state before it commits.
    fn round1_with(self, change: impl Fn(&mut Round1)) -> (BTreeMap<u8, Round1>, Wire) {
        let start = |&me| {
            let mut state = Round1::draw(self.session(me), &self.entropy(me, 1), &Sequential).unwrap();
            change(&mut state);
            (me, Ok(state.commit(&Sequential)))
        };
        honest(self.signers.iter().map(start).collect())
    }

    fn round2(self, states: BTreeMap<u8, Round1>, wire: &Wire) -> Outcomes<(Round2, Messages)> {
        let step = |(me, state): (u8, Round1)| (me, state.respond(&inbox(wire, me), &self.entropy(me, 2), &Sequential));
        states.into_iter().map(step).collect()
    }

    fn round3(self, states: BTreeMap<u8, Round2>, wire: &Wire) -> Outcomes<(Round3, Messages)> {
        let step = |(me, state): (u8, Round2)| {
            let peers = self.signers.iter().filter(|peer| **peer != me);
            let to_all = |(state, message): (_, Vec<u8>)| (state, peers.map(|peer| (*peer, message.clone())).collect());
            (me, state.share(&inbox(wire, me), &Sequential).map(to_all))
        };
        states.into_iter().map(step).collect()
    }

    /// The round in which `victim` stops and why, if `change` alters the messages of each round.
    fn verdict(self, victim: u8, change: impl Fn(u8, &mut Wire)) -> Result<Vec<Signature>, (u8, Error)> {
        let (states, mut wire) = self.round1();
        change(1, &mut wire);
        let (states, mut wire) = survivors(self.round2(states, &wire), victim).map_err(|error| (2, error))?;
        change(2, &mut wire);
        let (mut states, mut wire) = survivors(self.round3(states, &wire), victim).map_err(|error| (3, error))?;
        change(3, &mut wire);
        states.remove(&victim).unwrap().finish(&inbox(&wire, victim), &Sequential).map_err(|error| (4, error))
    }
}

fn inbox(wire: &Wire, me: u8) -> Received<'_> {
    wire.iter().filter(|((_, to), _)| *to == me).map(|((from, _), message)| (*from, message.as_slice())).collect()
}

/// The signers that go on and their messages, unless `victim` has stopped.
fn survivors<T>(outcomes: Outcomes<(T, Messages)>, victim: u8) -> Result<(BTreeMap<u8, T>, Wire), Error> {
    outcomes[&victim].as_ref().map_err(Error::clone)?;
    Ok(honest(outcomes.into_iter().filter(|(_, outcome)| outcome.is_ok()).collect()))
}

/// Every signer must have gone on.
fn honest<T>(outcomes: Outcomes<(T, Messages)>) -> (BTreeMap<u8, T>, Wire) {
    let (mut states, mut wire) = (BTreeMap::new(), Wire::new());
    for (me, outcome) in outcomes {
        let (state, messages) = outcome.unwrap();
        states.insert(me, state);
        wire.extend(messages.into_iter().map(|(to, message)| ((me, to), message)));
    }
    (states, wire)
}

#[test]
fn inputs_that_cannot_make_a_session_are_refused() {
    let changes: [fn(&mut Session); 5] = [
        |session| session.items.clear(),
        |session| session.items = (0..=crate::MAX_ITEMS).map(|m| TWO.item(1, m)).collect(),
        |session| session.peers.clear(),
        |session| session.me = 3,
        |session| session.me = 0,
    ];
    for change in changes {
        let mut session = TWO.session(1);
        change(&mut session);
        assert_eq!(Round1::start(session, &[0; 32], &Sequential).err(), Some(Error::Inputs));
    }
    let seeds = [[0; 32]; COLUMNS];
    assert!(PairKeys::new(&[0; 32], &[false; COLUMNS], &seeds, [&seeds, &seeds[1..]]).is_none());
}

#[test]
fn the_order_of_jobs_changes_no_byte() {
    struct Backward;
    impl Workers for Backward {
        fn run(&self, jobs: Vec<crate::Job<'_>>) {
            jobs.into_iter().rev().for_each(|job| job());
        }
    }
    let case = Case { items: 9, ..THREE };
    let (states, first) = case.round1();
    let (states, second) = honest(case.round2(states, &first));
    let (_, third) = honest(case.round3(states, &second));

    let (state, messages) = Round1::start(case.session(2), &case.entropy(2, 1), &Backward).unwrap();
    assert!(messages[&4] == first[&(2, 4)]);
    let (state, messages) = state.respond(&inbox(&first, 2), &case.entropy(2, 2), &Backward).unwrap();
    assert!(messages[&5] == second[&(2, 5)]);
    assert_eq!(state.share(&inbox(&second, 2), &Backward).unwrap().1, third[&(2, 4)]);
}
