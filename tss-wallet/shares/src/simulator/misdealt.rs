//! A dealer with an error in its memory finds that out by itself, before anybody is dealt a fragment: a complaint about one
//! would also show what is right of it, the other key's.

use std::sync::Arc;

use super::by_hand::shares_by_hand;
use super::ceremonies::{Ceremony, dealing_again, generation};
use super::stage::{Stage, Started, packets};
use super::{Dkg, DkgError, Machine, PartyIndex, Redeal};

/// How the first member's part ends once all others have said what they say first.
fn end_of<M: Machine>(mut started: Started<M>, misdeal: impl FnOnce(&mut M) -> bool) -> Option<DkgError> {
    let all: Vec<PartyIndex> = started.iter().map(|(party, ..)| *party).collect();
    let (me, mut dealer, _) = started.remove(0);
    assert!(misdeal(&mut dealer));
    let said = started.into_iter().flat_map(|(from, _, out)| packets(&all, from, out));
    said.filter(|packet| packet.to == me).find_map(|packet| dealer.feed(packet.from, &packet.body).err())
}

#[test]
fn a_dealer_signs_no_fragment_that_does_not_fit_what_it_tells_all() {
    let refresh = dealing_again(Ceremony::Refresh, &shares_by_hand(3), 1, 1);
    for error in [end_of(generation(1), Dkg::misdeal), end_of(refresh, Redeal::misdeal)] {
        assert!(matches!(&error, Some(DkgError::Own(why)) if why.contains("does not fit")), "{error:?}");
    }
}

#[test]
fn a_dealer_of_another_secret_is_named_by_its_points() {
    let mut old = shares_by_hand(3);
    let another = Arc::new(old[&2].guessed().unwrap());
    let liar = another.me();
    old.insert(2, another);
    let error = Stage::run(dealing_again(Ceremony::Refresh, &old, 1, 1)).err();
    assert!(matches!(&error, Some(DkgError::InvalidShare { culprit, .. }) if *culprit == liar), "{error:?}");
}
