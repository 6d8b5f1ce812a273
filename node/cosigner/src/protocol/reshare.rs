//! Resharing a wallet among the available members: refresh, reshare, repair and key import.
//!
//! 1. The coordinator surveys every member of the old and new rosters, and identifies those that are offline, on
//!    another version, on another chain or stale.
//! 2. It proposes the dealers and the absent members. Each participant checks the rules independently, and accepts or
//!    refuses with a reason. A member that refuses is marked absent in the next proposal, if the rules and the other
//!    participants allow that.
//! 3. All participants run the state machine of `tss_wallet`. Each stores its new share before signing the certificate.
//! 4. A member that holds the complete certificate switches to the new epoch and announces it. It erases its old share
//!    once a threshold of members has announced the switch. A member that signed but saw no certificate keeps both
//!    shares and queries the outcome.
//!
//! Signing continues meanwhile with the old shares. Except on regtest, each participant's operator must approve every
//! reshare, the repair of another member, and any refresh in which a member loses its share. None of these lifts a ban
//! without the operators' approval.

pub mod absent;
mod bans;
mod ceremony;
pub mod change;
mod consent;
mod helpers;
pub(crate) mod imports;
pub mod join;
mod newcomer;
mod plan;
mod poll;
mod reconcile;
pub mod remote;
mod repair;
pub mod replacement;
pub mod restore;
mod schedule;
pub mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tss_wallet::audit::{self, Entry};
use tss_wallet::{Epoch, MemberId, PublicKeys, Roster, WalletId};

use crate::context::Context;
use crate::context::locks::{Lock, LockKey};
use crate::env::{Instant, entropy, sleep};
use crate::error::state::StateError;
use crate::error::{CeremonyFailure, Missing, MissingList, Obstacle, QuorumError};
use crate::protocol::reshare::ceremony::{Ceremony, Dealt};
use crate::protocol::reshare::imports::Import;
use crate::protocol::reshare::reconcile::Left;
use crate::protocol::reshare::survey::Survey;
use crate::session::channel::{Answers, Session};
use crate::session::early_messages::EarlyMessages;
use crate::session::table::{OpenError, SessionKind};
use crate::share::epoch::EpochState;
use crate::share::report;
use crate::timeouts::{CEREMONY_LOCK_POLL, CEREMONY_LOCK_TIMEOUT, IMPORT_LOCK_TIMEOUT, PROPOSAL_REPLY, RESHARE_BEGIN};
use crate::wire::contributions::{self, Contributions};
use crate::wire::refusal::Refusal;
use crate::wire::{Blob, Message, Proposal, ReshareKind, SessionHeader};

pub use crate::protocol::reshare::bans::on_pair_banned;
pub(crate) use crate::protocol::reshare::consent::asks_nobody;
pub use crate::protocol::reshare::poll::on_ask_consent;
pub use crate::protocol::reshare::reconcile::{
    is_left_behind, on_ask_epoch, on_ask_keys, others_can_sign, reconcile_all, taken,
};
pub use crate::protocol::reshare::repair::on_ask_repair;

/// Coordinators that collide back off for a random time and retry.
const MAX_TRIES: u64 = 4;
const STEP_BACK_MS: u64 = 400;

/// A requested refresh, reshare or repair.
#[derive(Debug, Clone)]
pub struct Request {
    pub kind: ReshareKind,
    /// Members and threshold of the next epoch.
    pub roster: Roster,
    /// Whether the request is automatic. An automatic one does not justify leaving a member out.
    pub unasked: bool,
}

/// The result of a completed reshare.
#[derive(Debug, Clone)]
pub struct Done {
    pub keys: Arc<PublicKeys>,
    pub dealers: Vec<MemberId>,
    /// The members that were left out because they refused.
    pub refused: Vec<Missing>,
}

impl Done {
    /// The result for a member that knows only the new keys, and takes the other share holders for the dealers.
    fn held_by_others(keys: Arc<PublicKeys>, me: &MemberId) -> Self {
        let holders = keys.holders().filter_map(|party| keys.roster.member(party).copied());
        let dealers = holders.filter(|member| member != me).collect();
        Self { keys, dealers, refused: Vec::new() }
    }

