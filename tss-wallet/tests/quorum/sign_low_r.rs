//! The two ways to a low R: what a session sends in each, and what happens when signers disagree.

use std::sync::Arc;

use tss_wallet::sign::{LowR, Verdict, bytes_per_peer};
use tss_wallet::wallet::keychain::{AddressType, Branch};
use tss_wallet::{EcdsaMode, KeyShare, SignError, SignItem, SignParams, SigningSession};

use crate::cluster::{Net, check, key, party, quorum, sign_params};

/// Like `cluster::sign_net`, in the given mode.
pub fn net_with(shares: &[Arc<KeyShare>], params: &SignParams, order: u64, mode: EcdsaMode) -> Net<SigningSession> {
    let started = params.signers.iter().map(|signer| {
        let share = shares[signer.position()].clone();
        let (session, out) = SigningSession::start_in(mode, share, &params.into(), &rand::random()).unwrap();
        (*signer, session, out)
    });
    Net::new(started.collect(), order)
}

pub fn items(ecdsa: usize, taproot: usize) -> Vec<SignItem> {
    let types = [vec![AddressType::Bech32; ecdsa], vec![AddressType::Bech32m; taproot]].concat();
    let item = |(kind, index)| SignItem { key: key(kind, Branch::External, index), message: [index as u8; 32] };
    types.into_iter().zip(0..).map(item).collect()
}

/// `check` requires a low R, a low S and the right recovery id.
fn signs_in_fixed_rounds_and_bytes(shares: &[Arc<KeyShare>], signers: &[u8], ecdsa: usize, taproot: usize) {
    let params = sign_params(signers, items(ecdsa, taproot), 1);
    let mut net = net_with(shares, &params, 1, EcdsaMode::Library(LowR::Rerandomize));
    net.run_honestly();
    assert!(net.errors.is_empty(), "{:?}", net.errors);
    let signatures = net.nodes[&party(1)].finished().unwrap();
    assert_eq!(signatures.len(), params.items.len());
    params.items.iter().zip(&signatures).for_each(|(item, signature)| check(&shares[0], item, signature));
    assert!(net.nodes.values().all(|session| session.finished().as_ref() == Some(&signatures)));

    let sent = net.log.iter().filter(|packet| (packet.from, packet.to) == (party(1), party(2)));
    let sizes: Vec<usize> = sent.map(|packet| packet.body.len()).collect();
    assert_eq!(sizes.len(), if ecdsa > 0 { 3 } else { 2 });
    assert_eq!(sizes.iter().sum::<usize>(), bytes_per_peer(&params.items), "{ecdsa} and {taproot} items: {sizes:?}");
}

#[test]
fn rerandomizing_takes_three_messages_of_a_known_size() {
    assert_eq!(bytes_per_peer(&[]), 0);
    let shares = quorum(2, 2);
    // The length of a list of 128 takes a second byte.
    for (ecdsa, taproot) in [(1, 0), (0, 1), (2, 3), (128, 0)] {
        signs_in_fixed_rounds_and_bytes(&shares, &[1, 2], ecdsa, taproot);
    }
    signs_in_fixed_rounds_and_bytes(&quorum(3, 3), &[1, 2, 3], 12, 1);
}

#[test]
fn signers_in_different_modes_drop_each_others_messages() {
    let shares = quorum(2, 2);
    let params = sign_params(&[1, 2], items(1, 1), 1);
    let (restart, first) = SigningSession::start(shares[0].clone(), &params, &[1; 32]).unwrap();
    let (rerandomize, second) =
        SigningSession::start_with(shares[1].clone(), &params, &[2; 32], LowR::Rerandomize).unwrap();
    let mut net = Net::new(vec![(party(1), restart, first), (party(2), rerandomize, second)], 1);
    net.run_honestly();
    assert_eq!((net.log.len(), net.errors.len()), (2, 2));
    for (at, from, error) in &net.errors {
        assert_eq!(*error, SignError::OtherSession { from: *from });
        assert_eq!((error.verdict(), error.culprit()), (Verdict::Dropped, None));
        assert_eq!(net.nodes[at].waiting_for(), [*from]);
    }
}

#[test]
fn a_changed_share_yields_no_signature_and_no_ban() {
    /// Round, binding and length.
    const VIEW_OFFSET: usize = 1 + 32 + 4;
    let shares = quorum(2, 2);
    let params = sign_params(&[1, 2], items(4, 0), 1);
    let error_after = |change: fn(&mut Vec<u8>)| {
        let mut net = net_with(&shares, &params, 1, EcdsaMode::Library(LowR::Rerandomize));
        net.run(|mut packet| {
            if packet.from == party(2) && packet.body[0] == 3 {
                change(&mut packet.body);
            }
            vec![packet]
        });
        assert!(net.nodes[&party(1)].finished().is_none());
        net.errors.remove(0).2
    };
    let error = error_after(|body| *body.last_mut().unwrap() ^= 1);
    assert!(matches!(error, SignError::Unattributed(_)), "{error:?}");
    assert_eq!(error_after(|body| body[VIEW_OFFSET] ^= 1), SignError::Equivocation { with: party(2) });
    assert_eq!(error_after(|body| body[0] = 4), SignError::Malformed { culprit: party(2) });
}

#[test]
fn ecdsa_shares_are_announced_with_the_third_message() {
    let shares = quorum(2, 2);
    let mut net = net_with(&shares, &sign_params(&[1, 2], items(4, 0), 1), 1, EcdsaMode::Library(LowR::Rerandomize));
    let mut announced = 0;
    while let Some(packet) = net.queue.pop_front() {
        let session = net.nodes.get_mut(&packet.to).unwrap();
        let outgoing = session.receive(packet.from, &packet.body).unwrap();
        assert_eq!(session.gives_share(), outgoing.iter().any(|message| message.body[0] == 3));
        announced += usize::from(session.gives_share());
        net.post(packet.to, outgoing);
    }
    assert_eq!(announced, 2);
}
