//! A signature that this member coordinates: who signs, and what happens when somebody does not.
//!
//! Where all inputs are taproot's, members sign in one round and nobody waits for the silent ([`roast`]). Otherwise it
//! takes the first t−1 members that are ready. A member that refuses, fails or vanishes is left out of the next
//! attempt; one that is merely silent is tried again when there is nobody else. Every attempt is a new session with
//! new nonces. A member whose operator must be asked is waited for when nobody else can sign ([`operators`]).
//! Ends within the signing timeout, or as soon as fewer than t members are ready, naming who is missing. Attempts that
//! fail with nobody to blame do not count, up to the same time again. Very many inputs are signed in several ceremonies,
//! each with that time, and some more for its ECDSA signatures.

pub(super) mod failures;
mod field;
mod lines;
mod operators;
mod roast;
mod rounds;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcoin::OutPoint;
use keyless_p2p::cosigners::peer_id_of;
use tss_wallet::sign::MAX_ECDSA_ITEMS;
use tss_wallet::{KeyShare, MemberId, PartyIndex, SessionId, Signature};

use self::field::{Candidate, Field};
use super::approvals::OPEN_SECONDS;
use super::check::{self, Checked};
use super::coins::TakenCoins;
use super::core::Core;
use super::error::{Missing, MissingList, QuorumError};
use super::holding::Holding;
use super::judge::{self, Allowed, Asking};
use super::names;
use super::participant::{members_of, needs_ecdsa, sign_items};
use super::refusal::Refusal;
use super::sessions::{SessionInfo, SessionKind};
use super::switching::{self, OtherEpoch};
use super::wire::{CoinChoice, SignRequest, Subject, Topic};
use crate::metrics::metrics;

/// How long an attempt goes on without a message from those it waits for.
const NO_PROGRESS: Duration = Duration::from_millis(1_400);
const NO_PROGRESS_PER_ITEM: Duration = Duration::from_millis(30);
/// Within this time a member says no that means it.
const PROMPT: Duration = Duration::from_millis(400);
/// How long a member that has no room is left alone.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
/// ECDSA inputs of one ceremony: the largest message stays below a few megabytes.
const CHUNK: usize = if MAX_ECDSA_ITEMS < 100 { MAX_ECDSA_ITEMS } else { 100 };

/// The state of a session in which operators are waited for.
pub const FOR_APPROVAL: &str = "waiting for approval";

/// What else a request says.
#[derive(Debug, Clone, Copy)]
pub struct Terms<'a> {
    /// The user's own name for this payment, if there is one.
    pub idempotency_key: Option<&'a str>,
    pub coins: CoinChoice,
    /// The wallet has chosen coins several times: whoever says that one is taken is left out.
    pub last_draw: bool,
    /// How long to wait for operators, once one is asked.
    pub approval_seconds: u64,
    /// What a payment that nobody waits for is followed by.
    pub payment: Option<SessionId>,
}

impl Default for Terms<'_> {
    fn default() -> Self {
        let approval_seconds = OPEN_SECONDS;
        Self { idempotency_key: None, coins: CoinChoice::Caller, last_draw: false, approval_seconds, payment: None }
    }
}

/// Signs a subject with the quorum. Blocks. Gives one signature for each item of the subject, in its order.
pub fn sign(
    core: &Core,
    holding: &Arc<Holding>,
    subject: &Subject,
    terms: Terms<'_>,
) -> Result<Vec<Signature>, QuorumError> {
    let (started, waited, released) = (Instant::now(), Cell::new(Duration::ZERO), Cell::new(false));
    let result = coordinate(core, holding, subject, terms, &waited, &released);
    let what = match &result {
        Ok(_) => "signed",
        // Others are chosen.
        Err(QuorumError::CoinTaken(_)) => "coin taken",
        Err(QuorumError::OwnRefusal(_)) => "refused",
        Err(QuorumError::NotEnough { .. }) => "not enough members",
        Err(QuorumError::TimedOut { .. } | QuorumError::NotApproved { .. }) => "timed out",
        Err(_) => "failed",
    };
    metrics().signing(what, started.elapsed().saturating_sub(waited.get()));
    result.map_err(|error| if released.get() { QuorumError::HalfSigned(Box::new(error)) } else { error })
}

