//! A dealer that does not know its share can still publish points that all others accept, as long as fewer than the next
//! threshold of them look at their fragments (`redeal::dealing` has the test). It does not know its new share either, and has
//! to sign with that before the epoch counts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ceremonies::{Ceremony, by_seed, dealing_again, generation, sign};
use super::stage::{Stage, packets};
use super::{DkgError, Machine, PartyIndex, Redeal};

#[test]
fn a_dealer_that_does_not_know_its_share_fails_at_the_test_signatures_and_the_old_shares_stay() {
    let old = by_seed(&Stage::run(generation(9)).unwrap().shares);
    let stage = Stage::run(dealing_again(Ceremony::Refresh, &old, 9, 1)).unwrap();
    // Everything was dealt, and all have seen the same.
    let mut machines: BTreeMap<PartyIndex, Redeal> =
        stage.all.iter().map(|party| (*party, stage.entry(Redeal::ECHO, *party))).collect();
    let liar = stage.all[0];
    assert!(machines.get_mut(&liar).unwrap().guess_share());
    let mut queue = VecDeque::from(stage.sent(Redeal::ECHO, None));
    let mut failed: BTreeSet<PartyIndex> = BTreeSet::new();
    while let Some(packet) = queue.pop_front() {
        if failed.contains(&packet.to) {
            continue;
        }
        match machines.get_mut(&packet.to).unwrap().receive(packet.from, &packet.body) {
            Ok(out) => queue.extend(packets(&stage.all, packet.to, out)),
            Err(error) => {
                assert!(matches!(error, DkgError::Trial(_)), "{error:?}");
                failed.insert(packet.to);
            }
        }
    }
    assert!(!failed.is_empty());
    // Nobody has signed the certificate but those who never met the liar in a test signature, and it is complete nowhere.
    assert!(machines.values().all(|machine| machine.finished().is_none()));
    sign([&old[&1], &old[&2]]);
    sign([&old[&2], &old[&3]]);
}
