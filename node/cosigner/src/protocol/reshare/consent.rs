//! A participant's own checks of a reshare proposal, and the decisions that it leaves to its operator.

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcoin::Network;
use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::policy::Denial;
use tss_wallet::{Epoch, MemberId, PublicKeys, RedealParams, Roster, ShareStore, Split};

use crate::context::Core;
use crate::protocol::reshare::plan::{params_of, repairs};
use crate::protocol::reshare::repair::with_another;
use crate::protocol::reshare::{absent, newcomer, reconcile, restore};
use crate::schema::approval::{Approval, OPEN_SECONDS_UNATTENDED};
use crate::share::approvals::Said;
use crate::share::epoch::Holding;
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{Invitation, PROTOCOL_VERSION, Proposal, RedealKind, Topic};

/// How far a proposed epoch may exceed the highest that this member has held or signed for. Gaps arise from attempts
/// that failed late. A larger jump needs operator approval, so that a malicious member cannot exhaust the epoch
/// numbers.
pub(crate) const MAX_EPOCH_JUMP: u32 = 2_000;

/// The warning shown to the operator of a rolled-back member before it receives a new share.
pub(crate) const FORGETS: &str = "; this member was rolled back, and signs again after that: what it has forgotten \
                                  counts neither towards its limits nor against a second payment under one name, and \
                                  its policy and suspensions are the old ones: set again what was changed since";

/// Refuses a reshare while an earlier attempt that this member signed for may have taken effect among non-participants.
/// If t of that attempt's share holders are absent, two quorums could sign independently. Only the operator can know
/// that those members are gone for good, so it is asked on every network.
pub(crate) fn unsettled(core: &Core, from: &MemberId, holding: &Holding, params: &RedealParams) -> Result<(), Refusal> {
    let Err(refusal) = unsettled_in(holding.store(), Some(holding.epoch()), params) else { return Ok(()) };
    let Refusal::Unsettled(epoch, names) = &refusal else { return Err(refusal) };
    let text = format!(
        "go on although epoch {epoch} may be in force at {names}: say yes only if they are gone for good, with all their \
         shares and backups. Otherwise two quorums could spend the same coins"
    );
    let (request, question) = bound(core, from, &params.old, text);
    match asked(core, holding, request, question) {
        Err(Refusal::NeedsApproval) => Err(refusal),
        answered => answered,
    }
}

/// Refuses if an epoch that this member signed for, later than the one it holds (if any), has a threshold of share
/// holders outside the participants.
pub(crate) fn unsettled_in(store: &ShareStore, held: Option<Epoch>, params: &RedealParams) -> Result<(), Refusal> {
    let participants = params.participants();
    let signed = store.promised().map_err(|error| Refusal::Storage(error.to_string()))?;
    let left = store.leaving().map_err(|error| Refusal::Storage(error.to_string()))?;
    for keys in signed.iter().chain(&left).filter(|keys| held.is_none_or(|held| keys.epoch > held)) {
        let holders = keys.holders().filter_map(|party| keys.roster.member(party).copied());
        let outside: Vec<MemberId> = holders.filter(|member| !participants.contains(member)).collect();
        if outside.len() >= usize::from(keys.roster.threshold()) {
            let names = outside.iter().map(peer_name).collect::<Vec<_>>().join(", ");
            return Err(Refusal::Unsettled(keys.epoch.0, names));
        }
    }
    Ok(())
}

/// Finds a member of the old roster that would receive a share without dealing one, and without a repair that operators
/// are asked to approve.
fn not_repaired(core: &Core, kind: RedealKind, params: &RedealParams) -> Option<MemberId> {
    let stays = |member: &MemberId| params.old.roster.index_of(member).is_some();
    let deals = |member: &MemberId| params.dealers.contains(member);
    params.holders().find(|member| stays(member) && !deals(member) && !repairs(core, kind, member))
}

