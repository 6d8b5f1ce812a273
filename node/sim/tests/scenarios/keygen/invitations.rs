//! Invitations to new wallets: invalid ones are refused with a specific reason, and many from one member need operator
//! approval.

use bitcoin::Network;
use bitcoin::hashes::Hash;
use keyless_cosigner::wire::{Blob, Invitation, Message, PROTOCOL_VERSION, SessionHeader};
use keyless_signer::wire::refusal::{Refusal, peer_name};
use keyless_sim::chain::FakeChain;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::{DkgParams, Epoch, MemberId, Roster, SessionId, Split, WalletId};

use crate::signing::request_refusals::Requester;

/// Builds an invitation to a new wallet with the same members.
pub fn invitation(asker: &Requester, name: &str) -> Invitation {
    let cosigner = asker.cosigner();
    Invitation {
        version: PROTOCOL_VERSION,
        name: name.to_owned(),
        network: cosigner.network().magic().to_bytes(),
        genesis: cosigner.genesis(),
        threshold: 2,
        members: asker.raw.share_state.members().to_vec(),
        split: false,
        birth_time: 0,
        birth_height: 0,
        avoid_reuse: false,
        fallback: None,
    }
}

pub fn header(asker: &Requester, invitation: &Invitation) -> SessionHeader {
    let split = if invitation.split { Split::Accepted } else { Split::Refused };
    let roster = Roster::new(invitation.threshold, invitation.members.clone(), split).unwrap();
    let session: SessionId = asker.raw.fresh();
    let wallet = DkgParams::wallet_id(&invitation.name, asker.cosigner().network(), &roster, &session);
    SessionHeader { wallet, epoch: Epoch(0), session }
}

#[keyless_sim::test]
async fn invalid_invitation_is_refused_with_a_specific_reason() {
    let mut asker = Requester::new(AddressType::Bech32).await;
    let members = asker.raw.share_state.members().to_vec();
    let base = invitation(&asker, "x");
    let without: Vec<MemberId> = members.iter().copied().filter(|member| *member != asker.victim).collect();
    let name = |name: &str| Invitation { name: name.to_owned(), ..base.clone() };
    let cases = [
        (Invitation { version: PROTOCOL_VERSION + 1, ..base.clone() }, Refusal::OtherVersion(PROTOCOL_VERSION)),
        (Invitation { network: [0; 4], ..base.clone() }, Refusal::OtherNetwork),
        (Invitation { genesis: bitcoin::BlockHash::all_zeros(), ..base.clone() }, Refusal::OtherNetwork),
        (Invitation { members: without, ..base.clone() }, Refusal::OtherMembers),
        (name("../w"), Refusal::UnsafeName("../w".to_owned())),
        (name("w"), Refusal::NameTaken("w".to_owned())),
    ];
    for (invitation, refusal) in cases {
        let header = header(&asker, &invitation);
        let answer = asker.raw.ask_in(&header, asker.victim, &Message::Invite(invitation)).await;
        assert_eq!(answer, Message::Refuse(refusal));
    }
    let lie = SessionHeader { wallet: WalletId([3; 32]), ..header(&asker, &base) };
    let answer = asker.raw.ask_in(&lie, asker.victim, &Message::Invite(base.clone())).await;
    assert!(matches!(answer, Message::Refuse(Refusal::Malformed(_))), "{answer:?}");
    let roster = Invitation { threshold: 9, ..base.clone() };
    let known = header(&asker, &base);
    let answer = asker.raw.ask_in(&known, asker.victim, &Message::Invite(roster)).await;
    assert!(matches!(answer, Message::Refuse(Refusal::Malformed(_))), "{answer:?}");
    let spoilt = name("y");
    let other = header(&asker, &spoilt);
    let answer = asker.raw.ask_in(&other, asker.victim, &Message::Invite(spoilt)).await;
    assert!(matches!(answer, Message::Join(_)), "{answer:?}");
    let parts = base.members.iter().map(|member| (*member, [7; 32])).collect();
    asker.raw.send(asker.victim, &other, &Message::Begin(parts));
    let refusal = asker.raw.wait_for_refusal(&other).await;
    assert!(refusal.contains("left this member's contribution out of"), "{refusal}");
    let made = header(&asker, &base);
    let answer = asker.raw.ask_in(&made, asker.victim, &Message::Invite(base.clone())).await;
    let Message::Join(part) = answer else { panic!("{answer:?}") };
    let parts = base.members.iter().map(|member| (*member, part)).collect();
    // There is no wallet yet in which to record an accusation, so the error identifies the culprit.
    asker.raw.send(asker.victim, &made, &Message::Begin(parts));
    asker.raw.send(asker.victim, &made, &Message::Protocol(vec![Blob(vec![9])]));
    let refusal = asker.raw.wait_for_refusal(&made).await;
    assert!(refusal.contains("malformed") && refusal.contains(&peer_name(&asker.raw.me)), "{refusal}");
    asker.cluster.shutdown().await;
}

/// Number of wallets that one member may create with another before operator approval is required.
const WALLETS_WITHOUT_APPROVAL: usize = 24;

#[keyless_sim::test]
async fn creating_many_wallets_requires_operator_approval() {
    let mut asker = Requester::over(FakeChain::on(Network::Signet), AddressType::Bech32).await;
    for number in 0..=WALLETS_WITHOUT_APPROVAL {
        let invitation = invitation(&asker, &number.to_string());
        let header = header(&asker, &invitation);
        let answer = asker.raw.ask_in(&header, asker.victim, &Message::Invite(invitation)).await;
        if number == WALLETS_WITHOUT_APPROVAL {
            assert_eq!(answer, Message::Refuse(Refusal::NeedsApproval));
            break;
        }
        assert!(matches!(answer, Message::Join(_)), "{number}: {answer:?}");
        asker.raw.send(asker.victim, &header, &Message::Refuse(Refusal::Aborted("a test".to_owned())));
        asker.raw.wait_for_refusal(&header).await;
    }
    asker.cluster.shutdown().await;
}