    /// Warns about the members that were left out or refused. Given the wallet's state, also warns if former members can
    /// still sign with their old shares.
    pub fn warnings(&self, share_state: Option<&EpochState>) -> Vec<String> {
        let refused = self.refused.iter().map(|missing| format!("Took no part: {missing}"));
        let departed = share_state.and_then(|share_state| match share_state.departed(&self.keys.roster) {
            Ok(departed) => departed.map(|departed| departed.to_string()),
            // The reshare has succeeded, so this error is only a warning.
            Err(error) => Some(format!("It is not known whether old shares can still sign: {error}")),
        });
        absent::warning(&self.keys).into_iter().chain(refused).chain(departed).collect()
    }
}

fn failed(error: impl Into<CeremonyFailure>) -> QuorumError {
    QuorumError::Reshare(error.into())
}

fn decode_keys(bytes: &Blob) -> Option<PublicKeys> {
    match postcard::take_from_bytes::<PublicKeys>(&bytes.0) {
        Ok((keys, [])) if keys.verify().is_ok() => Some(keys),
        _ => None,
    }
}

fn encode_keys(keys: &PublicKeys) -> Option<Blob> {
    postcard::to_allocvec(keys).ok().map(Blob)
}

fn entry(cx: &Context, outcome: &str, detail: String) -> Entry {
    Entry {
        time: cx.chain().now(),
        kind: audit::Kind::Shares,
        request: None,
        session: None,
        member: None,
        txid: None,
        outcome: outcome.to_owned(),
        detail,
    }
}

/// Appends an audit log entry about a wallet's shares.
pub fn note(cx: &Context, share_state: &EpochState, outcome: &str, detail: String) {
    report::audit(share_state, &entry(cx, outcome, detail));
}

/// Logs that a wallet is about to be activated on this node, or left. The entry is durable on return, so that neither
/// happens without it, and is not duplicated if the step is repeated after a crash.
pub(crate) fn note_once(
    cx: &Context,
    share_state: &EpochState,
    outcome: &str,
    detail: String,
) -> Result<(), StateError> {
    let (guard, entry) = (share_state.enforcer(), entry(cx, outcome, detail));
    let is_it = |last: &Entry| last.outcome == entry.outcome && last.detail == entry.detail;
    if !guard.entries(1, 0)?.iter().any(|(_, _, last)| is_it(last)) {
        guard.log(&entry)?;
    }
    guard.sync()
}

/// Runs an action on a wallet's share while no reshare is running. Waits for a running one to end; returns `None` if
/// that takes longer than any reshare should.
pub async fn with_ceremony_lock<T>(cx: &Arc<Context>, wallet: &WalletId, act: impl FnOnce() -> T) -> Option<T> {
    let _alone = ceremony_lock(cx, wallet, CEREMONY_LOCK_TIMEOUT).await?;
    Some(act())
}

async fn ceremony_lock(cx: &Context, wallet: &WalletId, timeout: Duration) -> Option<Lock> {
    let deadline = Instant::now() + timeout;
    loop {
        match cx.locks.try_lock(LockKey::Ceremony(*wallet)) {
            Some(lock) => return Some(lock),
            None if Instant::now() < deadline && !cx.is_stopping() => sleep(CEREMONY_LOCK_POLL).await,
            None => return None,
        }
    }
}

/// The state carried between attempts.
struct Tries<'a> {
    /// What a key import adds.
    import: Option<&'a Import>,
    count: u64,
    /// The epoch at the first attempt.
    before: Epoch,
    /// The members and threshold on which the request was based.
    roster: Roster,
    /// Members that refused, and are marked absent in later attempts.
    unwilling: BTreeMap<MemberId, Missing>,
    /// Members that were silent or in another epoch once. They get a second chance, as they may have been in the middle
    /// of another operation.
    doubtful: BTreeSet<MemberId>,
    /// The reasons that members gave for refusing, whether or not they were then left out.
    reasons: BTreeMap<MemberId, Missing>,
}

