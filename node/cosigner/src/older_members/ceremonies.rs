//! Refusals of ceremonies that a member of an earlier release proposes.
//!
//! Such members pay and lease addresses with this one. Ceremonies wait until they are upgraded, so that every new epoch signs
//! only in `EcdsaMode::V2`.

use keyless_signer::wire::refusal::Refusal;
use tss_wallet::MemberId;

use crate::wire::version::OLDEST_PROTOCOL;
use crate::wire::{PROTOCOL_VERSION, Proposal};

fn is_earlier(version: u32) -> bool {
    (OLDEST_PROTOCOL.into()..PROTOCOL_VERSION).contains(&version)
}

/// Refuses an invitation of another version. Earlier ones have no refusal that says who must upgrade, so they get a text.
pub(crate) fn refuse_invitation(version: u32) -> Refusal {
    if !is_earlier(version) {
        return Refusal::OtherVersion(PROTOCOL_VERSION);
    }
    Refusal::Failed(format!(
        "it speaks protocol version {PROTOCOL_VERSION}; upgrade the members that speak version {version}, then try again"
    ))
}

/// Refuses a proposal of another version. An earlier coordinator then proposes to leave this member out, which would cost it
/// its share. The other participants do not accept that of a member that says it is available.
pub(crate) fn refuse_proposal(me: MemberId, proposal: &Proposal) -> Refusal {
    if is_earlier(proposal.version) && proposal.absent.contains(&me) {
        return Refusal::NotAbsent(vec![me]);
    }
    refuse_invitation(proposal.version)
}