/// Refuses a roster that this kind of change cannot produce. No kind may allow two disjoint quorums to sign, unless the
/// old roster already did.
fn check_roster(kind: RedealKind, old: &Roster, next: &Roster) -> Result<(), Refusal> {
    let is_meant = match kind {
        RedealKind::Reshare => true,
        RedealKind::Refresh | RedealKind::Repair(_) => next == old,
        RedealKind::Replace { lost, by } => {
            let is_new = old.index_of(&lost).is_some() && old.index_of(&by).is_none();
            is_new && with_another(old, &lost, &by).is_ok_and(|replaced| replaced == *next)
        }
    };
    if !is_meant {
        return Err(Refusal::Malformed("a refresh or a repair changes neither members nor threshold".to_owned()));
    }
    let unsplit = |roster: &Roster| Roster::new(roster.threshold(), roster.members().to_vec(), Split::Refused);
    match (unsplit(old), unsplit(next)) {
        (Ok(_), Err(error)) => Err(Refusal::Malformed(error.to_string())),
        _ => Ok(()),
    }
}

/// Runs a participant's checks of a proposal. Operator approval comes last, so that the operator is never asked about a
/// proposal that would be refused anyway.
pub(crate) async fn judge(
    core: &Core,
    from: &MemberId,
    topic: &Topic,
    proposal: &Proposal,
) -> Result<RedealParams, Refusal> {
    let malformed = |why: &str| Refusal::Malformed(why.to_owned());
    if proposal.version != PROTOCOL_VERSION {
        return Err(Refusal::OtherVersion(PROTOCOL_VERSION));
    }
    if proposal.facts.network != core.network().magic().to_bytes() || proposal.facts.genesis != core.genesis() {
        return Err(Refusal::OtherNetwork);
    }
    let params = params_of(topic, proposal)?;
    params.check().map_err(|refusal| Refusal::Malformed(refusal.to_string()))?;
    let old = &params.old;
    if topic.wallet != old.wallet || topic.epoch != old.epoch || old.network != core.network() {
        return Err(malformed("the topic does not fit the keys"));
    }
    if !params.dealers.contains(from) {
        return Err(Refusal::UnknownCoordinator);
    }
    if params.absent.contains(&core.me()) {
        return Err(absent::left_out(core, from, proposal, &params));
    }
    if !params.participants().contains(&core.me()) {
        return Err(Refusal::UnknownCoordinator);
    }
    check_roster(proposal.kind, &old.roster, &params.roster)?;
    if let Some(member) = not_repaired(core, proposal.kind, &params) {
        return Err(Refusal::NotRepaired(peer_name(&member)));
    }
    match core.shares.holding(&old.wallet) {
        Some(holding) => {
            core.limits.ends_what_it_begins(holding.wallet(), *from)?;
            fits(core, from, &holding, proposal, &params)?;
            if params.dealers.contains(&core.me()) {
                absent::check(core, from, &holding, proposal, &params).await?;
            }
            consents(core, from, &Change::of(proposal.kind, &params, &holding), &holding)?;
        }
        None => newcomer::judge(core, from, proposal, &params)?,
    }
    Ok(params)
}

