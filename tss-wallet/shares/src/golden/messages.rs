//! The envelope, and the messages of key generation, resharing and ECDSA signing with the library's types in them.
//!
//! Lists are shorter than in a real run, which changes nothing about the layout.

use dkls23_secp256k1::protocols::PartiesMessage;
use dkls23_secp256k1::protocols::signing::{Broadcast3to4, TransmitPhase1to2, TransmitPhase2to3};
use dkls23_secp256k1::utilities::multiplication::MulDataToReceiver;
use dkls23_secp256k1::utilities::ot::extension::{KAPPA, OTEDataToSender};
use k256::Secp256k1;
use keyless_golden::check;

use super::{decoded_from, dkls_index, identity, member, point, scalar};
use crate::dkg::wire as dkg;
use crate::dkg::wire::Dealt;
use crate::pair_setup::{PairMessage, wire as pair};
use crate::redeal::wire as reshare;
use crate::{Envelope, Epoch, Expected, Head, SessionId, SignedBroadcast, WalletId};

fn parties() -> PartiesMessage {
    PartiesMessage { sender: dkls_index(2), receiver: dkls_index(3) }
}

fn fragment() -> Dealt {
    decoded_from(&b"signed fragment".to_vec())
}

fn points(first: u64) -> Vec<k256::PublicKey> {
    [first, first + 1].map(|value| k256::PublicKey::from_affine(point(value)).unwrap()).to_vec()
}

fn pair_message() -> PairMessage {
    PairMessage(b"pair set-up".to_vec())
}

#[test]
fn envelope_formats() {
    check("envelope", |golden| {
        let session = SessionId::opened_by(&member(1), [4; 16]);
        for (name, receiver) in [("to-one", Some(member(2))), ("to-all", None)] {
            let envelope = Envelope {
                wallet: WalletId([3; 32]),
                epoch: Epoch(500),
                session,
                attempt: 600,
                round: 700,
                sender: member(1),
                receiver,
                body: b"body".to_vec(),
            };
            let bytes = envelope.seal(&identity(1)).unwrap();
            golden.bytes(&format!("envelope/{name}"), &bytes);
            let (wallet, epoch, session, attempt, round) = Default::default();
            let expected = Expected { me: member(2), sender: member(1), wallet, epoch, session, attempt, round };
            let opened = Envelope::open(&bytes, &expected).unwrap();
            assert_eq!(*opened.envelope(), envelope);
            golden.bytes(&format!("head/{name}"), &opened.head());
            assert_eq!(Head::open(&opened.head()).unwrap().envelope, Envelope { body: Vec::new(), ..envelope });
        }
        golden.value("derived-session-id", &SessionId::derive("kind", &[b"first", b"second"]));
        let signed = SignedBroadcast::sign(&identity(1), [5; 32], 2, b"body");
        golden.value("broadcast-signature", &signed);
        let broadcast = signed.with_body(b"body");
        golden.bytes("broadcast", &broadcast);
        assert_eq!(SignedBroadcast::split(2, &broadcast), Some((signed, b"body".as_slice())));
    });
}

#[test]
fn key_generation_messages() {
    check("keygen-messages", |golden| {
        let first = dkg::Round1 { frost_package: vec![1; 4], chain_commitment: [2; 32], points_commitment: [3; 32] };
        golden.value("round-1/broadcast", &first);
        golden.value("private", &dkg::Private { fragment: fragment(), pair: pair_message() });
        let ecdsa = dkg::EcdsaDealing { points: points(50), chain_part: [9; 32] };
        let proof = dkg::Proof { nonce: points(60)[0], response: scalar(12) };
        let schnorr_chain = dkg::Opening { value: [10; 32], salt: [11; 32] };
        golden.value("round-2/broadcast", &dkg::Round2 { ecdsa, proof, schnorr_chain });
    });
}

#[test]
fn reshare_messages() {
    check("reshare-messages", |golden| {
        golden.value("round-1/broadcast", &reshare::Commit { points: Some([1; 32]) });
        golden.value("round-1/private", &Some(pair_message()));
        let points = reshare::Points { ecdsa: points(50), schnorr: points(60), salt: [3; 32] };
        golden.value("round-2/broadcast", &reshare::Open { points: Some(points) });
        let pair = pair_message();
        golden.value("round-2/private", &reshare::PrivateOpen { fragments: Some(fragment()), pair: Some(pair) });
        golden.value("fragments", &reshare::Fragments { ecdsa: vec![4; 32], schnorr: vec![5; 32] });
    });
}

#[test]
fn pair_setup_messages() {
    check("pair-setup-messages", |golden| {
        let choices = pair::Choices { nonce: [1; 32], points: vec![[2; 32]] };
        golden.value("round-1", &pair::First { commitment: [3; 32], choices: Some(choices) });
        let challenge = pair::Challenge { point: [4; 32], differences: vec![[5; 32]], answer_hash: [6; 32] };
        let extension = OTEDataToSender {
            nonce: [7; 32],
            u: vec![std::array::from_fn(|_| 8); usize::from(KAPPA)],
            verify_x: std::array::from_fn(|_| 9),
            verify_t: vec![std::array::from_fn(|_| 10)],
        };
        let seeds = pair::Seeds { zero: [11; 32], gadget: [12; 32] };
        golden.value("round-2", &pair::Second { seeds, transfer: Some(pair::Transfer { challenge, extension }) });
        golden.value("round-3", &Some(pair::Third { answer: [13; 32], salt: [14; 32] }));
    });
}

#[test]
fn ecdsa_signing_messages() {
    check("ecdsa-messages", |golden| {
        let first = TransmitPhase1to2 {
            parties: parties(),
            session_binding: [1; 32],
            commitment: [2; 32],
            mul_transmit: OTEDataToSender {
                nonce: [3; 32],
                // The decoder requires all rows of the matrix.
                u: vec![std::array::from_fn(|_| 4); usize::from(KAPPA)],
                verify_x: std::array::from_fn(|_| 5),
                verify_t: vec![std::array::from_fn(|_| 6)],
            },
        };
        golden.value("phase-1", &first);
        let second = TransmitPhase2to3::<Secp256k1> {
            parties: parties(),
            session_binding: [1; 32],
            gamma_u: point(2),
            gamma_v: point(3),
            psi: scalar(4),
            public_share: point(5),
            instance_point: point(6),
            salt: vec![7; 4],
            mul_transmit: MulDataToReceiver {
                vector_of_tau: vec![vec![scalar(8), scalar(9)]],
                ote_salt: [10; 32],
                verify_r: [11; 32],
                verify_u: vec![scalar(12)],
                gamma_sender: vec![scalar(13)],
            },
        };
        golden.value("phase-2", &second);
        golden.value("phase-3", &Broadcast3to4::<Secp256k1> { u: scalar(1), w: scalar(2) });
    });
}
