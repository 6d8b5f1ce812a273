//! Removed members, and the rosters of other epochs.

use keyless_signer::state::rosters::with_former;
use keyless_signer::wire::refusal::Refusal;
use keyless_signer::wire::warnings::FormerRosters;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::{Epoch, MemberId, PublicKeys, Roster, SigningIdentity, Split};

use crate::member::{member_ids, wallet};

/// A 2-of-3 that has only this member in common with the wallet's roster.
fn with_strangers(member: MemberId) -> Roster {
    let [second, third] = [8, 9].map(|seed| SigningIdentity::from_seed(&[seed; 32]).member_id());
    Roster::new(2, vec![member, second, third], Split::Refused).unwrap()
}

fn next_epoch(keys: &PublicKeys, roster: Roster) -> PublicKeys {
    PublicKeys { epoch: Epoch(keys.epoch.0 + 1), roster, ..keys.clone() }
}

#[tokio::test(start_paused = true)]
async fn a_removal_and_its_override_each_outlast_a_restart() {
    let [member] = wallet();
    let [me, removed, _] = member_ids();
    let checked = member.check(removed, &member.payment(AddressType::Bech32));
    let own = member.signer.public().as_ref();
    let later = &next_epoch(own, with_strangers(me));

    member.signer.removals().update(|removals| removals.learn(me, &own.into(), &later.into(), true)).unwrap();
    let member = member.restarted();
    assert!(matches!(member.decide(removed, &checked).await, Err(Refusal::NoMember(_))));

    member.signer.removals().readmit(&removed).unwrap();
    assert_eq!(member.restarted().decide(removed, &checked).await.err(), None);
}

#[test]
fn a_roster_is_published_as_former_once_it_has_changed() {
    let [member] = wallet();
    let own = member.signer.public();
    let former = |roster| {
        let published = with_former(member.signer.db(), &next_epoch(own, roster), FormerRosters([].into()));
        Vec::from_iter(published.unwrap().0)
    };

    assert_eq!(former(own.roster.clone()), []);
    assert_eq!(former(with_strangers(member.id())), [(own.epoch, own.roster.clone())]);
}