impl Tries<'_> {
    /// Returns another coordinator's concurrent result if it satisfies this request, so that simultaneous refreshes
    /// converge on one. Fails if the request would undo the other coordinator's change.
    fn settled(&self, request: &Request, share_state: &EpochState) -> Result<Option<Done>, QuorumError> {
        let now = &share_state.public().roster;
        let wanted = match request.kind {
            ReshareKind::Refresh => !has_suspended_holder(share_state),
            ReshareKind::Reshare => *now == request.roster,
            ReshareKind::Import => self.import.is_some_and(|import| import.is_held(share_state)),
            ReshareKind::Repair(_) | ReshareKind::Replace { .. } => false,
        };
        if wanted && (share_state.epoch() > self.before || *now != self.roster) {
            let (keys, dealers) = (Arc::clone(share_state.public()), share_state.members().to_vec());
            return Ok(Some(Done { keys, dealers, refused: Vec::new() }));
        }
        if *now == self.roster { Ok(None) } else { Err(QuorumError::Overtaken { epoch: share_state.epoch().0 }) }
    }

    /// Records the answers to a proposal. Returns false if a retry would make the same proposal, or would leave out a
    /// member that is awaiting operator approval. A member that is being removed is not waited for, because it could
    /// otherwise stay by never answering.
    fn learn(&mut self, answers: &Answers, next: &Roster) -> bool {
        if self.import.is_some() {
            // An import leaves nobody out, so only a passing obstacle is worth a retry.
            let passes = |why: &Refusal| matches!(why, Refusal::Busy | Refusal::UnderWay | Refusal::OtherEpoch(_));
            return answers.refusals.values().all(passes);
        }
        self.reasons.retain(|member, _| !answers.parts.contains_key(member));
        let passing = [Refusal::Busy, Refusal::UnderWay];
        let lasting =
            |missing: &&Missing| answers.refusals.get(&missing.member).is_some_and(|why| !passing.contains(why));
        self.reasons.extend(answers.missing.iter().filter(lasting).map(|missing| (missing.member, missing.clone())));
        let insisted = answers.refusals.values().filter_map(|refusal| match refusal {
            Refusal::NotAbsent(there) => Some(there),
            _ => None,
        });
        let (mut insists, mut waits, mut changes, known) = (false, false, false, self.unwilling.len());
        for member in insisted.flatten() {
            // Invite the member again. A participant that does not see it yet may do so shortly.
            changes |= self.unwilling.remove(member).is_some() || self.count == 1;
            insists = true;
        }
        for missing in &answers.missing {
            let lasts = match answers.refusals.get(&missing.member) {
                Some(Refusal::NotAbsent(_)) => false,
                Some(Refusal::Busy | Refusal::UnderWay) => false,
                Some(Refusal::NeedsApproval | Refusal::TooManyApprovals)
                    if next.index_of(&missing.member).is_some() =>
                {
                    waits = true;
                    false
                }
                Some(Refusal::OtherEpoch(_)) | None => !self.doubtful.insert(missing.member),
                Some(_) => true,
            };
            if lasts {
                self.unwilling.insert(missing.member, missing.clone());
            }
        }
        changes || !insists && (!waits || self.unwilling.len() > known)
    }

    /// Adds earlier refusals to the error, because the last attempt may have left out the member that caused the
    /// failure.
    fn with_reasons(&self, error: QuorumError) -> QuorumError {
        let QuorumError::CannotReshare { why, mut missing } = error else { return error };
        let named: BTreeSet<MemberId> = missing.0.iter().map(|missing| missing.member).collect();
        missing.0.extend(self.reasons.values().filter(|reasons| !named.contains(&reasons.member)).cloned());
        QuorumError::CannotReshare { why, missing }
    }

    fn refused(&self, keys: &PublicKeys) -> Vec<Missing> {
        let absent = keys.absent.iter().filter_map(|party| keys.roster.member(*party));
        absent.filter_map(|member| self.reasons.get(member).cloned()).collect()
    }
}

/// Whether a suspended member holds a share of this epoch. A refresh coordinated by this member would have left it out.
fn has_suspended_holder(share_state: &EpochState) -> bool {
    let (keys, suspended) = (share_state.public(), share_state.suspended());
    keys.holders().filter_map(|party| keys.roster.member(party)).any(|member| suspended.contains(member))
}

