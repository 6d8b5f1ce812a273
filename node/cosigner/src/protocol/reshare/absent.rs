//! Verifies that the members left out of a reshare are really unavailable.
//!
//! Once the others erase their old shares, an excluded member's share is useless until it is repaired. So a malicious
//! member could falsely report others as absent and then go silent, leaving the members that believed it unable to
//! sign. Each participant with a share to lose therefore asks the excluded members directly. It accepts the exclusion
//! of a member that is offline, silent or on another chain; that reports that its own share cannot take part or that
//! its operator declined; or that is suspended or banned locally. A member still awaiting operator approval counts as
//! available. That a member has suspended another participant is no reason to exclude it, because the suspended one may
//! be compromised. Except on regtest, this member's operator must also approve.

use std::collections::BTreeSet;

use tss_wallet::{MemberId, PublicKeys, RedealParams};

use crate::context::Core;
use crate::protocol::reshare::consent::{self, Change};
use crate::protocol::reshare::survey::{self, Field};
use crate::schema::rows;
use crate::session::channel::Link;
use crate::session::table::SessionKind;
use crate::share::epoch::Holding;
use crate::timeouts::{ABSENTEE_PROPOSAL_REPLY, ABSENTEE_STATUS_REPLY};
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{Message, Proposal};

/// Refuses a proposal that leaves out available members.
pub(crate) async fn check(
    core: &Core,
    from: &MemberId,
    holding: &Holding,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let (old, suspended, banned) = (&params.old, holding.suspended(), holding.bans());
    let is_doubtful = |member: &&MemberId| {
        let party = old.roster.index_of(member).filter(|party| !old.absent.contains(party) && !banned.contains(party));
        party.is_some() && !suspended.contains(*member) && core.peers.is_online(member)
    };
    let doubtful: BTreeSet<MemberId> = params.absent.iter().filter(is_doubtful).copied().collect();
    if doubtful.is_empty() {
        return Ok(());
    }
    core.limits.may_survey_for(*from)?;
    let there = would_take_part(core, holding, proposal, &doubtful).await?;
    if there.is_empty() { Ok(()) } else { Err(Refusal::NotAbsent(there)) }
}

async fn would_take_part(
    core: &Core,
    holding: &Holding,
    proposal: &Proposal,
    doubtful: &BTreeSet<MemberId>,
) -> Result<Vec<MemberId>, Refusal> {
    let topic = || core.peers.fresh_topic(holding.wallet(), holding.epoch());
    let field =
        survey::ask(core, topic(), doubtful, doubtful, ABSENTEE_STATUS_REPLY).await.map_err(|_| Refusal::Busy)?;
    let fit: BTreeSet<MemberId> = field.ready.keys().copied().collect();
    if fit.is_empty() {
        return Ok(Vec::new());
    }
    let topic = topic();
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let inbox = core.sessions.open(info).map_err(Refusal::from)?;
    let link = Link::new(&core.peers, topic, inbox, fit);
    let said = link
        .ask_all(&Message::Redeal(Box::new(proposal.clone())), "asking who is left out", ABSENTEE_PROPOSAL_REPLY)
        .await;
    let said = said.map_err(|_| Refusal::Busy)?.refusals;
    let is_there = |(member, refusal): &(MemberId, Refusal)| match refusal {
        Refusal::NotAbsent(_) | Refusal::Busy | Refusal::UnderWay => true,
        Refusal::NeedsApproval | Refusal::TooManyQuestions => true,
        Refusal::OtherEpoch(_) => has_gone_ahead(holding, &field, member),
        _ => false,
    };
    Ok(said.into_iter().filter(is_there).map(|(member, _)| member).collect())
}

/// Whether the member shows the certificate of a later epoch that this member has signed for. If so, this member is the
/// one that is behind.
fn has_gone_ahead(holding: &Holding, field: &Field, member: &MemberId) -> bool {
    let promised = rows::or_warn(holding.db(), holding.store().promised()).unwrap_or_default();
    let is_promised = |keys: &PublicKeys| promised.iter().any(|mine| mine.statement() == keys.statement());
    field.shown.iter().any(|(from, keys)| from == member && keys.epoch > holding.epoch() && is_promised(keys))
}

/// Answers a proposal that leaves this member out: either why it would not take part, or that it would.
pub(crate) fn left_out(core: &Core, from: &MemberId, proposal: &Proposal, params: &RedealParams) -> Refusal {
    let (old, me) = (&params.old, core.me());
    let Some(holding) = core.shares.holding(&old.wallet) else { return Refusal::UnknownWallet };
    if holding.public().statement() != old.statement() {
        return Refusal::OtherEpoch(holding.epoch().0);
    }
    let locked = holding.share().is_none().then_some(Refusal::Locked);
    if let Some(refusal) = locked.or_else(|| holding.own_refusal(&me)) {
        return refusal;
    }
    let mut change = Change::of(proposal.kind, params, &holding);
    change.left_out.remove(&me);
    match consent::consents(core, from, &change, &holding) {
        Ok(()) => Refusal::NotAbsent(vec![me]),
        Err(refusal) => refusal,
    }
}

/// Builds the warning for a coordinator that has left members out; `None` if it has not.
pub fn warning(keys: &PublicKeys) -> Option<String> {
    let names: Vec<String> = keys.absent.iter().filter_map(|party| keys.roster.member(*party)).map(peer_name).collect();
    let (epoch, needed) = (keys.epoch, keys.roster.threshold());
    (!names.is_empty()).then(|| {
        format!(
            "Left out of epoch {epoch}: {}. They cannot sign until {needed} others have dealt them a new share \
             (repairshare): until then each counts as lost",
            names.join(", ")
        )
    })
}
