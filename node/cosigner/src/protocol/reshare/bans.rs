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

use crate::context::Core;
use crate::error::state::HoldingError;
use crate::protocol::reshare::note;
use crate::schema::approval::{Approval, OPEN_SECONDS_UNATTENDED};
use crate::share::approvals::Said;
use crate::share::epoch::Holding;
use crate::wire::Topic;
use crate::wire::refusal::peer_name;

/// Handles a peer's report that a check failed between it and this member, by banning the pair. A false report excludes
/// only the reporter.
pub fn set_apart(core: &Core, from: MemberId, topic: &Topic, epoch: Epoch) {
    let known = core.shares.of_member(&topic.wallet, &from);
    // The report is repeated on every connection, in case it was lost.
    let is_news = |holding: &Arc<Holding>| epoch <= holding.epoch() && !holding.pair_bans().knows_failure(&from, epoch);
    let Some(holding) = known.filter(is_news) else { return };
    let member = peer_name(&from);
    tracing::warn!(
        wallet = holding.name(),
        member,
        "a member says that a check failed with this one; the two sign apart"
    );
    let (time_seconds, reason) = (core.chain().now(), "by its word".to_owned());
    if let Err(error) = holding.pair_bans().keep_ban(Ban { member: from, epoch, time_seconds, reason }) {
        tracing::error!(wallet = holding.name(), %error, "a ban could not be stored; the other end keeps its own");
    }
    core.sessions.pair_banned(holding.wallet(), from);
    note(core, &holding, "banned by a member", member);
}

/// Lifts the bans whose pairs have a fresh setup and that the operator has approved lifting. Requests approval for the
/// other bans with a fresh setup.
pub(crate) fn settle(core: &Core, holding: &Arc<Holding>) {
    let ended = ended(core, holding).and_then(|ended| {
        ended.iter().try_for_each(|ban| {
            holding.pair_bans().end_ban(&ban.member)?;
            let member = peer_name(&ban.member);
            tracing::warn!(
                wallet = holding.name(),
                member,
                "a member that failed a check may sign with this one again"
            );
            note(core, holding, "ban ended", member);
            Ok(())
        })
    });
    if let Err(error) = ended {
        tracing::error!(wallet = holding.name(), %error, "the bans of members could not be looked after");
    }
}

fn ended(core: &Core, holding: &Holding) -> Result<Vec<Ban>, HoldingError> {
    let (public, mut ended) = (holding.public(), Vec::new());
    for ban in holding.store().bans()?.into_values().filter(|ban| ban.epoch < holding.epoch()) {
        let has_a_pair = public.roster.index_of(&ban.member).is_some_and(|party| !public.absent.contains(&party));
        if has_a_pair && may_end(core, holding, &ban)? {
            ended.push(ban);
        }
    }
    Ok(ended)
}

fn may_end(core: &Core, holding: &Holding, ban: &Ban) -> Result<bool, HoldingError> {
    if core.policy().accepts_any {
        return Ok(true);
    }
    let (request, question) = question(core, holding, ban);
    match holding.guard().ask_operator(request, question)? {
        Said::Answered(answer) => Ok(answer.is_ok()),
        Said::Waits(asked) => {
            if asked.opened {
                core.announce_approval(holding, &request);
            }
            Ok(false)
        }
        Said::Crowded => Ok(false),
    }
}

/// Builds the approval request shown to the operator, and the hash that binds the answer to this specific ban.
fn question(core: &Core, holding: &Holding, ban: &Ban) -> ([u8; 32], Approval) {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/ban/v1");
    engine.input(holding.wallet().as_bytes());
    engine.input(ban.member.as_bytes());
    engine.input(&ban.epoch.0.to_be_bytes());
    engine.input(&ban.time_seconds.to_be_bytes());
    let text = format!(
        "let {} sign with this member again: a check failed between the two in epoch {} ({}), and the pair was set up anew \
         since",
        peer_name(&ban.member),
        ban.epoch,
        ban.reason
    );
    let approval = Approval { text, ..Approval::new(core.me(), "ban", core.chain().now(), OPEN_SECONDS_UNATTENDED) };
    (sha256::Hash::from_engine(engine).to_byte_array(), approval)
}
