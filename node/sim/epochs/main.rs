//! An exhaustive search of the epoch switch. `node/docs/design/epoch-model.md` has the assumptions and the results.
//!
//! Each test names the properties that its configuration breaks. All others must hold in every reachable state.
#![allow(clippy::unwrap_used, clippy::panic)]

mod keys;
mod member;
mod properties;
mod steps;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Checker, Model};

use crate::keys::{Roster, Set};
use crate::properties::{
    CAN_SIGN, NO_DEALING_WITH_REMOVED, NO_LASTING_FORK, NO_SIGNING_WITH_REMOVED, ONE_QUORUM, ONE_SUCCESSOR, PROGRESS,
};
use crate::world::Config;

const ANY: Set = Set::of(&[0, 1, 2, 3]);
const STAYER: Set = Set::of(&[1]);
const LEAVER: Set = Set::of(&[2]);
const THREE: Roster = Roster { threshold: 2, members: Set::of(&[0, 1, 2]) };
const REPLACED: Roster = Roster { threshold: 2, members: Set::of(&[0, 1, 3]) };
/// The fourth node may take the place of any member, also of an honest one or the standby.
const ANY_REPLACED: &[Roster] = &[
    THREE,
    REPLACED,
    Roster { threshold: 2, members: Set::of(&[0, 2, 3]) },
    Roster { threshold: 2, members: Set::of(&[1, 2, 3]) },
];
const FOUR: Roster = Roster { threshold: 3, members: ANY };

const HONEST: Config = Config {
    rosters: &[THREE, REPLACED],
    attempts: 2,
    malicious: Set::EMPTY,
    may_be_absent: ANY,
    has_common_dealer: false,
    has_interruptions: true,
    may_forget: Set::EMPTY,
    sleeper: None,
    has_released_rules: false,
    standby_skips_removed: false,
};
const THIEF: Config = Config { malicious: LEAVER, ..HONEST };

/// Prints a path to each broken property.
fn check(config: Config, broken: &[&str]) {
    let checker = config.checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    let mut found = BTreeMap::from_iter(checker.discoveries());
    assert!(found.remove(PROGRESS).is_some(), "the members refuse too much");
    for (name, path) in &found {
        println!("\"{name}\" is broken by:");
        path.clone().into_actions().iter().for_each(|step| println!("    {step:?}"));
    }
    assert_eq!(BTreeSet::from_iter(found.into_keys()), broken.iter().copied().collect());
}

/// A later change can overtake an interrupted one that some members have activated.
const OVERTAKEN: [&str; 2] = [ONE_SUCCESSOR, ONE_QUORUM];
/// The malicious member is needed for signing once an honest one has no share.
const STALLED: [&str; 3] = [ONE_SUCCESSOR, ONE_QUORUM, CAN_SIGN];
const FORKED: [&str; 4] = [ONE_SUCCESSOR, ONE_QUORUM, CAN_SIGN, NO_LASTING_FORK];

#[test]
fn a_member_with_proof_signs_and_deals_with_a_removed_one_only_under_the_released_rules() {
    let config = Config { has_interruptions: false, ..THIEF };
    check(config, &FORKED);
    let broken = [&FORKED[..], &[NO_SIGNING_WITH_REMOVED, NO_DEALING_WITH_REMOVED]].concat();
    check(Config { has_released_rules: true, ..config }, &broken);
}

#[test]
fn withheld_certificates_undo_a_removal_only_under_the_released_rules() {
    let config = Config { may_be_absent: Set::EMPTY, ..THIEF };
    check(config, &OVERTAKEN);
    check(Config { has_released_rules: true, ..config }, &[ONE_SUCCESSOR, ONE_QUORUM, NO_SIGNING_WITH_REMOVED]);
}

#[test]
fn a_member_that_meets_the_thief_first_refuses_it_only_as_a_standby() {
    let config = |is_standby| Config { may_be_absent: STAYER, sleeper: Some((1, is_standby)), ..THIEF };
    check(config(true), &STALLED);
    check(config(false), &[&STALLED[..], &[NO_SIGNING_WITH_REMOVED]].concat());
}

