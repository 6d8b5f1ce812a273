//! One field of one message is altered in transit. Member 3 sends it, and member 1 must reach the right verdict.

use super::*;
use crate::extension::{BLOCK_BYTES, column_length};
use crate::multiplication::{CORRECTION_BYTES, MESSAGE_BYTES};

/// Offsets in message 2, for the last item.
pub(super) const ITEM: usize = SECOND_HEADER_BYTES + SECOND_ITEM_BYTES;
const ETA: usize = ITEM + CORRECTION_BYTES;
const MU: usize = ETA + SCALAR_BYTES;
pub(super) const R: usize = ITEM + MESSAGE_BYTES;
const PSI: usize = R + POINT_BYTES;
const PK: usize = PSI + SCALAR_BYTES;
pub(super) const GAMMA_U: usize = PK + POINT_BYTES;
const GAMMA_V: usize = GAMMA_U + POINT_BYTES;

fn verdict(round: u8, change: impl Fn(&mut Vec<u8>)) -> Option<(u8, Error)> {
    let change = |now, wire: &mut Wire| wire.get_mut(&(3, 1)).filter(|_| now == round).map_or((), &change);
    TWO.verdict(1, change).err()
}

/// Flipping the lowest bit of a point's first byte negates it.
pub(super) fn flipped(round: u8, at: usize) -> Option<(u8, Error)> {
    verdict(round, |message| message[at] ^= 1)
}

#[test]
fn a_change_of_the_extension_bans_its_sender() {
    let length = column_length(TWO.items);
    let hash_of_x = HASH_BYTES + COLUMNS * length;
    let last_hash = hash_of_x + COLUMNS * BLOCK_BYTES;
    for at in
        [0, HASH_BYTES, HASH_BYTES + length - 1, hash_of_x - 1, hash_of_x, hash_of_x + BLOCK_BYTES, last_hash + 15]
    {
        assert_eq!(flipped(1, at), Some((2, Error::Extension([3].into()))), "byte {at}");
    }
}

#[test]
fn a_change_of_a_multiplication_bans_its_sender() {
    let (salt, first_row, last_row) = (0, SECOND_HEADER_BYTES + 31, ETA - 1);
    for at in [salt, first_row, last_row, ETA + 31, MU, R, PK, GAMMA_U, GAMMA_V] {
        assert_eq!(flipped(2, at), Some((3, Error::Multiplication([3].into()))), "byte {at}");
    }
}

#[test]
fn a_change_of_the_commitment_or_its_opening_names_its_sender() {
    for at in [HASH_BYTES, PSI + 31] {
        assert_eq!(flipped(2, at), Some((3, Error::Commitment(3))), "byte {at}");
    }
    assert_eq!(flipped(1, first_length(TWO.items) - 1), Some((3, Error::Commitment(3))));
}

#[test]
fn a_change_of_the_last_message_gives_no_signature() {
    assert_eq!(flipped(3, 0), Some((4, Error::View(3))));
    for at in [63, 95, 127, 159] {
        assert_eq!(flipped(3, at), Some((4, Error::Signature)), "byte {at}");
    }
}

#[test]
fn a_message_of_another_length_or_none_is_malformed() {
    for round in 1..=3 {
        let malformed = Some((round + 1, Error::Malformed(3)));
        assert_eq!(verdict(round, |message| message.push(0)), malformed);
        assert_eq!(verdict(round, |message| message.truncate(message.len() - 1)), malformed);
        assert_eq!(TWO.verdict(1, |now, wire| wire.retain(|(from, _), _| now != round || *from != 3)).err(), malformed);
    }
}

#[test]
fn a_value_that_is_no_scalar_or_no_point_is_malformed() {
    let filled =
        |round, at: usize, bytes: &[u8]| verdict(round, |message| message[at..][..bytes.len()].copy_from_slice(bytes));
    for at in [ITEM, ETA - SCALAR_BYTES, ETA, PSI] {
        assert_eq!(filled(2, at, &secp256k1::constants::CURVE_ORDER), Some((3, Error::Malformed(3))), "byte {at}");
    }
    let mut off_curve = [0; POINT_BYTES];
    (off_curve[0], off_curve[32]) = (2, 5);
    for at in [R, PK, GAMMA_U, GAMMA_V] {
        // The identity, a point off the curve, and SEC1's compact form.
        for bytes in [&[0; POINT_BYTES][..], &off_curve, &[5]] {
            assert_eq!(filled(2, at, bytes), Some((3, Error::Malformed(3))), "byte {at}");
        }
    }
    for at in [32, 128] {
        assert_eq!(filled(3, at, &[0xff; 32]), Some((4, Error::Malformed(3))), "byte {at}");
    }
}

#[test]
fn a_harmless_error_does_not_hide_a_failed_check() {
    let both = verdict(2, |message| {
        message[SECOND_HEADER_BYTES + CORRECTION_BYTES + SCALAR_BYTES] ^= 1;
        message[R] = 0;
    });
    assert_eq!(both, Some((3, Error::Multiplication([3].into()))));
}
