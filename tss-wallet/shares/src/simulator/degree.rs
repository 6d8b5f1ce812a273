//! Dealings of too low a degree pass every check of a single dealer, so the ceremony must check their sum.
//!
//! In redealing, each dealer draws a polynomial for every imported key, then one for the ECDSA key, then one for the Schnorr key.

use std::collections::{BTreeMap, VecDeque};

use super::Machine;
use super::by_hand::shares_by_hand;
use super::ceremonies::{Ceremony, dealing_again, generation};
use super::imports;
use super::stage::{Stage, Started, packets};
use crate::keys::degree::tests::Degree::{Full, Low};
use crate::keys::degree::tests::with_degrees;
use crate::{DkgError, PartyIndex};

const ALL: [u8; 3] = [1, 2, 3];

/// Every member must refuse the degree by itself, and send neither a test signature nor its signature of the certificate.
fn assert_all_refuse<M: Machine>(started: Started<M>) {
    let all: Vec<PartyIndex> = started.iter().map(|(party, ..)| *party).collect();
    let mut running = BTreeMap::new();
    let mut queue = VecDeque::new();
    for (party, machine, out) in started {
        running.insert(party, machine);
        queue.extend(packets(&all, party, out));
    }

    while let Some(packet) = queue.pop_front() {
        let (round, ..) = packet.place();
        assert!(round <= M::ECHO, "member {} went on to round {round}", packet.from);
        let machine = running.get_mut(&packet.to).unwrap();
        match machine.feed(packet.from, &packet.body) {
            Ok(out) => queue.extend(packets(&all, packet.to, out)),
            Err(error) => {
                // The variant has other causes too.
                let is_degree = matches!(&error, DkgError::Unattributed(why) if why.contains("than the threshold"));
                assert!(is_degree && error.is_fatal(), "{error:?}");
                assert!(machine.signed().is_none() && machine.held().is_none());
                running.remove(&packet.to);
            }
        }
    }
    assert!(running.is_empty(), "some members still wait");
}

/// Only the ECDSA key is lowered here, because the FROST library draws the Schnorr polynomials of a new wallet.
#[test]
fn key_generation_of_too_low_a_degree_is_not_certified() {
    assert_all_refuse(with_degrees(&[Low; 3], || generation(1)));
}

#[test]
fn a_refresh_that_lowers_the_degree_of_either_group_key_is_not_certified() {
    // In a 2-of-3 each share would be the key. In a 3-of-4 the shares would still differ.
    for (members, degrees) in [(3, [Low, Full]), (3, [Full, Low]), (4, [Full, Low])] {
        let old = shares_by_hand(members);
        let refresh = || dealing_again(Ceremony::Refresh, &old, 1, 1);
        assert_all_refuse(with_degrees(&degrees.repeat(old.len()), refresh));
    }
}

#[test]
fn an_import_with_one_key_of_too_low_a_degree_is_not_certified() {
    let old = shares_by_hand(3);
    for degrees in [[Low, Full], [Full, Low]] {
        assert_all_refuse(with_degrees(&degrees, || imports::start(&old, &ALL, &ALL, &[7, 8])));
    }
}

#[test]
fn one_honest_dealer_keeps_the_full_degree() {
    let old = shares_by_hand(3);
    let started = with_degrees(&[Low, Low, Low, Low, Full, Full], || dealing_again(Ceremony::Refresh, &old, 1, 1));
    let share = Stage::run(started).unwrap().shares.remove(0);
    assert!(share.public().has_full_degree(share.imported()));
}
