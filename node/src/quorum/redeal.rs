//! Dealing a wallet's shares again with the members that are there: refresh, reshare, repair.
//!
//! 1. The coordinator asks every member of the old and the new roster ([`survey`]), and names who is absent, of another
//!    version, on another chain or stale. 2. It proposes who deals and who is absent ([`plan`]); every participant checks
//!    the rules itself and accepts or refuses by name ([`consent`]). Who refuses is absent in the next plan, where the rules
//!    and the others allow it ([`absent`]). 3. All run the machine of `tss_wallet` ([`ceremony`]). A member writes its new share
//!    down before it signs the certificate. 4. Whoever holds the complete certificate switches to the new epoch, says so, and
//!    erases its old share once as many as sign together have said so; a member that signed and saw no certificate keeps both
//!    and asks ([`settle`]).
//!
//! Signing goes on meanwhile with the old shares. Off regtest the operator of each participant is asked about every reshare,
//! about the repair of another member, and about a refresh by which somebody loses its share. None of them ends a ban without
//! the operators ([`bans`]).

pub mod absent;
mod bans;
mod ceremony;
mod consent;
pub mod join;
mod newcomer;
mod plan;
mod repair;
pub mod restore;
mod schedule;
mod settle;
pub(super) mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngCore;
use tss_wallet::audit::{self, Entry};
use tss_wallet::{Epoch, MemberId, PublicKeys, Roster, WalletId};

pub use bans::set_apart;
pub(super) use consent::asks_nobody;
pub use repair::{asked_to_repair, repair_here};
pub use settle::{asked_for_epoch, asked_for_keys, is_left_behind, others_can_sign, taken, tend};

use super::core::Core;
use super::early::Early;
use super::error::{Missing, MissingList, QuorumError};
use super::holding::{Holding, HoldingError};
use super::judge;
use super::link::{Answers, Heard, Link};
use super::parts::{self, Parts};
use super::refusal::Refusal;
use super::sessions::{OpenError, SessionKind};
use super::wire::{Blob, Message, Proposal, RedealKind, Topic};
use ceremony::{Ceremony, Dealt};
use settle::Left;
use survey::Field;

/// Together with the survey, the answer to a request that cannot be met is known within two seconds.
const ACCEPT: Duration = Duration::from_millis(1_000);
/// How long a participant waits for the word to begin.
const BEGIN: Duration = Duration::from_secs(3);
/// Coordinators that met step back for a random time and look again.
const MAX_TRIES: u64 = 4;
const STEP_BACK_MS: u64 = 400;

/// How long a change of the passphrase, or a refresh, waits for a ceremony to end.
const UNDISTURBED: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// What is asked for.
#[derive(Debug, Clone)]
pub struct Request {
    pub kind: RedealKind,
    /// Members and threshold of the next epoch.
    pub roster: Roster,
    /// Nobody has asked for it: it is not worth leaving a member out.
    pub unasked: bool,
}

/// What came of it.
#[derive(Debug, Clone)]
pub struct Done {
    pub keys: Arc<PublicKeys>,
    pub dealers: Vec<MemberId>,
    /// Who was left out since it had said no.
    pub refused: Vec<Missing>,
}

