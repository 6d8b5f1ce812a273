//! Lifting pair bans, which takes both a fresh pairwise setup and operator approval.
//!
//! Every epoch redoes the pairwise setup between all share holders, and any member, including a banned one, can trigger
//! a new epoch. So a ban carries over into later epochs until this member's operator lifts it. The banned member is
//! notified and bans this member in turn, so the operators of both must agree. Embedded co-signers have a single
//! operator and need no approval.

use std::sync::Arc;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::store::Ban;
use tss_wallet::{Epoch, MemberId};

use crate::context::Context;
use crate::error::state::StateError;
use crate::protocol::share_log::note;
use crate::schema::approval::{Approval, OPEN_SECONDS_UNATTENDED};
use crate::share::approvals::OperatorReply;
use crate::share::epoch::EpochState;
use crate::wire::SessionHeader;
use crate::wire::refusal::peer_name;

/// Handles a peer's report that a check failed between it and this member, by banning the pair. A false report excludes
/// only the reporter.
pub fn on_pair_banned(cx: &Context, from: MemberId, header: &SessionHeader, epoch: Epoch) {
    let known = cx.shares.of_member(&header.wallet, &from);
    // The report is repeated on every connection, in case it was lost.
    let is_news = |share_state: &Arc<EpochState>| {
        epoch <= share_state.epoch() && !share_state.pair_bans().knows_failure(&from, epoch)
    };
    let Some(share_state) = known.filter(is_news) else { return };
    let member = peer_name(&from);
    tracing::warn!(
        wallet = share_state.name(),
        member,
        "a member says that a check failed with this one; the two sign apart"
    );
    let (time_seconds, reason) = (cx.chain().now(), "by its word".to_owned());
    if let Err(error) = share_state.pair_bans().keep_ban(Ban { member: from, epoch, time_seconds, reason }) {
        tracing::error!(wallet = share_state.name(), %error, "a ban could not be stored; the other end keeps its own");
    }
    cx.sessions.pair_banned(share_state.wallet(), from);
    note(cx, &share_state, "banned by a member", member);
}

/// Lifts the bans whose pairs have a fresh setup and that the operator has approved lifting. Requests approval for the
/// other bans with a fresh setup.
pub(crate) fn review(cx: &Context, share_state: &Arc<EpochState>) {
    let ended = ended(cx, share_state).and_then(|ended| {
        ended.iter().try_for_each(|ban| {
            share_state.pair_bans().end_ban(&ban.member)?;
            let member = peer_name(&ban.member);
            tracing::warn!(
                wallet = share_state.name(),
                member,
                "a member that failed a check may sign with this one again"
            );
            note(cx, share_state, "ban ended", member);
            Ok(())
        })
    });
    if let Err(error) = ended {
        tracing::error!(wallet = share_state.name(), %error, "the bans of members could not be looked after");
    }
}

fn ended(cx: &Context, share_state: &EpochState) -> Result<Vec<Ban>, StateError> {
    let (public, mut ended) = (share_state.public(), Vec::new());
    for ban in share_state.store().bans()?.into_values().filter(|ban| ban.epoch < share_state.epoch()) {
        let has_a_pair = public.roster.index_of(&ban.member).is_some_and(|party| !public.absent.contains(&party));
        if has_a_pair && may_end(cx, share_state, &ban)? {
            ended.push(ban);
        }
    }
    Ok(ended)
}

fn may_end(cx: &Context, share_state: &EpochState, ban: &Ban) -> Result<bool, StateError> {
    if cx.membership().accepts_any {
        return Ok(true);
    }
    let (request, question) = question(cx, share_state, ban);
    match share_state.enforcer().ask_operator(request, question)? {
        OperatorReply::Answered(answer) => Ok(answer.is_ok()),
        OperatorReply::Waits(asked) => {
            if asked.opened {
                cx.announce_approval(share_state, &request);
            }
            Ok(false)
        }
        OperatorReply::Crowded => Ok(false),
    }
}

/// Builds the approval request shown to the operator, and the hash that binds the answer to this specific ban.
fn question(cx: &Context, share_state: &EpochState, ban: &Ban) -> ([u8; 32], Approval) {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/ban/v1");
    engine.input(share_state.wallet().as_bytes());
    engine.input(ban.member.as_bytes());
    engine.input(&ban.epoch.0.to_be_bytes());
    engine.input(&ban.time_seconds.to_be_bytes());
    let text = format!(
        "Let {} sign with this member again. A check between the two failed in epoch {} ({}), and their pairwise setup has \
         been redone since.",
        peer_name(&ban.member),
        ban.epoch,
        ban.reason
    );
    let approval = Approval { text, ..Approval::new(cx.me(), "ban", cx.chain().now(), OPEN_SECONDS_UNATTENDED) };
    (sha256::Hash::from_engine(engine).to_byte_array(), approval)
}
