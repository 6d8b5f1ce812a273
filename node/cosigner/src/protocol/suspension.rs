//! An operator's suspension of a member. It binds only the operator's own node; the other members are told so that
//! their operators see it.

use tss_wallet::MemberId;
use tss_wallet::audit::{self, Entry};
use tss_wallet::roster::MAX_MEMBERS;

use crate::context::Context;
use crate::error::state::StateError;
use crate::protocol::{reshare, rollback};
use crate::share::epoch::EpochState;
use crate::wire::refusal::peer_name;
use crate::wire::{Message, SessionHeader};

/// Suspends a member for the given reason, or resumes it if the reason is `None`. The change is stored and in the audit
/// log before the other members are notified and before this returns.
pub fn suspend(
    cx: &Context,
    share_state: &EpochState,
    member: MemberId,
    reason: Option<&str>,
) -> Result<(), StateError> {
    share_state.suspend(member, reason)?;
    if reason.is_some() {
        reshare::abort_ceremonies_with(cx, share_state.wallet(), &member);
    }
    cx.limits.reset_aborted_reshares(share_state.wallet());
    share_state.enforcer().log(&Entry {
        time: cx.chain().now(),
        kind: audit::Kind::Suspension,
        request: None,
        session: None,
        member: Some(member),
        txid: None,
        outcome: if reason.is_some() { "suspend" } else { "resume" }.to_owned(),
        detail: reason.unwrap_or_default().to_owned(),
    })?;
    share_state.enforcer().sync()?;
    rollback::announce(cx, share_state);
    for other in share_state.others().filter(|other| cx.peers.is_online(other)) {
        send_suspensions(cx, share_state, other);
    }
    Ok(())
}

/// Sends a member the list of the members that this operator has suspended.
pub fn send_suspensions(cx: &Context, share_state: &EpochState, member: MemberId) {
    let entries = share_state.enforcer().head().entries;
    let message = Message::Suspensions { entries, members: share_state.suspended().into_iter().collect() };
    cx.peers.send(&cx.peers.fresh_header(share_state.wallet(), share_state.epoch()), 0, member, &message);
}

/// Handles another member's list of the members that its operator has suspended.
pub fn on_suspensions(cx: &Context, from: MemberId, header: &SessionHeader, entries: u64, members: &[MemberId]) {
    let Some(share_state) = cx.shares.of_member(&header.wallet, &from) else { return };
    if members.len() > MAX_MEMBERS {
        tracing::warn!(%from, "suspensions dropped");
        return;
    }
    for (member, suspended) in
        share_state.suspensions().told_suspended(&share_state.public().roster, from, entries, members)
    {
        let (wallet, by, member) = (share_state.name(), peer_name(&from), peer_name(&member));
        tracing::warn!(wallet, by, member, suspended, "suspension by another operator; it binds nobody here");
    }
}