/// Rechecks the proposal under the wallet's reshare lock, and returns the current share state. Another reshare may have
/// completed during the first check; a proposal based on the previous epoch would then bring back members that the
/// quorum has removed.
pub(crate) fn present(
    core: &Core,
    from: &MemberId,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<Option<Arc<Holding>>, Refusal> {
    let holding = core.shares.holding(&params.old.wallet);
    match &holding {
        Some(holding) => fits(core, from, holding, proposal, params)?,
        None => newcomer::judge(core, from, proposal, params)?,
    }
    Ok(holding)
}

/// Returns the reason, if any, why this member cannot deal in this kind of change. A rolled-back member may still deal
/// in a repair or replacement: its share is intact, dealing uses no pairwise state, and it may be the only way to
/// repair others. That needs operator approval if the quorum has been in a later epoch.
pub(crate) fn cannot_deal(core: &Core, holding: &Holding, kind: RedealKind) -> Option<Refusal> {
    let refusal = holding.own_refusal(&core.me())?;
    if refusal != Refusal::Fenced || kind.for_whom().is_none() {
        return Some(refusal);
    }
    let later = holding.guard().signed_later(holding.epoch())?;
    (!restore::has_word(core, holding, later)).then_some(Refusal::NeedsWord)
}

/// Checks a proposal against the share that this member currently holds.
fn fits(
    core: &Core,
    from: &MemberId,
    holding: &Holding,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let (old, mine, deals) = (&params.old, holding.public(), params.dealers.contains(&core.me()));
    if !mine.same_wallet(old) {
        return Err(Refusal::Malformed("the keys are not those of the wallet".to_owned()));
    }
    if mine.epoch > old.epoch || (deals && mine.statement() != old.statement()) {
        return Err(Refusal::OtherEpoch(mine.epoch.0));
    }
    let taken = reconcile::taken(holding).map_err(|error| Refusal::Storage(error.to_string()))?;
    let known = taken.map_or(0, |epoch| epoch.0).max(mine.epoch.0);
    if proposal.epoch.0 <= known {
        return Err(Refusal::OtherEpoch(known));
    }
    if !is_as_described(holding, &proposal.facts) {
        return Err(Refusal::Malformed("the wallet is described otherwise here".to_owned()));
    }
    if holding.share().is_none() {
        return Err(Refusal::Locked);
    }
    if holding.guard().waits_for_word(holding.epoch()) {
        return Err(Refusal::NeedsWord);
    }
    if deals && let Some(refusal) = cannot_deal(core, holding, proposal.kind) {
        return Err(refusal);
    }
    let suspended = holding.suspended();
    if let Some(member) = params.participants().iter().find(|member| suspended.contains(member)) {
        return Err(Refusal::Suspended(peer_name(member)));
    }
    if proposal.epoch.0 - known > MAX_EPOCH_JUMP {
        let text = format!(
            "deal the shares again for epoch {}. This member knows of epoch {known} at most: another one may be using up the \
             numbers",
            proposal.epoch
        );
        let (request, question) = bound(core, from, old, text);
        asked(core, holding, request, question)?;
    }
    unsettled(core, from, holding, params)
}

/// Whether the proposal's wallet metadata matches this member's. Membership is not compared, because it may change.
fn is_as_described(holding: &Holding, facts: &Invitation) -> bool {
    let mine = holding.facts();
    let (birth, theirs) = ((mine.birth_time, mine.birth_height), (facts.birth_time, facts.birth_height));
    birth == theirs && mine.avoid_reuse == facts.avoid_reuse
}

/// Whether operator approval is skipped, as it is on regtest and among embedded co-signers.
pub(crate) fn asks_nobody(core: &Core) -> bool {
    core.policy().accepts_any || core.network() == Network::Regtest
}

/// A change of shares, as presented for operator approval.
pub(crate) struct Change<'a> {
    pub kind: RedealKind,
    pub old: &'a PublicKeys,
    pub roster: &'a Roster,
    /// Members that hold a share and would have none until repaired, except those suspended by this member's operator.
    pub left_out: BTreeSet<MemberId>,
}

impl<'a> Change<'a> {
    pub fn of(kind: RedealKind, params: &'a RedealParams, holding: &Holding) -> Self {
        let (old, suspended) = (&*params.old, holding.suspended());
        let loses = |member: &&MemberId| {
            old.roster.index_of(member).is_some_and(|party| !old.absent.contains(&party))
                && !suspended.contains(*member)
        };
        let left_out = params.absent.iter().filter(loses).copied().collect();
        Self { kind, old, roster: &params.roster, left_out }
    }
}

/// Whether a member with a share accepts a change without operator approval. It does so for its own repair, and for a
/// refresh in which no member loses a share. Leaving a member out needs approval, because the coordinator could then go
/// silent and halt the wallet. So does a repair after a rollback, which reactivates an old policy.
fn is_granted(core: &Core, change: &Change<'_>, holding: &Holding) -> bool {
    match change.kind {
        // The replacement's claim to the lost member's place cannot be verified by any other node.
        RedealKind::Replace { .. } => core.policy().accepts_any,
        _ if asks_nobody(core) => true,
        RedealKind::Repair(target) => target == core.me() && !holding.is_fenced(),
        RedealKind::Refresh => change.left_out.is_empty(),
        // The configured co-signer list is node-wide, so it authorizes nothing for this wallet.
        RedealKind::Reshare => false,
    }
}

/// Requires operator approval for roster changes, repairs and exclusions that are not accepted automatically. The
/// coordinator retries after the operator has answered.
pub(crate) fn consents(core: &Core, from: &MemberId, change: &Change<'_>, holding: &Holding) -> Result<(), Refusal> {
    if is_granted(core, change, holding) {
        return Ok(());
    }
    let (request, question) = question(core, from, change, holding);
    asked(core, holding, request, question)
}