fn coordinate(
    core: &Core,
    holding: &Arc<Holding>,
    subject: &Subject,
    terms: Terms<'_>,
    waited: &Cell<Duration>,
    released: &Cell<bool>,
) -> Result<Vec<Signature>, QuorumError> {
    if let Some(refusal) = holding.own_refusal(&core.me()) {
        return Err(QuorumError::OwnRefusal(refusal));
    }
    let started = Instant::now();
    let mut signatures = Vec::new();
    let parts = parts(subject);
    let several = parts.len() > 1;
    let opened = RefCell::new(None);
    for part in parts {
        let marks = holding.marks();
        let checked = check::check(judge::own(core, holding, &marks), &part, terms.idempotency_key);
        let checked = checked.map_err(|refusal| {
            judge::turned_away(core, holding, (core.me(), None), check::txid_of(&part, core.network()), &refusal);
            QuorumError::OwnRefusal(refusal)
        })?;
        let began = Instant::now();
        // Nobody completes a transaction whose last part this member has not signed.
        released.set(false);
        signatures.extend(switching::across(core, holding, |holding, other_epoch| {
            let time = core.signing_timeout + rounds::allowance(&sign_items(&checked), holding.threshold());
            let request = Request {
                core,
                holding,
                opened: &opened,
                subject: part.clone(),
                checked: checked.clone(),
                terms,
                time,
                deadline: Cell::new(began + time),
                answers_by: started + Duration::from_secs(terms.approval_seconds),
                agreed: RefCell::default(),
                last_taken: Cell::new(None),
                later: Cell::new(false),
                lost: Cell::new(Duration::ZERO),
                waited,
                released,
                other_epoch,
            };
            request.run()
        })?);
    }
    if several
        && let Ok(whole) = check::check(judge::own(core, holding, &holding.marks()), subject, terms.idempotency_key)
    {
        judge::finished_in_parts(core, holding, &whole, &signatures);
    }
    let wallet = holding.name();
    tracing::info!(wallet, signatures = signatures.len(), ms = started.elapsed().as_millis(), "signed by the quorum");
    Ok(signatures)
}

/// A transaction of very many inputs is signed in several ceremonies.
fn parts(subject: &Subject) -> Vec<Subject> {
    match subject {
        Subject::Transaction { psbt, inputs, change, .. } if inputs.len() > CHUNK => (0..inputs.len())
            .step_by(CHUNK)
            .map(|first| Subject::Transaction {
                psbt: psbt.clone(),
                inputs: inputs.clone(),
                change: change.clone(),
                // A transaction has fewer inputs than u32 counts.
                first: first as u32,
                count: CHUNK.min(inputs.len() - first) as u32,
            })
            .collect(),
        other => vec![other.clone()],
    }
}

struct Request<'a> {
    core: &'a Core,
    holding: &'a Holding,
    /// The share that this began with.
    opened: &'a RefCell<Option<Arc<KeyShare>>>,
    subject: Subject,
    checked: Checked,
    terms: Terms<'a>,
    /// How long this ceremony may take without people.
    time: Duration,
    /// Moved on when an operator has answered.
    deadline: Cell<Instant>,
    answers_by: Instant,
    agreed: RefCell<BTreeSet<PartyIndex>>,
    /// A coin that a member called taken when that was no reason to end any more.
    last_taken: Cell<Option<OutPoint>>,
    /// Another payment has that coin or the name of this one, by what a member says: it is about to end, or will have to let
    /// go of them, and the caller tries again.
    later: Cell<bool>,
    /// By how much the deadline was moved on for attempts that failed with nobody to blame.
    lost: Cell<Duration>,
    /// For people.
    waited: &'a Cell<Duration>,
    /// This member's share of the transaction has left, in whichever attempt: others may complete it. No other one may be
    /// signed in its place.
    released: &'a Cell<bool>,
    other_epoch: &'a OtherEpoch,
}

