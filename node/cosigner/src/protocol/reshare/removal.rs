//! Learns from other members' public keys who was removed while this member was away, and lets the operator override that.

use std::collections::BTreeSet;

use keyless_signer::error::state::StateError;
use keyless_signer::state::removals::rules::revived;
use keyless_signer::wire::refusal::{Refusal, peer_name};
use tss_wallet::{MemberId, PublicKeys, RedealParams};

use crate::context::parts::Transport;
use crate::protocol::epochs;
use crate::protocol::share_log::{note, note_once};
use crate::share::epoch::EpochState;

/// Records the members that the latest proven epoch lacks. Needs neither the ceremony lock nor an unlocked share.
pub(super) fn learn(cx: Transport<'_>, share_state: &EpochState, shown: &[(MemberId, PublicKeys)]) {
    let mine: &PublicKeys = share_state.public();
    let Some(keys) = epochs::proven_successor(cx, share_state, shown) else { return };
    share_state.later().note_successor(keys);
    let is_live = epochs::is_live(share_state, shown, keys);
    let (wallet, before) = (share_state.name(), share_state.removed());
    let stored = share_state.removals().update(|removals| removals.learn(cx.me(), &mine.into(), &keys.into(), is_live));
    if let Err(error) = stored {
        tracing::error!(wallet, %error, "the list of removed members could not be stored; trying again later");
    }
    for (member, epoch) in share_state.removed().into_iter().filter(|(member, _)| !before.contains_key(member)) {
        share_state.nonces().forget(&member);
        let member = peer_name(&member);
        tracing::warn!(wallet, member, %epoch, "a later epoch has removed a member, which is refused from now on");
        note(cx.chain, share_state, "removed", format!("{member} is not a member of epoch {epoch}"));
    }
}

/// Refuses a change of shares in which a removed member would deal or receive.
pub(super) fn check_change(share_state: &EpochState, params: &RedealParams) -> Result<(), Refusal> {
    let removals = share_state.removals().for_share(share_state.public());
    let refused = removals.refused_in_change(share_state.epoch(), params.old.epoch, &params.participants());
    let refused = refused.or_else(|| {
        let base: &PublicKeys = &params.old;
        let former: BTreeSet<MemberId> =
            base.roster.members().iter().copied().filter(|member| epochs::is_former(share_state, member)).collect();
        revived(&former, &base.into(), base.follows(share_state.public()) || share_state.later().is_successor(base))
    });
    refused.map_or(Ok(()), |member| Err(Refusal::NoMember(peer_name(&member))))
}

/// Lets this member use its share with a removed member again. Does nothing for any other member.
pub fn readmit(cx: Transport<'_>, share_state: &EpochState, member: &MemberId) -> Result<(), StateError> {
    let Some(epoch) = share_state.removed().remove(member) else { return Ok(()) };
    let name = peer_name(member);
    note_once(cx.chain, share_state, "readmitted", format!("{name}, which is not a member of epoch {epoch}"))?;
    share_state.removals().readmit(member)?;
    // The member's facts were ignored meanwhile.
    share_state.exchange().forget(*member);
    tracing::warn!(wallet = share_state.name(), member = name, %epoch, "the operator has readmitted a removed member");
    Ok(())
}
