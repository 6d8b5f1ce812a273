//! Fallback terms in messages, and in a creation that waits for approval.

use bitcoin::Network;
use keyless_golden::check;
use keyless_signer::wire::request_facts::Ending;
use tss_wallet::WalletId;
use tss_wallet::keys::fallback::{Fallback, FallbackTerms};

use crate::golden::invitation;
use crate::golden::messages::proposal;
use crate::share::membership::changes::stored::StoredProgress;
use crate::wire::{self, Invitation, Message, Proposal, WireError};

const KEY: &str = "[0a1b2c3d/86h/1h/0h]tpubDCGFPGYLgFgSqHR7dnxaTjV1ekpy2k9aXRHnD14fCViBTRtYjTDvw7NaqwDFCpXiFSAPcSRp3Y96ZoywgAwqKqWLykqFzDnZYdarDRpdCVy";

fn terms() -> FallbackTerms {
    FallbackTerms::new(Network::Regtest, &[KEY], None, 300).unwrap()
}

fn invitation_on(network: Network) -> Invitation {
    let fallback = Some(Fallback::new(WalletId([1; 32]), terms()));
    Invitation { network: network.magic().to_bytes(), fallback, ..invitation() }
}

#[test]
fn fallback_terms_match_the_golden_bytes() {
    check("fallback-terms", |golden| {
        let facts = invitation_on(Network::Regtest);
        let invite = Message::Invite(facts.clone());
        let reshare = Message::Reshare(Box::new(Proposal { invitation: facts, ..proposal() }));
        for (name, message) in [("invite", invite), ("reshare", reshare)] {
            let body = wire::encode(&message).unwrap();
            golden.bytes(name, &body);
            assert_eq!(wire::decode(&body), Ok(message));
        }
        let progress = Box::new(StoredProgress::Stopped(Ending::Expired));
        golden.value("progress", &StoredProgress::WithFallback(terms(), progress));
    });
}

#[test]
fn terms_that_are_invalid_on_the_network_are_not_decoded() {
    let body = wire::encode(&Message::Invite(invitation_on(Network::Bitcoin))).unwrap();
    assert_eq!(wire::decode(&body), Err(WireError::Body));
}