fn failed(error: impl ToString) -> QuorumError {
    QuorumError::Redeal(error.to_string())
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

fn entry(core: &Core, outcome: &str, detail: String) -> Entry {
    Entry {
        time: core.chain().now(),
        kind: audit::Kind::Shares,
        request: None,
        session: None,
        member: None,
        txid: None,
        outcome: outcome.to_owned(),
        detail,
    }
}

/// An entry of the audit log about the shares of a wallet.
pub fn note(core: &Core, holding: &Holding, outcome: &str, detail: String) {
    judge::note(holding, &entry(core, outcome, detail));
}

/// The entry of a wallet that is about to live here, or to leave. It is on the disk when this returns, so that neither happens
/// without it, and there once, though the process may have ended in between.
pub(super) fn note_once(core: &Core, holding: &Holding, outcome: &str, detail: String) -> Result<(), HoldingError> {
    let (guard, entry) = (holding.guard(), entry(core, outcome, detail));
    let is_it = |last: &Entry| last.outcome == entry.outcome && last.detail == entry.detail;
    if !guard.entries(1, 0)?.iter().any(|(_, _, last)| is_it(last)) {
        guard.log(&entry)?;
    }
    guard.settle()
}

/// A name no wallet can have: one ceremony of a wallet at a time.
fn guard_name(wallet: &WalletId) -> String {
    format!("\0{wallet}")
}

/// Does something with a wallet's share that no ceremony may run beside. Blocks while one is under way; none if that takes
/// longer than any ceremony.
pub fn undisturbed<T>(core: &Arc<Core>, wallet: &WalletId, act: impl FnOnce() -> T) -> Option<T> {
    let deadline = Instant::now() + UNDISTURBED;
    loop {
        match core.reserve(&guard_name(wallet)) {
            Some(_alone) => return Some(act()),
            None if Instant::now() < deadline && !core.is_stopping() => std::thread::sleep(LOOK_AGAIN),
            None => return None,
        }
    }
}

/// What the tries so far have shown.
struct Tries {
    count: u64,
    /// The epoch in which they began.
    before: Epoch,
    /// Members and threshold that the request was made from.
    roster: Roster,
    /// Who refuses: absent from now on.
    unwilling: BTreeMap<MemberId, Missing>,
    /// Who was silent, or in another epoch, once: it may have been in the middle of something.
    doubtful: BTreeSet<MemberId>,
    /// Why members that were asked said no, whatever became of that.
    said: BTreeMap<MemberId, Missing>,
}

impl Tries {
    /// What another coordinator has done meanwhile, if that is all that was asked for: simultaneous refreshes settle on one.
    /// Refuses where the request would undo what the other one has changed.
    fn settled(&self, request: &Request, holding: &Holding) -> Result<Option<Done>, QuorumError> {
        let now = &holding.public().roster;
        let wanted = match request.kind {
            RedealKind::Refresh => !has_suspended_holder(holding),
            RedealKind::Reshare => *now == request.roster,
            RedealKind::Repair(_) | RedealKind::Replace { .. } => false,
        };
        if wanted && (holding.epoch() > self.before || *now != self.roster) {
            let (keys, dealers) = (Arc::clone(holding.public()), holding.members().to_vec());
            return Ok(Some(Done { keys, dealers, refused: Vec::new() }));
        }
        if *now == self.roster { Ok(None) } else { Err(QuorumError::Overtaken { epoch: holding.epoch().0 }) }
    }

    /// False where another plan would be the same one, or would leave out who waits for its operator's word. Whoever is to
    /// leave the quorum is not waited for: it could stay by saying nothing.
    fn learn(&mut self, answers: &Answers, next: &Roster) -> bool {
        self.said.retain(|member, _| !answers.parts.contains_key(member));
        let passing = [Refusal::Busy, Refusal::UnderWay];
        let lasting =
            |missing: &&Missing| answers.refusals.get(&missing.member).is_some_and(|why| !passing.contains(why));
        self.said.extend(answers.missing.iter().filter(lasting).map(|missing| (missing.member, missing.clone())));
        let insisted = answers.refusals.values().filter_map(|refusal| match refusal {
            Refusal::NotAbsent(there) => Some(there),
            _ => None,
        });
        let (mut insists, mut waits, mut changes, known) = (false, false, false, self.unwilling.len());
        for member in insisted.flatten() {
            // It is asked once more. Whoever does not see it yet may do so in a moment.
            changes |= self.unwilling.remove(member).is_some() || self.count == 1;
            insists = true;
        }
        for missing in &answers.missing {
            let lasts = match answers.refusals.get(&missing.member) {
                Some(Refusal::NotAbsent(_)) => false,
                Some(Refusal::Busy | Refusal::UnderWay) => false,
                Some(Refusal::NeedsApproval | Refusal::TooManyQuestions)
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

    /// The last try may have left out whoever was the reason.
    fn with_reasons(&self, error: QuorumError) -> QuorumError {
        let QuorumError::CannotRedeal { why, mut missing } = error else { return error };
        let named: BTreeSet<MemberId> = missing.0.iter().map(|missing| missing.member).collect();
        missing.0.extend(self.said.values().filter(|said| !named.contains(&said.member)).cloned());
        QuorumError::CannotRedeal { why, missing }
    }

    fn refused(&self, keys: &PublicKeys) -> Vec<Missing> {
        let absent = keys.absent.iter().filter_map(|party| keys.roster.member(*party));
        absent.filter_map(|member| self.said.get(member).cloned()).collect()
    }
}

/// Whether a member has a share of this epoch that a refresh of this one's would have left out.
fn has_suspended_holder(holding: &Holding) -> bool {
    let (keys, suspended) = (holding.public(), holding.suspended());
    keys.holders().filter_map(|party| keys.roster.member(party)).any(|member| suspended.contains(member))
}

/// Ends the ceremonies of a wallet in which a member takes part, as that one is suspended.
pub(super) fn end_those_with(core: &Core, wallet: WalletId, member: &MemberId) {
    for row in core.sessions.list() {
        if row.kind == SessionKind::Redeal && row.wallet == Some(wallet) && row.signers.contains(member) {
            core.sessions.stop(&row.id);
        }
    }
}

/// Deals the shares of a wallet again, as coordinator. Blocks. The new epoch is in force when this returns.
pub fn run(core: &Arc<Core>, holding: &Arc<Holding>, request: &Request) -> Result<Done, QuorumError> {
    let (unwilling, doubtful) = (BTreeMap::new(), BTreeSet::new());
    let before = core.holding(&holding.wallet()).map_or_else(|| holding.epoch(), |now| now.epoch());
    let roster = holding.public().roster.clone();
    let mut tries = Tries { count: 1, before, roster, unwilling, doubtful, said: BTreeMap::new() };
    loop {
        let current = core.holding(&holding.wallet()).unwrap_or_else(|| Arc::clone(holding));
        if let Some(done) = tries.settled(request, &current)? {
            return Ok(done);
        }
        match attempt(core, &current, request, &mut tries) {
            // Its end may be all that was asked for.
            Err(Failure::UnderWay) if request.kind == RedealKind::Refresh => {
                undisturbed(core, &holding.wallet(), || ()).ok_or_else(under_way)?;
            }
            Err(Failure::Again(_) | Failure::UnderWay) if tries.count < MAX_TRIES => {
                let least = STEP_BACK_MS * tries.count;
                std::thread::sleep(Duration::from_millis(least + rand::rngs::OsRng.next_u64() % least));
                tries.count += 1;
            }
            Err(Failure::UnderWay) => return Err(under_way()),
            Err(Failure::Again(error) | Failure::Over(error)) => return Err(tries.with_reasons(error)),
            Ok(done) => return Ok(done),
        }
    }
}

/// Why an attempt came to nothing.
enum Failure {
    /// Others may have met it, were slow, or can be left out: once more.
    Again(QuorumError),
    Over(QuorumError),
    /// This member takes part in another ceremony of the wallet.
    UnderWay,
}

impl From<QuorumError> for Failure {
    fn from(error: QuorumError) -> Self {
        Self::Over(error)
    }
}

fn under_way() -> QuorumError {
    let why = "another ceremony of this wallet is under way".to_owned();
    QuorumError::CannotRedeal { why, missing: MissingList(Vec::new()) }
}

fn attempt(core: &Arc<Core>, holding: &Arc<Holding>, request: &Request, tries: &mut Tries) -> Result<Done, Failure> {
    let _one_at_a_time = core.reserve(&guard_name(&holding.wallet())).ok_or(Failure::UnderWay)?;
    let field = plan::survey(core, holding, &request.roster)?;
    let holding = &present(core, holding, &field)?;
    if let Some(done) = tries.settled(request, holding)? {
        return Ok(done);
    }
    if holding.share().is_none() {
        return Err(QuorumError::Locked.into());
    }
    if let Some(refusal) = consent::cannot_deal(core, holding, request.kind) {
        return Err(QuorumError::OwnRefusal(refusal).into());
    }
    let proposal = plan::plan(core, holding, request, &field, &tries.unwilling)?;
    let topic = core.fresh_topic(holding.wallet(), holding.epoch());
    let mut params = plan::params_of(&topic, &proposal).map_err(failed)?;
    consent::unsettled(core, &core.me(), holding, &params).map_err(QuorumError::OwnRefusal)?;
    if let Some(target) = request.kind.for_whom() {
        // Its operator has agreed to the repair, and not yet to leaving anyone out.
        let change = consent::Change::of(request.kind, &params, holding);
        consent::consents(core, &target, &change, holding).map_err(QuorumError::OwnRefusal)?;
    }
    let mut info = core.session_info(&topic, SessionKind::Redeal, core.me());
    let participants = params.participants();
    info.signers.clone_from(&participants);
    let inbox = core.sessions.open(info).map_err(|_| QuorumError::Busy)?;
    let link = Link::new(core, topic, inbox, participants).of_redeal();
    let dealers = proposal.dealers.clone();
    let result: Result<_, Failure> = invite(core, &link, &proposal, &request.roster, tries).and_then(|parts| {
        params.context = parts::bind(params.context, &parts);
        let ceremony = Ceremony { core, link: &link, params, proposal: &proposal, holding: Some(holding) };
        Ok(ceremony.run(Early::default())?.keys)
    });
    match result {
        Ok(keys) => {
            absent::warning(&keys).iter().for_each(|warning| tracing::warn!(wallet = holding.name(), "{warning}"));
            Ok(Done { refused: tries.refused(&keys), keys, dealers })
        }
        Err(failure) => {
            let (Failure::Again(error) | Failure::Over(error)) = &failure else { return Err(failure) };
            tracing::warn!(wallet = holding.name(), %error, "the shares were not dealt again");
            note(core, holding, "failed", error.to_string());
            link.give_up(Refusal::Aborted(error.reason()));
            // Whether it can be done without those who refuse is known at once.
            plan::plan(core, holding, request, &field, &tries.unwilling)?;
            Err(failure)
        }
    }
}

/// The share of now, once what others have shown of earlier ceremonies is settled.
fn present(core: &Arc<Core>, holding: &Arc<Holding>, field: &Field) -> Result<Arc<Holding>, QuorumError> {
    match settle::settle_by(core, holding, &field.shown) {
        Left::Nothing => Ok(core.holding(&holding.wallet()).unwrap_or_else(|| Arc::clone(holding))),
        Left::Stale(theirs) => {
            let (wallet, mine, theirs) = (holding.name().to_owned(), holding.epoch().0, theirs.0);
            Err(QuorumError::Stale { wallet, mine, theirs })
        }
        Left::Out(epoch) => Err(QuorumError::Out { epoch: epoch.0 }),
        Left::Asked => Err(QuorumError::OwnRefusal(Refusal::NeedsWord)),
    }
}

/// Proposes to all participants and waits for their word.
fn invite(
    core: &Core,
    link: &Link<'_>,
    proposal: &Proposal,
    next: &Roster,
    tries: &mut Tries,
) -> Result<Parts, Failure> {
    let proposed = Message::Redeal(Box::new(proposal.clone()));
    let answers = link.ask_all(&proposed, "proposing", ACCEPT).map_err(Failure::Over)?;
    if !answers.missing.is_empty() {
        let hopeful = tries.learn(&answers, next);
        let why = "not all who were there take part".to_owned();
        let error = QuorumError::CannotRedeal { why, missing: MissingList(answers.missing) };
        return Err(if hopeful { Failure::Again(error) } else { Failure::Over(error) });
    }
    let mut parts = answers.parts;
    parts.insert(core.me(), core.fresh_seed());
    link.send_all(0, &Message::Begin(parts.clone()));
    Ok(parts)
}

/// Another member proposes to deal shares again.
pub fn proposed(core: &Arc<Core>, from: MemberId, topic: Topic, proposal: &Proposal) {
    let mut params = match consent::judge(core, &from, &topic, proposal) {
        Ok(params) => params,
        Err(refusal) => return core.refuse(&topic, from, refusal),
    };
    let Some(one_at_a_time) = core.reserve(&guard_name(&params.old.wallet)) else {
        let open = core.sessions.list().into_iter().filter(|row| row.wallet == Some(params.old.wallet));
        let open: Vec<_> = open.map(|row| (row.kind, row.state, row.started, row.id.to_string())).collect();
        tracing::info!(wallet = proposal.facts.name, ?open, "a proposal meets another ceremony");
        return core.refuse(&topic, from, Refusal::UnderWay);
    };
    // The directory of a wallet that is new here is made late: no other ceremony may take its name meanwhile.
    let own_name = core.holding(&params.old.wallet).is_none().then(|| core.reserve(&proposal.facts.name));
    if matches!(own_name, Some(None)) {
        return core.refuse(&topic, from, Refusal::NameTaken(proposal.facts.name.clone()));
    }
    let holding = match consent::present(core, &from, proposal, &params) {
        Ok(holding) => holding,
        Err(refusal) => return core.refuse(&topic, from, refusal),
    };
    let mut info = core.session_info(&topic, SessionKind::Redeal, from);
    info.signers = params.participants();
    let participants = info.signers.clone();
    let part = core.fresh_seed();
    let inbox = match core.sessions.open(info) {
        Ok(inbox) => inbox,
        Err(OpenError::Twice) => return,
        Err(error) => return core.refuse(&topic, from, error.into()),
    };
    let name = proposal.facts.name.clone();
    tracing::info!(wallet = name, coordinator = %from, kind = ?proposal.kind, epoch = %proposal.epoch, "proposal accepted");
    let signed_for = |holding: &Arc<Holding>| {
        let store = holding.store();
        store.promised().map_or(0, |keys| keys.len()) + store.leaving().map_or(0, |keys| keys.len())
    };
    let before = holding.as_ref().map(signed_for);
    let link = Link::new(core, topic, inbox, participants.iter().copied()).of_redeal();
    link.send(from, 0, &Message::Join(part));
    let result = await_begin(core, &link, from).and_then(|(parts, early)| {
        if !parts::fits(&parts, &participants, &core.me(), &part) {
            return Err(failed("the coordinator has not taken over what this member added to the ceremony's name"));
        }
        params.context = parts::bind(params.context, &parts);
        Ceremony { core, link: &link, params, proposal, holding: holding.as_ref() }.run(early)
    });
    match result {
        Ok(Dealt { keys, joined }) => {
            // The next ceremony need not wait until the chain was read.
            drop((link, own_name, one_at_a_time));
            if joined {
                join::open(core, &keys);
            }
        }
        Err(error) => {
            tracing::warn!(wallet = name, %error, "the shares were not dealt again");
            if let Some(holding) = &holding {
                note(core, holding, "failed", error.to_string());
                if Some(signed_for(holding)) > before {
                    core.limits.note_unended(holding.wallet(), from);
                }
            }
            link.give_up(Refusal::Failed(error.reason()));
        }
    }
}

fn await_begin(core: &Core, link: &Link<'_>, coordinator: MemberId) -> Result<(Parts, Early), QuorumError> {
    let mut early = Early::default();
    let deadline = Instant::now() + BEGIN;
    loop {
        match link.next(deadline) {
            Heard::Message(from, Message::Begin(parts)) if from == coordinator => return Ok((parts, early)),
            Heard::Message(from, Message::Refuse(refusal)) => return Err(failed(Missing::refused(from, &refusal))),
            Heard::Message(from, message @ Message::Protocol(_)) => {
                early.keep(from, message);
            }
            Heard::Message(..) => {}
            Heard::Down(member) if member == coordinator => return Err(failed(Missing::unreachable(core, member))),
            Heard::Down(_) => {}
            Heard::Stop => return Err(QuorumError::Stopped),
            Heard::Deadline => return Err(failed(Missing::silent(coordinator))),
        }
    }
}
