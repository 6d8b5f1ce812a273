#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use rand_chacha::rand_core::SeedableRng;

use super::*;

const SESSION: [u8; 32] = [5; 32];
/// Above the field's modulus, so not the encoding of a point.
const NO_POINT: [u8; 32] = [0xff; 32];

fn rng(seed: u8) -> ChaCha20Rng {
    ChaCha20Rng::from_seed([seed; 32])
}

fn started() -> (Receiver, Sender, Challenge) {
    let (receiver, choices) = Receiver::start(SESSION, &mut rng(1));
    let (sender, challenge) = Sender::start(&SESSION, &choices, &mut rng(2)).unwrap();
    (receiver, sender, challenge)
}

#[test]
fn the_receiver_gets_exactly_the_keys_that_it_chose() {
    let (receiver, sender, challenge) = started();
    let (chosen, answer) = receiver.finish(&challenge).unwrap();
    let both = sender.finish(&answer).unwrap();
    assert_eq!((chosen.correlation.len(), chosen.seeds.len()), (COUNT, COUNT));
    for (at, choice) in chosen.correlation.iter().enumerate() {
        let keys = [both.seeds0[at], both.seeds1[at]];
        assert_eq!(chosen.seeds[at], keys[usize::from(*choice)]);
        assert_ne!(chosen.seeds[at], keys[usize::from(!*choice)]);
    }
}

#[test]
fn the_sender_refuses_a_wrong_count_or_an_invalid_point() {
    let (_, honest) = Receiver::start(SESSION, &mut rng(1));
    let changes: [fn(&mut Vec<[u8; 32]>); 3] =
        [|points| points.truncate(COUNT - 1), |points| points.push(points[0]), |points| points[COUNT - 1] = NO_POINT];
    for change in changes {
        let mut choices = honest.clone();
        change(&mut choices.points);
        assert_eq!(Sender::start(&SESSION, &choices, &mut rng(2)).err(), Some(Fault::Malformed));
    }
}

#[test]
fn the_receiver_refuses_each_kind_of_bad_challenge() {
    let (receiver, _, honest) = started();
    type Change = fn(&mut Challenge);
    let changes: [(Change, Fault); 6] = [
        (|challenge| challenge.point = NO_POINT, Fault::Malformed),
        (|challenge| challenge.point = RistrettoPoint::identity().compress().to_bytes(), Fault::Malformed),
        (|challenge| challenge.differences.truncate(COUNT - 1), Fault::Malformed),
        (|challenge| challenge.differences.push([0; 32]), Fault::Malformed),
        (|challenge| challenge.point = RistrettoPoint::mul_base(&Scalar::ONE).compress().to_bytes(), Fault::Challenge),
        (|challenge| challenge.answer_hash[31] ^= 1, Fault::Challenge),
    ];
    for (change, fault) in changes {
        let mut challenge = honest.clone();
        change(&mut challenge);
        assert_eq!(receiver.clone().finish(&challenge).err(), Some(fault));
    }
}

/// A sender can bet on a choice bit. It is caught if it loses, and gets the usual answer if it wins.
#[test]
fn a_sender_that_probes_a_choice_bit_is_caught_when_it_guesses_wrong() {
    let (receiver, _, honest) = started();
    let (_, answer) = receiver.clone().finish(&honest).unwrap();
    for (bit, expected) in [(true, Err(Fault::Challenge)), (false, Ok(answer))] {
        let mut challenge = honest.clone();
        challenge.differences[receiver.choices.iter().position(|choice| *choice == bit).unwrap()][0] ^= 1;
        assert_eq!(receiver.clone().finish(&challenge).map(|(_, answer)| answer), expected);
    }
}

#[test]
fn the_sender_refuses_a_wrong_answer_and_its_own_hash() {
    let (receiver, sender, challenge) = started();
    let (_, mut answer) = receiver.finish(&challenge).unwrap();
    answer[31] ^= 1;
    for wrong in [answer, challenge.answer_hash] {
        assert_eq!(sender.clone().finish(&wrong).err(), Some(Fault::Answer));
    }
}

#[test]
fn a_transfer_of_another_session_or_nonce_fails() {
    let (receiver, honest) = Receiver::start(SESSION, &mut rng(1));
    for (session, choices) in [([6; 32], honest.clone()), (SESSION, Choices { nonce: [0; 32], ..honest })] {
        let (_, challenge) = Sender::start(&session, &choices, &mut rng(2)).unwrap();
        assert_eq!(receiver.clone().finish(&challenge).err(), Some(Fault::Challenge));
    }
}

/// Equal keys in two transfers would let the base receiver cancel the extension's masks.
#[test]
fn repeated_or_related_points_give_distinct_keys() {
    let offset = offset(&SESSION, &[0; 32]);
    let related = [RistrettoPoint::identity(), offset, offset + offset].map(|point| point.compress().to_bytes());
    let choices = Choices { nonce: [0; 32], points: related.into_iter().cycle().take(COUNT).collect() };
    let (sender, _) = Sender::start(&SESSION, &choices, &mut rng(2)).unwrap();
    let keys = sender.unconfirmed_keys();
    assert_eq!(keys.seeds0.iter().chain(&keys.seeds1).collect::<BTreeSet<_>>().len(), 2 * COUNT);
}

/// A receiver can make a product the identity, which must not spoil the others of its batch.
#[test]
fn a_batch_compresses_as_single_points_do() {
    let scalars = [5_u8, 0, 7].map(Scalar::from);
    let batch = compress_doubles(scalars.iter().map(|scalar| RistrettoPoint::mul_base(&half(scalar))).collect());
    assert_eq!(*batch, scalars.map(|scalar| RistrettoPoint::mul_base(&scalar).compress()));
}
