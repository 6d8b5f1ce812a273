//! The ECDSA modes beside each other: which shares run which, and what happens when signers disagree.

use std::collections::BTreeSet;

use tss_wallet::sign::{LowR, Verdict};
use tss_wallet::{Dkg, DkgError, EcdsaMode, EcdsaModes, SignError, SigningSession};

use crate::cluster::{Net, check, dkg_params, identities, party, quorum, quorum_for, sign_params};
use crate::sign_low_r::{items, net_with};

pub const MODES: [EcdsaMode; 3] =
    [EcdsaMode::Library(LowR::Restart), EcdsaMode::Library(LowR::Rerandomize), EcdsaMode::V2];

#[test]
fn shares_of_either_kind_sign_in_three_messages_of_66_kb_an_item() {
    for (modes, signers) in
        [(EcdsaModes::All, &[1, 3][..]), (EcdsaModes::V2Only, &[2, 3]), (EcdsaModes::V2Only, &[1, 2, 3])]
    {
        let shares = quorum_for(modes, signers.len() as u8, 3);
        assert!(shares.iter().all(|share| share.ecdsa_modes() == modes));
        let params = sign_params(signers, items(20, 2), 1);
        let mut net = net_with(&shares, &params, 1, EcdsaMode::V2);
        net.run_honestly();
        for session in net.nodes.values() {
            let signatures = session.finished().unwrap();
            params.items.iter().zip(&signatures).for_each(|(item, signature)| check(&shares[0], item, signature));
        }
        let to_one_peer = net.log.iter().filter(|packet| packet.from == party(3) && packet.to == party(signers[0]));
        let lengths: Vec<usize> = to_one_peer.map(|packet| packet.body.len()).collect();
        assert_eq!((lengths.len(), lengths.iter().sum::<usize>() / 1_000), (3, 20 * 65_828 / 1_000 + 9));
    }
}

#[test]
fn a_v2_only_share_refuses_the_librarys_modes_for_ecdsa_alone() {
    let shares = quorum_for(EcdsaModes::V2Only, 2, 2);
    for low_r in [LowR::Restart, LowR::Rerandomize] {
        let start =
            |items| SigningSession::start_with(shares[0].clone(), &sign_params(&[1, 2], items, 1), &[0; 32], low_r);
        assert!(matches!(start(items(1, 1)), Err(SignError::OwnState(_))));
        assert!(start(items(0, 1)).is_ok());
    }
}

#[test]
fn signers_in_different_modes_drop_each_others_messages() {
    let (shares, params) = (quorum(2, 2), (&sign_params(&[1, 2], items(1, 0), 1)).into());
    let start =
        |member: usize, mode| SigningSession::start_in(mode, shares[member].clone(), &params, &[0; 32]).unwrap();
    for (own, other) in MODES.into_iter().flat_map(|own| MODES.map(|other| (own, other))) {
        let result = start(0, own).0.receive(party(2), &start(1, other).1[0].body);
        assert_eq!(result.err(), (own != other).then_some(SignError::OtherSession { from: party(2) }));
    }
}

#[test]
fn members_that_want_different_modes_make_no_wallet() {
    let start = |(identity, modes)| {
        let (dkg, out) = Dkg::start_for(modes, dkg_params(2, 2), identity, rand::random()).unwrap();
        (dkg.me(), dkg, out)
    };
    let mut net =
        Net::new(identities(2).into_iter().zip([EcdsaModes::All, EcdsaModes::V2Only]).map(start).collect(), 1);
    net.run_honestly();
    assert!(net.nodes.values().all(|dkg| dkg.finished().is_none()));
    assert!(matches!(net.errors[0].2, DkgError::OtherParameters { .. }), "{:?}", net.errors);
}

#[test]
fn two_cheaters_in_one_batch_get_two_bans_in_every_mode() {
    let shares = quorum(3, 3);
    for (mode, round) in MODES.into_iter().flat_map(|mode| [(mode, 1), (mode, 2)]) {
        let mut net = net_with(&shares, &sign_params(&[1, 2, 3], items(2, 0), 1), 1, mode);
        net.run(|mut packet| {
            if packet.to == party(1) && packet.body[0] == round {
                // Member 2 spoils the middle of the first item, and member 3 that of the second.
                let at = packet.body.len() * (2 * usize::from(packet.from.get()) - 3) / 4;
                packet.body[at] ^= 1;
            }
            vec![packet]
        });
        let (.., error) = net.errors.iter().find(|(at, ..)| *at == party(1)).unwrap();
        assert_eq!(error.verdict(), Verdict::Ban, "{mode:?}, round {round}: {error:?}");
        assert_eq!(*net.nodes[&party(1)].bans(), BTreeSet::from([party(2), party(3)]), "{mode:?}, round {round}");
    }
}