/// Stops a wallet's reshare sessions that include a newly suspended member.
pub(crate) fn abort_ceremonies_with(cx: &Context, wallet: WalletId, member: &MemberId) {
    for row in cx.sessions.list() {
        if row.kind == SessionKind::Reshare && row.wallet == Some(wallet) && row.signers.contains(member) {
            cx.sessions.stop(&row.id);
        }
    }
}

/// Reshares a wallet as coordinator. The new epoch is active on success.
pub async fn run(cx: &Arc<Context>, share_state: &Arc<EpochState>, request: &Request) -> Result<Done, QuorumError> {
    run_importing(cx, share_state, request, None).await
}

/// Like [`run`], with the keys that a request of kind `Import` adds.
pub(crate) async fn run_importing(
    cx: &Arc<Context>,
    share_state: &Arc<EpochState>,
    request: &Request,
    import: Option<&Import>,
) -> Result<Done, QuorumError> {
    let (unwilling, doubtful) = (BTreeMap::new(), BTreeSet::new());
    let before = cx.shares.get(&share_state.wallet()).map_or_else(|| share_state.epoch(), |now| now.epoch());
    let roster = share_state.public().roster.clone();
    let mut tries = Tries { import, count: 1, before, roster, unwilling, doubtful, reasons: BTreeMap::new() };
    if !request.unasked {
        plan::await_links(cx, share_state, request).await;
    }
    loop {
        let current = cx.shares.get(&share_state.wallet()).unwrap_or_else(|| Arc::clone(share_state));
        if let Some(done) = tries.settled(request, &current)? {
            return Ok(done);
        }
        match attempt(cx, &current, request, &mut tries).await {
            // The running reshare may satisfy this refresh, so wait for it. Imports queue up.
            Err(Failure::UnderWay) if matches!(request.kind, ReshareKind::Refresh | ReshareKind::Import) => {
                with_ceremony_lock(cx, &share_state.wallet(), || ()).await.ok_or_else(under_way)?;
            }
            Err(Failure::Again(_) | Failure::UnderWay) if tries.count < MAX_TRIES => {
                let least = STEP_BACK_MS * tries.count;
                sleep(Duration::from_millis(least + entropy::number() % least)).await;
                tries.count += 1;
            }
            Err(Failure::UnderWay) => return Err(under_way()),
            Err(Failure::Again(error) | Failure::Over(error)) => return Err(tries.with_reasons(error)),
            Ok(done) => return Ok(done),
        }
    }
}

/// Why an attempt failed.
enum Failure {
    /// Worth retrying: other members collided with the attempt, were slow, or can be left out.
    Again(QuorumError),
    Over(QuorumError),
    /// This member is already in another reshare of the wallet.
    UnderWay,
}

impl From<QuorumError> for Failure {
    fn from(error: QuorumError) -> Self {
        Self::Over(error)
    }
}

fn under_way() -> QuorumError {
    let why = Obstacle::UnderWay;
    QuorumError::CannotReshare { why, missing: MissingList(Vec::new()) }
}

