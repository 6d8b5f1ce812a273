//! Translates messages for and from members that lack a feature.

use keyless_signer::wire::approval::Provenance;
use keyless_signer::wire::refusal::Refusal;
use tss_wallet::policy::Denial;

use crate::wire::version::Feature;
use crate::wire::{Message, SignRequest};

/// What to send in place of a message that the receiver could not decode. `None` if it can.
pub(crate) fn substitute(message: &Message, receiver_has: impl Fn(Feature) -> bool) -> Option<Message> {
    match message {
        // The signers of one attempt may run different releases.
        Message::Sign(request)
            if *request.provenance != Provenance::default() && !receiver_has(Feature::SignedApprovals) =>
        {
            Some(Message::Sign(SignRequest { provenance: Box::default(), ..request.clone() }))
        }
        Message::Refuse(Refusal::Expired) if !receiver_has(Feature::Guarantees) => {
            Some(Message::Refuse(Refusal::NeedsApproval))
        }
        Message::Refuse(refusal) if !receiver_has(Feature::Withdrawals) => {
            refusal.before_withdrawals().map(Message::Refuse)
        }
        _ => None,
    }
}

/// Recognizes the refusals that a member without `Feature::Withdrawals` relays, which arrive only as text.
///
/// The texts are those of 0.2.0, and do not follow this version's wording.
pub(crate) fn refusals_in(text: &str) -> Vec<Refusal> {
    let known = [
        ("another co-signer is paying under this name", Refusal::KeyHeld),
        ("its operator has not approved this yet", Refusal::NeedsApproval),
        ("its operator rejected this", Refusal::Policy(Denial::Rejected(String::new()))),
    ];
    known.into_iter().filter(|(wording, _)| text.contains(wording)).map(|(_, refusal)| refusal).collect()
}