#[test]
fn a_standby_refuses_the_thief_only_if_it_waits_for_removed_members_too() {
    let config = Config { rosters: ANY_REPLACED, has_common_dealer: true, sleeper: Some((1, true)), ..THIEF };
    check(config, &STALLED);
    check(Config { standby_skips_removed: true, ..config }, &[&STALLED[..], &[NO_SIGNING_WITH_REMOVED]].concat());
}

#[test]
fn a_removal_of_any_member_holds_only_if_changes_have_an_honest_dealer_in_common() {
    let config = Config { rosters: ANY_REPLACED, ..THIEF };
    check(Config { has_common_dealer: true, ..config }, &STALLED);
    // The malicious member replaces each honest one with the other's help.
    check(Config { may_be_absent: Set::EMPTY, ..config }, &[ONE_SUCCESSOR, ONE_QUORUM, NO_SIGNING_WITH_REMOVED]);
}

#[test]
fn refreshes_with_every_member_keep_all_properties() {
    check(Config { rosters: &[THREE], attempts: 3, may_be_absent: Set::EMPTY, ..HONEST }, &[]);
}

#[test]
fn honest_members_converge_and_sign_whoever_is_absent() {
    check(HONEST, &OVERTAKEN);
    check(Config { rosters: &[THREE, FOUR], ..HONEST }, &[ONE_SUCCESSOR]);
}

#[test]
fn a_malicious_member_cannot_stop_a_wallet_that_leaves_nobody_out() {
    check(Config { may_be_absent: Set::EMPTY, malicious: STAYER, ..HONEST }, &OVERTAKEN);
    check(Config { may_be_absent: Set::EMPTY, rosters: &[FOUR, REPLACED], ..THIEF }, &[ONE_SUCCESSOR]);
}

#[test]
fn a_malicious_member_that_changes_shares_with_each_honest_one_alone_forks_three_members_but_not_four() {
    check(THIEF, &[&FORKED[..], &[NO_SIGNING_WITH_REMOVED]].concat());
    check(Config { rosters: &[FOUR, REPLACED], ..THIEF }, &[ONE_SUCCESSOR, CAN_SIGN]);
}

#[test]
fn a_lost_or_old_disk_cannot_stop_a_wallet_that_leaves_nobody_out() {
    check(Config { may_forget: ANY, may_be_absent: Set::EMPTY, ..HONEST }, &OVERTAKEN);
}

#[test]
fn a_lost_or_old_disk_beside_another_fault_can_stop_the_wallet() {
    check(Config { may_forget: STAYER, rosters: &[FOUR], ..HONEST }, &[ONE_SUCCESSOR, CAN_SIGN]);
    check(Config { may_forget: STAYER, may_be_absent: Set::EMPTY, ..THIEF }, &STALLED);
}

#[test]
fn a_removal_holds_through_three_changes_with_one_member_absent() {
    check(Config { attempts: 3, may_be_absent: STAYER, ..THIEF }, &STALLED);
}

#[test]
fn a_removal_holds_whoever_is_absent_if_changes_have_an_honest_dealer_in_common() {
    check(Config { has_common_dealer: true, ..THIEF }, &STALLED);
}

#[test]
fn uninterrupted_changes_have_one_successor() {
    let thief = Config { attempts: 3, has_interruptions: false, ..THIEF };
    check(Config { malicious: Set::EMPTY, ..thief }, &[]);
    check(Config { may_be_absent: Set::EMPTY, ..thief }, &[]);
    check(Config { has_common_dealer: true, ..thief }, &[CAN_SIGN]);
    check(Config { rosters: &[FOUR, REPLACED], ..thief }, &[CAN_SIGN]);
}

#[test]
fn a_malicious_newcomer_forks_the_wallet_if_the_only_common_dealer_leaves() {
    let config = Config { malicious: Set::of(&[3]), ..HONEST };
    check(Config { has_common_dealer: true, ..config }, &STALLED);
    check(config, &FORKED);
}