async fn attempt(
    cx: &Arc<Context>,
    share_state: &Arc<EpochState>,
    request: &Request,
    tries: &mut Tries<'_>,
) -> Result<Done, Failure> {
    let _one_at_a_time = cx.locks.try_lock(LockKey::Ceremony(share_state.wallet())).ok_or(Failure::UnderWay)?;
    let surveyed = plan::survey(cx, share_state, request).await?;
    let share_state = &present(cx, share_state, &surveyed).await?;
    if let Some(done) = tries.settled(request, share_state)? {
        return Ok(done);
    }
    if share_state.share().is_none() {
        return Err(QuorumError::Locked.into());
    }
    if let Some(refusal) = consent::cannot_deal(cx, share_state, request.kind) {
        return Err(QuorumError::OwnRefusal(refusal).into());
    }
    let mut proposal = plan::plan(cx, share_state, request, &surveyed, &tries.unwilling)?;
    let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
    let mut params = plan::params_of(&header, &proposal).map_err(failed)?;
    let import = tries.import;
    let (imports, proposed) =
        imports::propose(share_state, &params, import.map(|import| &import.public)).map_err(|refusal| {
            QuorumError::CannotReshare { why: Obstacle::Imports(refusal), missing: MissingList(Vec::new()) }
        })?;
    proposal.imports = proposed;
    consent::unsettled(cx, &cx.me(), share_state, &params).map_err(QuorumError::OwnRefusal)?;
    if let Some(target) = request.kind.for_whom() {
        // The operator has approved the repair, but not yet leaving any member out.
        let change = consent::Change::of(request.kind, &params, share_state);
        consent::consents(cx, &target, &change, share_state).map_err(QuorumError::OwnRefusal)?;
    }
    let mut info = cx.session_info(&header, SessionKind::Reshare, cx.me());
    let participants = params.participants();
    info.signers.clone_from(&participants);
    let inbox = cx.sessions.open_own(info, cx.signing_timeout).await.map_err(|_| QuorumError::Busy)?;
    let channel = Session::new(&cx.peers, header, inbox, participants).for_reshare();
    imports::allow_transfer(&channel, &params, &imports);
    let extra_time = imports::reply_time(&proposal, &imports);
    let dealers = proposal.dealers.clone();
    let result: Result<_, Failure> = async {
        let parts = invite(cx, &channel, &proposal, &request.roster, extra_time, tries).await?;
        params.context = contributions::bind(params.context, &parts);
        let secrets = import.map_or(&[][..], |import| &import.secrets);
        let ceremony = Ceremony {
            cx,
            channel: &channel,
            params,
            imports,
            secrets,
            proposal: &proposal,
            share_state: Some(share_state),
        };
        Ok(ceremony.run(EarlyMessages::default()).await?.keys)
    }
    .await;
    match result {
        Ok(keys) => {
            absent::warning(&keys).iter().for_each(|warning| tracing::warn!(wallet = share_state.name(), "{warning}"));
            Ok(Done { refused: tries.refused(&keys), keys, dealers })
        }
        Err(failure) => {
            let (Failure::Again(error) | Failure::Over(error)) = &failure else { return Err(failure) };
            tracing::warn!(wallet = share_state.name(), %error, "the shares were not changed");
            note(cx, share_state, "failed", error.to_string());
            channel.abort(Refusal::Aborted(error.reason()));
            // Replan now, to fail immediately if the reshare is impossible without the members that refused.
            plan::plan(cx, share_state, request, &surveyed, &tries.unwilling)?;
            Err(failure)
        }
    }
}

/// Reconciles with the outcomes of earlier reshares that other members have shown, and returns the current share state.
async fn present(
    cx: &Arc<Context>,
    share_state: &Arc<EpochState>,
    surveyed: &Survey,
) -> Result<Arc<EpochState>, QuorumError> {
    match reconcile::reconcile_with(cx, share_state, &surveyed.shown).await {
        Left::Nothing => Ok(cx.shares.get(&share_state.wallet()).unwrap_or_else(|| Arc::clone(share_state))),
        Left::Stale(theirs) => {
            let (wallet, mine, theirs) = (share_state.name().to_owned(), share_state.epoch().0, theirs.0);
            Err(QuorumError::Stale { wallet, mine, theirs })
        }
        Left::Out(epoch) => Err(QuorumError::Out { epoch: epoch.0 }),
        Left::Asked => Err(QuorumError::OwnRefusal(Refusal::NeedsOperator)),
    }
}

/// Sends the proposal to all participants and waits for their answers.
async fn invite(
    cx: &Context,
    channel: &Session<'_>,
    proposal: &Proposal,
    next: &Roster,
    extra_time: Duration,
    tries: &mut Tries<'_>,
) -> Result<Contributions, Failure> {
    let proposed = Message::Reshare(Box::new(proposal.clone()));
    channel.allow_for_links_to(&proposal.absent);
    let answers = channel
        .ask_all(&proposed, "proposing", channel.deadline(PROPOSAL_REPLY.plus(extra_time)))
        .await
        .map_err(Failure::Over)?;
    if !answers.missing.is_empty() {
        let hopeful = tries.learn(&answers, next);
        let waits = tries.import.is_some() && answers.refusals.values().any(|why| *why == Refusal::NeedsApproval);
        let why = if waits { Obstacle::ImportNotApproved } else { Obstacle::Declined };
        let error = QuorumError::CannotReshare { why, missing: MissingList(answers.missing) };
        return Err(if hopeful { Failure::Again(error) } else { Failure::Over(error) });
    }
    let mut parts = answers.parts;
    parts.insert(cx.me(), entropy::bytes());
    channel.send_all(0, &Message::Begin(parts.clone()));
    Ok(parts)
}