impl Request<'_> {
    fn run(&self) -> Result<Vec<Signature>, QuorumError> {
        let mut coins = match (self.terms.coins, self.checked.txid) {
            (CoinChoice::Wallet, Some(txid)) => {
                let taken = self.holding.take_coins(self.core.me(), txid, &self.checked.inputs);
                let failed = |refusal: Refusal| match self.coin_of(&refusal) {
                    Some(coin) => QuorumError::CoinTaken(coin),
                    None => QuorumError::OwnRefusal(refusal),
                };
                Some(taken.map_err(failed)?)
            }
            _ => None,
        };
        names::admit(self.holding, &self.core.me(), &self.checked).map_err(|refusal| self.turned_away(refusal))?;
        self.spare_operator()?;
        let allowed = self.own_decision()?;
        self.agreed.borrow_mut().insert(self.holding.me());
        let mut field = Field::after(self.holding.failures().lately(Instant::now()));
        let result = self.rounds(&mut field, &allowed);
        match &result {
            Ok(_) => coins.iter_mut().for_each(TakenCoins::signed),
            Err(error) => {
                judge::failed(self.core, self.holding, &allowed, error);
                if matches!(error, QuorumError::CoinTaken(_)) && !self.terms.last_draw {
                    self.withdraw_questions(&field);
                }
            }
        }
        result
    }

    /// Attempts with one set of signers after the other.
    fn rounds(&self, field: &mut Field, allowed: &Allowed) -> Result<Vec<Signature>, QuorumError> {
        let one_round = !needs_ecdsa(&sign_items(&self.checked));
        loop {
            let tried = if one_round { self.roast(field, allowed).map(Some) } else { self.one_set(field, allowed) };
            match tried {
                Ok(Some(signatures)) => return Ok(signatures),
                Ok(None) => {}
                Err(QuorumError::NotEnough { .. }) if Instant::now() < self.deadline.get() && self.are_back(field) => {
                    std::thread::sleep(BUSY_PAUSE);
                }
                Err(error) if field.asks() && self.may_suffice(field) => self.wait_for_answers(field, error)?,
                // Whoever pays with these coins is about to end, or will have to let go of them.
                Err(error @ QuorumError::NotEnough { .. }) => {
                    let taken = self.last_taken.get().filter(|_| !self.released.get());
                    return Err(taken.map_or(error, QuorumError::CoinTaken));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// What began unlocked is finished, as by bitcoind, whatever is locked between its parts.
    fn share(&self) -> Result<Arc<KeyShare>, QuorumError> {
        let mut opened = self.opened.borrow_mut();
        let of_epoch = opened.take().filter(|share| share.public().epoch == self.holding.epoch());
        let share = of_epoch.or_else(|| self.holding.share()).ok_or(QuorumError::Locked)?;
        *opened = Some(Arc::clone(&share));
        Ok(share)
    }

    /// Whether members whose connection was lost meanwhile are there again: then they are asked again.
    fn are_back(&self, field: &mut Field) -> bool {
        field.take_back(|member| self.core.is_online(member))
    }

    /// Whether enough members are left that have not said no.
    fn may_suffice(&self, field: &Field) -> bool {
        let (public, suspended) = (self.holding.public(), self.holding.suspended());
        let holders = public.holders().filter(|party| *party != self.holding.me());
        let others = holders.filter_map(|party| public.roster.member(party));
        let left = others.filter(|member| !suspended.contains(member) && !field.has_refused(member)).count();
        left + 1 >= usize::from(self.holding.threshold())
    }

    fn turned_away(&self, refusal: Refusal) -> QuorumError {
        judge::turned_away(self.core, self.holding, (self.core.me(), None), self.checked.txid, &refusal);
        QuorumError::OwnRefusal(refusal)
    }

    /// The coin that another payment spends, by what this member or another one says. None where that cannot be, or where no
    /// other coins may be chosen any more.
    fn coin_of(&self, refusal: &Refusal) -> Option<OutPoint> {
        let Refusal::CoinTaken(input) = refusal else { return None };
        let coin = self.checked.inputs.get(*input as usize)?;
        (self.terms.coins == CoinChoice::Wallet && !self.released.get()).then_some(*coin)
    }

    /// A member's word that ends the request: other coins may do. Not for ever, since it may be a lie; and whoever was long in
    /// saying so is asked last the next time. Nor while others' operators are being waited for, who would be asked anew:
    /// then the coin has to be seen spent.
    fn taken(&self, refusal: &Refusal, from: MemberId, asked: Instant, field: &Field) -> Option<QuorumError> {
        if *refusal == Refusal::NameHeld && self.checked.named.is_some() {
            self.later.set(true);
        }
        let coin = self.coin_of(refusal)?;
        let is_spent = || self.core.host().is_some_and(|host| host.spender(self.holding.wallet(), &coin).is_some());
        if self.terms.last_draw || field.asks() && !self.waited.get().is_zero() && !is_spent() {
            self.last_taken.set(Some(coin));
            self.later.set(true);
            return None;
        }
        if asked.elapsed() > PROMPT {
            self.core.suspect(from);
        }
        Some(QuorumError::CoinTaken(coin))
    }

    /// Moves the deadline on by what an attempt took that liars have spoilt unseen: there may be many sets of signers with one
    /// of them. At most as much again as there was.
    fn make_up_for(&self, attempt: Duration) {
        let more = attempt.min(self.time.saturating_sub(self.lost.get()));
        self.lost.set(self.lost.get() + more);
        self.deadline.set(self.deadline.get() + more);
    }

    /// Where the wallet chose the coins, others may do in place of one for which this node's operator would be asked.
    fn spare_operator(&self) -> Result<(), QuorumError> {
        if self.terms.coins != CoinChoice::Wallet || self.terms.last_draw {
            return Ok(());
        }
        let facts = judge::facts(self.core, self.core.me(), &self.checked);
        self.holding.guard().signed_for_others(&facts).map_or(Ok(()), |coin| Err(QuorumError::CoinTaken(coin)))
    }

    fn asking(&self, session: Option<SessionId>) -> Asking {
        Asking {
            coordinator: self.core.me(),
            session,
            agreed: self.agreed.borrow().iter().copied().collect(),
            approval_seconds: self.answers_by.saturating_duration_since(Instant::now()).as_secs(),
        }
    }

    /// The row of a session of this request.
    fn session_info(&self, topic: &Topic) -> SessionInfo {
        let kind = match self.subject {
            Subject::Transaction { .. } => SessionKind::Transaction,
            Subject::Message { .. } => SessionKind::Message,
        };
        let mut info = self.core.session_info(topic, kind, self.core.me());
        (info.txid, info.payment) = (self.checked.txid, self.terms.payment);
        info.expires = info.started.saturating_add(self.time.as_secs());
        info
    }

    fn timed_out(&self, field: &Field) -> QuorumError {
        let missing = MissingList(field.out.values().map(|(missing, _)| missing.clone()).collect());
        QuorumError::TimedOut { seconds: (self.time + self.lost.get()).as_secs(), missing }
    }

    /// Members that may be asked, and those that may not, with the reason.
    fn candidates(&self, field: &Field, banned: &[MemberId]) -> (Vec<Candidate>, Vec<Missing>) {
        let mut candidates: Vec<Candidate> = Vec::new();
        let mut missing = Vec::new();
        let public = self.holding.public();
        for member in self.holding.others() {
            if public.roster.index_of(&member).is_some_and(|party| public.absent.contains(&party)) {
                missing.push(Missing { member, why: "it has no share of this epoch".to_owned() });
                continue;
            }
            if banned.contains(&member) {
                missing.push(Missing { member, why: "excluded after a failed check".to_owned() });
                continue;
            }
            if self.holding.suspended().contains(&member) {
                missing.push(Missing { member, why: "suspended here".to_owned() });
                continue;
            }
            let status = self.core.carrier().peer(&peer_id_of(member.0));
            if !self.core.is_online(&member) {
                missing.push(Missing::unreachable(self.core, member));
                continue;
            }
            if let Some(known) = field.why_not(&member, self.later.get()) {
                missing.push(known.clone());
                continue;
            }
            let latency = status.and_then(|status| status.latency).unwrap_or(Duration::MAX);
            candidates.push(Candidate { member, suspect: self.core.suspect_since(&member), latency });
        }
        (candidates, missing)
    }

    /// The fastest t−1 members that are ready, in roster order.
    fn choose(&self, field: &Field) -> Result<Vec<MemberId>, QuorumError> {
        let banned = members_of(self.holding, &Vec::from_iter(self.holding.bans()));
        let needed = usize::from(self.holding.threshold()) - 1;
        let (candidates, mut missing) = self.candidates(field, &banned);
        if let Some(set) = field.next(candidates.clone(), needed, &self.core.me()) {
            return Ok(set);
        }
        if candidates.len() >= needed {
            missing.extend(candidates.iter().map(|candidate| match field.out.get(&candidate.member) {
                Some((known, _)) => known.clone(),
                None => Missing { member: candidate.member, why: "the signature failed with it".to_owned() },
            }));
        }
        let ready = candidates.len().min(needed);
        Err(QuorumError::NotEnough { what: "sign", needed, ready, missing: MissingList(missing) })
    }

    /// Fewer than t−1 of the others are left.
    fn not_enough(&self, field: &Field) -> QuorumError {
        let needed = usize::from(self.holding.threshold()) - 1;
        let (candidates, mut missing) = self.candidates(field, &[]);
        let known = candidates.iter().filter_map(|candidate| field.out.get(&candidate.member));
        missing.extend(known.map(|(missing, _)| missing.clone()));
        let ready = candidates.len().min(needed);
        QuorumError::NotEnough { what: "sign", needed, ready, missing: MissingList(missing) }
    }

    /// What the signers of an attempt are asked, but for nonces.
    fn sign_request(&self, session: SessionId, signers: &[PartyIndex], patience: Duration) -> SignRequest {
        let asking = self.asking(Some(session));
        SignRequest {
            approval_seconds: u32::try_from(asking.approval_seconds).unwrap_or(u32::MAX),
            agreed: asking.agreed.iter().map(|party| party.get()).collect(),
            idempotency_key: self.terms.idempotency_key.map(str::to_owned),
            coins: self.terms.coins,
            signers: signers.iter().map(|party| party.get()).collect(),
            nonces: Vec::new(),
            subject: self.subject.clone(),
            patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
        }
    }
}