/// Returns the operator's answer to an approval request, opening the request if it is new.
pub(crate) fn asked(core: &Core, holding: &Holding, request: [u8; 32], question: Approval) -> Result<(), Refusal> {
    match holding.guard().ask_operator(request, question) {
        Ok(Said::Answered(Ok(()))) => Ok(()),
        Ok(Said::Answered(Err(reason))) => Err(Refusal::Policy(Denial::Rejected(reason))),
        Ok(Said::Waits(asked)) => {
            if asked.opened {
                core.announce_approval(holding, &request);
            }
            Err(Refusal::NeedsApproval)
        }
        Ok(Said::Crowded) => Err(Refusal::TooManyQuestions),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// Builds the approval request shown to the operator, and the hash that binds the answer to this change in this epoch.
fn question(core: &Core, from: &MemberId, change: &Change<'_>, holding: &Holding) -> ([u8; 32], Approval) {
    let Change { kind, old, roster, left_out } = change;
    let names = |members: &mut dyn Iterator<Item = &MemberId>| members.map(peer_name).collect::<Vec<_>>().join(", ");
    let mut text = match kind {
        RedealKind::Repair(target) => format!("deal a share again to {}, which has lost its own", peer_name(target)),
        RedealKind::Replace { lost, by } => format!(
            "give the place of {} to {}: say yes only if its operator has told you so, and that the old one is gone with all \
             it had",
            peer_name(lost),
            peer_name(by)
        ),
        RedealKind::Refresh | RedealKind::Reshare => {
            let members = names(&mut roster.members().iter());
            format!("deal the shares again: threshold {}, members {members}", roster.threshold())
        }
    };
    if !left_out.is_empty() {
        let left_out = names(&mut left_out.iter());
        text.push_str(&format!("; without {left_out}, who cannot sign until others have dealt them a new share"));
    }
    if holding.is_fenced() {
        text.push_str(FORGETS);
    }
    // Members that leave one at a time can add up to an old epoch's threshold.
    if **roster != old.roster
        && let Ok(Some(departed)) = holding.departed(roster)
    {
        text.push_str(&format!("; after that {departed}"));
    }
    bound(core, from, old, text)
}

/// Builds an approval request whose answer is bound to its text and to this epoch.
pub(crate) fn bound(core: &Core, from: &MemberId, old: &PublicKeys, text: String) -> ([u8; 32], Approval) {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/roster-change/v1");
    engine.input(&old.statement());
    engine.input(text.as_bytes());
    let approval =
        Approval { text, ..Approval::new(*from, "roster change", core.chain().now(), OPEN_SECONDS_UNATTENDED) };
    (sha256::Hash::from_engine(engine).to_byte_array(), approval)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_threshold_goes_below_a_majority_only_where_it_was() {
        let roster = |threshold, count| {
            let members = (1..=count).map(|id| MemberId([id; 32])).collect();
            Roster::new(threshold, members, Split::Accepted).unwrap()
        };
        let check = |kind, old: Roster, next: Roster| check_roster(kind, &old, &next).is_ok();
        assert!(check(RedealKind::Reshare, roster(2, 3), roster(3, 4)));
        assert!(!check(RedealKind::Reshare, roster(2, 3), roster(2, 4)));
        assert!(check(RedealKind::Reshare, roster(2, 4), roster(2, 5)));
        assert!(check(RedealKind::Refresh, roster(2, 4), roster(2, 4)));
        assert!(!check(RedealKind::Refresh, roster(3, 4), roster(2, 4)));
    }

    /// The approval request names only the outgoing and the incoming member, so nothing else in the roster may change.
    #[test]
    fn whoever_takes_a_lost_members_place_changes_nothing_else() {
        let roster = |threshold, members: &[u8]| {
            Roster::new(threshold, members.iter().map(|id| MemberId([*id; 32])).collect(), Split::Accepted).unwrap()
        };
        let is_meant = |by: u8, next: Roster| {
            let kind = RedealKind::Replace { lost: MemberId([5; 32]), by: MemberId([by; 32]) };
            check_roster(kind, &roster(3, &[1, 2, 3, 4, 5]), &next).is_ok()
        };
        assert!(is_meant(6, roster(3, &[1, 2, 3, 4, 6])));
        assert!(!is_meant(6, roster(2, &[1, 2, 3, 4, 6])));
        assert!(!is_meant(6, roster(2, &[1, 2, 6])));
        assert!(!is_meant(6, roster(3, &[1, 2, 3, 4, 7])));
        assert!(!is_meant(4, roster(3, &[1, 2, 3, 4])), "a member already");
    }
}