/// Handles a reshare proposal from another member.
pub async fn on_proposal(cx: &Arc<Context>, from: MemberId, header: SessionHeader, proposal: &Proposal) {
    let (mut params, imports) = match consent::validate(cx, &from, &header, proposal).await {
        Ok(validated) => validated,
        Err(refusal) => return cx.peers.refuse(&header, from, refusal),
    };
    // Imports come in a row, and this member may still be erasing the share that the last one replaced.
    let patience = if proposal.kind == ReshareKind::Import { IMPORT_LOCK_TIMEOUT } else { Duration::ZERO };
    let Some(one_at_a_time) = ceremony_lock(cx, &params.old.wallet, patience).await else {
        let open = cx.sessions.list().into_iter().filter(|row| row.wallet == Some(params.old.wallet));
        let open: Vec<_> = open.map(|row| (row.kind, row.state, row.started, row.id.to_string())).collect();
        tracing::info!(wallet = proposal.facts.name, ?open, "a proposal meets another ceremony");
        return cx.peers.refuse(&header, from, Refusal::UnderWay);
    };
    // The directory of a wallet that is new to this node is created late, so reserve its name against other sessions
    // now.
    let own_name = cx
        .shares
        .get(&params.old.wallet)
        .is_none()
        .then(|| cx.locks.try_lock(LockKey::WalletName(proposal.facts.name.clone())));
    if matches!(own_name, Some(None)) {
        return cx.peers.refuse(&header, from, Refusal::NameTaken(proposal.facts.name.clone()));
    }
    let share_state = match consent::present(cx, &from, proposal, &params) {
        Ok(share_state) => share_state,
        Err(refusal) => return cx.peers.refuse(&header, from, refusal),
    };
    let mut info = cx.session_info(&header, SessionKind::Reshare, from);
    info.signers = params.participants();
    let participants = info.signers.clone();
    let part = entropy::bytes();
    let inbox = match cx.sessions.open(info) {
        Ok(inbox) => inbox,
        Err(OpenError::Twice) => return,
        Err(error) => return cx.peers.refuse(&header, from, error.into()),
    };
    let name = proposal.facts.name.clone();
    tracing::info!(wallet = name, coordinator = %from, kind = ceremony::describe(proposal.kind), epoch = %proposal.epoch, "proposal accepted");
    let signed_for = |share_state: &Arc<EpochState>| {
        let store = share_state.store();
        store.promised().map_or(0, |keys| keys.len()) + store.leaving().map_or(0, |keys| keys.len())
    };
    let before = share_state.as_ref().map(signed_for);
    let channel = Session::new(&cx.peers, header, inbox, participants.iter().copied()).for_reshare();
    channel.allow_for_links_to(&proposal.absent);
    imports::allow_transfer(&channel, &params, &imports);
    channel.send(from, 0, &Message::Join(part));
    let result = async {
        let timeout = RESHARE_BEGIN.plus(imports::reply_time(proposal, &imports));
        let (parts, early) = channel.await_begin(from, timeout, |member| *member == from, failed).await?;
        if !contributions::are_complete(&parts, &participants, &cx.me(), &part) {
            return Err(failed(CeremonyFailure::ContributionDropped("the ceremony's ID")));
        }
        params.context = contributions::bind(params.context, &parts);
        Ceremony { cx, channel: &channel, params, imports, secrets: &[], proposal, share_state: share_state.as_ref() }
            .run(early)
            .await
    }
    .await;
    match result {
        Ok(Dealt { keys, joined }) => {
            // Release the locks first, so that the next reshare need not wait for the chain scan.
            drop((channel, own_name, one_at_a_time));
            if joined {
                join::open(cx, &keys).await;
            }
        }
        Err(error) => {
            tracing::warn!(wallet = name, %error, "the shares were not changed");
            if let Some(share_state) = &share_state {
                note(cx, share_state, "failed", error.to_string());
                if Some(signed_for(share_state)) > before {
                    cx.limits.note_aborted_reshare(share_state.wallet(), from);
                }
            }
            channel.abort(Refusal::Failed(error.reason()));
        }
    }
}
