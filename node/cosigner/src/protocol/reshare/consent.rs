//! A participant's own checks of a reshare proposal, and the decisions that it leaves to its operator.

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcoin::Network;
use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::policy::Denial;
use tss_wallet::redeal::RedealImports;
use tss_wallet::{Epoch, MemberId, PublicKeys, RedealParams, Roster, ShareStore, Split};

use crate::context::Context;
use crate::protocol::reshare::plan::{params_of, repairs};
use crate::protocol::reshare::repair::with_another;
use crate::protocol::reshare::{absent, imports, newcomer, reconcile, restore};
use crate::schema::approval::{Approval, Membership, OPEN_SECONDS_UNATTENDED, Purpose};
use crate::share::approvals::OperatorReply;
use crate::share::approvals::latest::LatestRequest;
use crate::share::epoch::EpochState;
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{Invitation, PROTOCOL_VERSION, Proposal, ReshareKind, SessionHeader, older_ceremonies};

/// How far a proposed epoch may exceed the highest that this member has held or signed for. Gaps arise from attempts
/// that failed late. A larger jump needs operator approval, so that a malicious member cannot exhaust the epoch
/// numbers.
pub(crate) const MAX_EPOCH_JUMP: u32 = 2_000;

/// The warning shown to the operator of a rolled-back member before it receives a new share.
pub(crate) const FORGETS: &str = " This member was rolled back and will sign again afterwards. What it has forgotten counts \
                                  neither toward its limits nor against a second payment with the same idempotency key, \
                                  and its policy and suspensions are the old ones: redo any later changes to them.";

/// Refuses a reshare while an earlier attempt that this member signed for may have taken effect among non-participants.
/// If t of that attempt's share holders are absent, two quorums could sign independently. Only the operator can know
/// that those members are gone for good, so it is asked on every network.
pub(crate) fn unsettled(
    cx: &Context,
    from: &MemberId,
    share_state: &EpochState,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let Err(refusal) = unsettled_in(share_state.store(), Some(share_state.epoch()), params) else { return Ok(()) };
    let Refusal::Unsettled(epoch, names) = &refusal else { return Err(refusal) };
    let text = format!(
        "Continue although epoch {epoch} may be in force at {names}. Approve only if they are gone for good, with all their \
         shares and backups. Otherwise two quorums could spend the same coins."
    );
    let (request, question) = bound(cx, from, &params.old, text);
    match asked(cx, share_state, request, question) {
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
fn not_repaired(cx: &Context, kind: ReshareKind, params: &RedealParams) -> Option<MemberId> {
    let stays = |member: &MemberId| params.old.roster.index_of(member).is_some();
    let deals = |member: &MemberId| params.dealers.contains(member);
    params.holders().find(|member| stays(member) && !deals(member) && !repairs(cx, kind, member))
}

/// Refuses a roster that this kind of change cannot produce. No kind may allow two disjoint quorums to sign, unless the
/// old roster already did.
fn check_roster(kind: ReshareKind, old: &Roster, next: &Roster) -> Result<(), Refusal> {
    let is_meant = match kind {
        ReshareKind::Reshare => true,
        ReshareKind::Refresh | ReshareKind::Repair(_) | ReshareKind::Import => next == old,
        ReshareKind::Replace { lost, by } => {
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
pub(crate) async fn validate(
    cx: &Context,
    from: &MemberId,
    header: &SessionHeader,
    proposal: &Proposal,
) -> Result<(RedealParams, RedealImports), Refusal> {
    let malformed = |why: &str| Refusal::Malformed(why.to_owned());
    if proposal.version != PROTOCOL_VERSION {
        return Err(older_ceremonies::refuse_proposal(cx.me(), proposal));
    }
    if proposal.facts.network != cx.network().magic().to_bytes() || proposal.facts.genesis != cx.genesis() {
        return Err(Refusal::OtherNetwork);
    }
    let params = params_of(header, proposal)?;
    params.check().map_err(|refusal| Refusal::Malformed(refusal.to_string()))?;
    let old = &params.old;
    if header.wallet != old.wallet || header.epoch != old.epoch || old.network != cx.network() {
        return Err(malformed("the topic does not fit the keys"));
    }
    if !params.dealers.contains(from) {
        return Err(Refusal::UnknownCoordinator);
    }
    if params.absent.contains(&cx.me()) {
        return Err(absent::left_out(cx, from, proposal, &params));
    }
    if !params.participants().contains(&cx.me()) {
        return Err(Refusal::UnknownCoordinator);
    }
    check_roster(proposal.kind, &old.roster, &params.roster)?;
    if let Some(member) = not_repaired(cx, proposal.kind, &params) {
        return Err(Refusal::NotRepaired(peer_name(&member)));
    }
    let imports = imports::accept(cx, from, proposal, &params)?;
    match cx.shares.get(&old.wallet) {
        Some(share_state) => {
            cx.limits.check_aborted_reshare_limit(share_state.wallet(), *from)?;
            fits(cx, from, &share_state, proposal, &params)?;
            if params.dealers.contains(&cx.me()) {
                absent::check(cx, from, &share_state, proposal, &params).await?;
            }
            consents(cx, from, &Change::of(proposal.kind, &params, &share_state), &share_state)?;
        }
        None => newcomer::validate(cx, from, proposal, &params)?,
    }
    imports::consents(cx, from, proposal, &params)?;
    Ok((params, imports))
}

/// Rechecks the proposal under the wallet's reshare lock, and returns the current share state. Another reshare may have
/// completed during the first check; a proposal based on the previous epoch would then bring back members that the
/// quorum has removed.
pub(crate) fn present(
    cx: &Context,
    from: &MemberId,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<Option<Arc<EpochState>>, Refusal> {
    let share_state = cx.shares.get(&params.old.wallet);
    match &share_state {
        Some(share_state) => fits(cx, from, share_state, proposal, params)?,
        None => newcomer::validate(cx, from, proposal, params)?,
    }
    Ok(share_state)
}

/// Returns the reason, if any, why this member cannot deal in this kind of change. A rolled-back member may still deal
/// in a repair or replacement: its share is intact, dealing uses no pairwise state, and it may be the only way to
/// repair others. That needs operator approval if the quorum has been in a later epoch.
pub(crate) fn cannot_deal(cx: &Context, share_state: &EpochState, kind: ReshareKind) -> Option<Refusal> {
    let refusal = share_state.own_refusal(&cx.me())?;
    if refusal != Refusal::RolledBack || kind.for_whom().is_none() {
        return Some(refusal);
    }
    let later = share_state.enforcer().signed_later(share_state.epoch())?;
    (!restore::operator_allows_resume(cx, share_state, later)).then_some(Refusal::NeedsOperator)
}

/// Checks a proposal against the share that this member currently holds.
fn fits(
    cx: &Context,
    from: &MemberId,
    share_state: &EpochState,
    proposal: &Proposal,
    params: &RedealParams,
) -> Result<(), Refusal> {
    let (old, mine, deals) = (&params.old, share_state.public(), params.dealers.contains(&cx.me()));
    if !mine.same_wallet(old) {
        return Err(Refusal::Malformed("the keys are not those of the wallet".to_owned()));
    }
    if mine.epoch > old.epoch || (deals && mine.statement() != old.statement()) {
        return Err(Refusal::OtherEpoch(mine.epoch.0));
    }
    let taken = reconcile::taken(share_state).map_err(|error| Refusal::Storage(error.to_string()))?;
    let known = taken.map_or(0, |epoch| epoch.0).max(mine.epoch.0);
    if proposal.epoch.0 <= known {
        return Err(Refusal::OtherEpoch(known));
    }
    if !is_as_described(share_state, &proposal.facts) {
        return Err(Refusal::Malformed("the wallet's description differs from this member's".to_owned()));
    }
    if share_state.share().is_none() {
        return Err(Refusal::Locked);
    }
    if share_state.enforcer().awaits_operator(share_state.epoch()) {
        return Err(Refusal::NeedsOperator);
    }
    if deals && let Some(refusal) = cannot_deal(cx, share_state, proposal.kind) {
        return Err(refusal);
    }
    let suspended = share_state.suspended();
    if let Some(member) = params.participants().iter().find(|member| suspended.contains(member)) {
        return Err(Refusal::Suspended(peer_name(member)));
    }
    if proposal.epoch.0 - known > MAX_EPOCH_JUMP {
        let text = format!(
            "Skip ahead to epoch {}. This member knows of epoch {known} at most, so another member may be trying to use up \
             the epoch numbers.",
            proposal.epoch
        );
        let (request, question) = bound(cx, from, old, text);
        note_latest(cx, proposal.kind.for_whom().unwrap_or(*from), share_state, request);
        asked(cx, share_state, request, question)?;
    }
    unsettled(cx, from, share_state, params)
}

/// Whether the proposal's wallet metadata matches this member's. Membership is not compared, because it may change.
fn is_as_described(share_state: &EpochState, facts: &Invitation) -> bool {
    let mine = share_state.invitation();
    let (birth, theirs) = ((mine.birth_time, mine.birth_height), (facts.birth_time, facts.birth_height));
    birth == theirs && mine.avoid_reuse == facts.avoid_reuse
}

/// Whether operator approval is skipped, as it is on regtest and among embedded co-signers.
pub(crate) fn asks_nobody(cx: &Context) -> bool {
    cx.membership().accepts_any || cx.network() == Network::Regtest
}

/// A change of shares, as presented for operator approval.
pub(crate) struct Change<'a> {
    pub kind: ReshareKind,
    pub old: &'a PublicKeys,
    pub roster: &'a Roster,
    /// Members that hold a share and would have none until repaired, except those suspended by this member's operator.
    pub left_out: BTreeSet<MemberId>,
}

impl<'a> Change<'a> {
    pub fn of(kind: ReshareKind, params: &'a RedealParams, share_state: &EpochState) -> Self {
        let (old, suspended) = (&*params.old, share_state.suspended());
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
pub(crate) fn is_granted(cx: &Context, change: &Change<'_>, share_state: &EpochState) -> bool {
    match change.kind {
        // The replacement's claim to the lost member's place cannot be verified by any other node.
        ReshareKind::Replace { .. } => cx.membership().accepts_any,
        _ if asks_nobody(cx) => true,
        ReshareKind::Repair(target) => target == cx.me() && !share_state.is_rolled_back(),
        ReshareKind::Refresh => change.left_out.is_empty(),
        // An import has an approval request of its own.
        ReshareKind::Import => true,
        // The configured co-signer list is node-wide, so it authorizes nothing for this wallet.
        ReshareKind::Reshare => false,
    }
}

/// Requires operator approval for roster changes, repairs and exclusions that are not accepted automatically. The
/// requester tries again after the operator has answered.
pub(crate) fn consents(
    cx: &Context,
    from: &MemberId,
    change: &Change<'_>,
    share_state: &EpochState,
) -> Result<(), Refusal> {
    if is_granted(cx, change, share_state) {
        return Ok(());
    }
    let (request, question) = question(cx, from, change, share_state);
    note_latest(cx, change.kind.for_whom().unwrap_or(*from), share_state, request);
    asked(cx, share_state, request, question)
}

/// Lets the member that wants a change poll for the answer to this request.
fn note_latest(cx: &Context, requester: MemberId, share_state: &EpochState, id: [u8; 32]) {
    let (wallet, name, held) = (share_state.wallet(), share_state.name().to_owned(), Some(share_state.epoch()));
    cx.latest_requests.record(LatestRequest { requester, wallet, name, held, id });
}

/// Returns the operator's answer to an approval request, opening the request if it is new.
pub(crate) fn asked(
    cx: &Context,
    share_state: &EpochState,
    request: [u8; 32],
    question: Approval,
) -> Result<(), Refusal> {
    match share_state.enforcer().ask_operator(request, question) {
        Ok(OperatorReply::Answered(Ok(()))) => Ok(()),
        Ok(OperatorReply::Answered(Err(reason))) => Err(Refusal::Policy(Denial::Rejected(reason))),
        Ok(OperatorReply::Waits(asked)) => {
            if asked.opened {
                cx.announce_approval(share_state, &request);
            }
            Err(Refusal::NeedsApproval)
        }
        Ok(OperatorReply::Crowded) => Err(Refusal::TooManyApprovals),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// Builds the approval request shown to the operator, and the hash that binds the answer to this change in this epoch.
pub(super) fn question(
    cx: &Context,
    from: &MemberId,
    change: &Change<'_>,
    share_state: &EpochState,
) -> ([u8; 32], Approval) {
    let Change { kind, old, roster, left_out } = change;
    let names = |members: &mut dyn Iterator<Item = &MemberId>| members.map(peer_name).collect::<Vec<_>>().join(", ");
    let membership = |purpose| Membership::new(purpose, share_state.name(), Some(&old.roster), roster);
    let (membership, mut text) = match kind {
        ReshareKind::Repair(target) => (
            membership(Purpose::Repair),
            format!("Give a new share to {}, whose own is lost or out of date", peer_name(target)),
        ),
        ReshareKind::Replace { lost, by } => {
            (membership(Purpose::Replace), format!("Replace the member {} with {}", peer_name(lost), peer_name(by)))
        }
        ReshareKind::Refresh | ReshareKind::Import => (membership(Purpose::Refresh), "Refresh the shares".to_owned()),
        ReshareKind::Reshare => {
            let text = format!("Change the quorum from {} to {}", describe(&old.roster), describe(roster));
            (membership(Purpose::Reshare), text)
        }
    };
    if !left_out.is_empty() {
        let left_out = names(&mut left_out.iter());
        text.push_str(&format!(", without {left_out}, who cannot sign until the others have dealt them a new share"));
    }
    text.push('.');
    if matches!(kind, ReshareKind::Replace { .. }) {
        text.push_str(
            " Approve only if that member's operator has confirmed the new node, and that the old one is gone.",
        );
    }
    if share_state.is_rolled_back() {
        text.push_str(FORGETS);
    }
    // Members that leave one at a time can add up to an old epoch's threshold.
    if **roster != old.roster
        && let Ok(Some(departed)) = share_state.departed(roster)
    {
        text.push_str(&format!(" After this change, {departed}."));
    }
    let (request, approval) = bound(cx, from, old, text);
    let named = roster.members().iter().chain(left_out).copied().chain(kind.for_whom());
    (bind_members(&request, named), Approval { membership: Some(membership), ..approval })
}

/// A roster as an approval request shows it: "2 of 3 (A, B, C)".
pub(crate) fn describe(roster: &Roster) -> String {
    let members = roster.members().iter().map(peer_name).collect::<Vec<_>>().join(", ");
    format!("{} of {} ({members})", roster.threshold(), roster.count())
}

/// Binds a request's id to the identities of members, which its text may show only in short.
pub(crate) fn bind_members(request: &[u8; 32], members: impl IntoIterator<Item = MemberId>) -> [u8; 32] {
    let mut engine = sha256::Hash::engine();
    engine.input(request);
    members.into_iter().for_each(|member| engine.input(member.as_bytes()));
    sha256::Hash::from_engine(engine).to_byte_array()
}

/// Builds an approval request whose answer is bound to its text and to this epoch.
pub(crate) fn bound(cx: &Context, from: &MemberId, old: &PublicKeys, text: String) -> ([u8; 32], Approval) {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/roster-change/v1");
    engine.input(&old.statement());
    engine.input(text.as_bytes());
    let approval =
        Approval { text, ..Approval::new(*from, "roster change", cx.chain().now(), OPEN_SECONDS_UNATTENDED) };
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
        assert!(check(ReshareKind::Reshare, roster(2, 3), roster(3, 4)));
        assert!(!check(ReshareKind::Reshare, roster(2, 3), roster(2, 4)));
        assert!(check(ReshareKind::Reshare, roster(2, 4), roster(2, 5)));
        assert!(check(ReshareKind::Refresh, roster(2, 4), roster(2, 4)));
        assert!(!check(ReshareKind::Refresh, roster(3, 4), roster(2, 4)));
    }

    /// The approval request names only the outgoing and the incoming member, so nothing else in the roster may change.
    #[test]
    fn whoever_takes_a_lost_members_place_changes_nothing_else() {
        let roster = |threshold, members: &[u8]| {
            Roster::new(threshold, members.iter().map(|id| MemberId([*id; 32])).collect(), Split::Accepted).unwrap()
        };
        let is_meant = |by: u8, next: Roster| {
            let kind = ReshareKind::Replace { lost: MemberId([5; 32]), by: MemberId([by; 32]) };
            check_roster(kind, &roster(3, &[1, 2, 3, 4, 5]), &next).is_ok()
        };
        assert!(is_meant(6, roster(3, &[1, 2, 3, 4, 6])));
        assert!(!is_meant(6, roster(2, &[1, 2, 3, 4, 6])));
        assert!(!is_meant(6, roster(2, &[1, 2, 6])));
        assert!(!is_meant(6, roster(3, &[1, 2, 3, 4, 7])));
        assert!(!is_meant(4, roster(3, &[1, 2, 3, 4])), "a member already");
    }
}
