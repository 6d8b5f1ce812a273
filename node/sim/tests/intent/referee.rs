//! Holds the evidence against the model.
//!
//! Evidence is read after every act of an operator and every tick. A member's deed between two readings is a fault only if the
//! model forbade it at both.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::consensus::encode::deserialize_hex;
use bitcoin::{Transaction, Txid};
use futures::FutureExt;
use keyless_cosigner::env::{Chain, Task};
use keyless_sim::chain::Submission;
use keyless_sim::seeds::Trace;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::draw::Step;
use crate::evidence::{self, Approval, Entry, Evidence};
use crate::model::consent::{Order, Route};
use crate::model::knowledge::Act;
use crate::model::listings::{Listings, WITHDRAWN, call_of, text, txid_of, user_of};
use crate::model::{Checked, MEMBERS, Member, Model, THRESHOLD, require};
use crate::world::{LATENCY, Reply, World};

const TICK: Duration = Duration::from_millis(400);
const STATES_AND_OUTCOMES: [&str; 15] = [
    "waiting",
    "paid",
    "signed",
    "partially_signed",
    "rejected",
    "refused",
    "expired",
    "aborted",
    "failed",
    "pending",
    "confirmed",
    "cancelled",
    "replaced",
    "abandoned",
    "conflicted",
];

/// Something that a run has exercised.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Took(Step),
    Signed(Route),
    Ecdsa,
    Taproot,
    SignedApproval,
    QueuedRetry,
    /// A step was taken in the middle of a signing session.
    Interruption,
    Replacement,
    /// A member submitted a transaction that no call asked for.
    Volunteered,
    Listed(&'static str),
    /// A drafted bump could have confirmed beside a signed version.
    FalseBump,
}

pub struct Referee {
    pub model: Model,
    /// What the running members showed last.
    pub shown: Vec<Listings>,
    /// How often a member has agreed to sign for another.
    agreements: usize,
    /// The model at the previous reading.
    before: Model,
    evidence: Evidence,
    /// The calls whose callers still wait.
    open_calls: BTreeMap<usize, Task<Reply>>,
    started: Instant,
    trace: Arc<Mutex<Trace<Event>>>,
}

impl Referee {
    pub fn new(trace: Arc<Mutex<Trace<Event>>>) -> Self {
        let (model, shown, before, evidence, open_calls) = Default::default();
        Self { model, shown, agreements: 0, before, evidence, open_calls, started: Instant::now(), trace }
    }

    pub fn note(&self, line: impl Display) {
        self.trace.lock().note(line);
    }

    pub fn count(&self, event: Event) {
        self.trace.lock().count(event);
    }

    pub fn check(&self, checked: Checked) {
        checked.unwrap_or_else(|fault| self.trace.lock().fail(fault));
    }

    pub fn has_failed(&self) -> bool {
        self.trace.lock().failure().is_some()
    }

    pub fn act(&self, on: Member) -> Act {
        Act { on, at: self.started.elapsed() }
    }

    pub fn txids(&self) -> Vec<Txid> {
        self.model.money.versions.keys().copied().collect()
    }

    /// Makes a call that needs signatures, and follows it from now on.
    pub fn place(&mut self, world: &World, order: Order, method: &'static str, params: Value) {
        let made = self.act(order.origin);
        let [_, call] = [&mut self.before, &mut self.model].map(|model| model.consent.call(order, made));
        self.note(format_args!("call {call}: {method} {order:?}"));
        if self.model.consent.calls[call].queued_behind.is_some() {
            self.count(Event::QueuedRetry);
        }
        self.open_calls.insert(call, world.begin(order.origin, &user_of(call), method, params));
    }

    /// A member stops. A call that breaks off has not failed.
    pub fn hang_up(&mut self, member: Member) {
        self.open_calls.retain(|call, _| self.model.consent.calls[*call].order.origin != member);
    }

    /// Whether every call has returned, and nothing is listed as in progress.
    pub fn is_idle(&self) -> bool {
        let mut rows = self.shown.iter().flat_map(|shown| shown.requests.iter().chain(&shown.sessions));
        self.open_calls.is_empty() && !rows.any(|row| row["state"] == "waiting" || row["state"] == "under way")
    }

    /// Lets time pass, and then checks the listings.
    pub async fn watch(&mut self, world: &World, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.read(world).await;
            sleep(TICK.min(end - Instant::now())).await;
        }
        self.advance(world);
        self.shown.clear();
        for member in world.running() {
            self.shown.push(evidence::listings(world, member, &self.txids()).await);
        }
        // Deeds are read after listings, so the model knows all that a listing can reflect.
        self.judge_deeds(world).await;
        self.judge_listings();
        self.before = self.model.clone();
    }

    /// Waits briefly for a signing session to get under way. Returns whether one has.
    pub async fn await_signing(&mut self, world: &World) -> bool {
        let (agreements, end) = (self.agreements, Instant::now() + 2 * TICK);
        self.read(world).await;
        while self.agreements == agreements && Instant::now() < end {
            sleep(LATENCY * 3 / 4).await;
            self.read(world).await;
        }
        self.agreements > agreements
    }

    pub async fn read(&mut self, world: &World) {
        self.advance(world);
        self.judge_deeds(world).await;
        self.before = self.model.clone();
    }

    /// A member is about to start. What it does while loading is judged as if its links were up.
    pub fn expect(&mut self, world: &World, starting: Member) {
        self.advance_with(world, |member| member == starting || world.is_present(member));
        self.before = self.model.clone();
    }

    fn advance(&mut self, world: &World) {
        self.advance_with(world, |member| world.is_present(member));
    }

    fn advance_with(&mut self, world: &World, is_present: impl Fn(Member) -> bool) {
        let Model { knowledge, consent, .. } = &mut self.model;
        let listens = |one: Member, other| is_present(one) && !consent.operators[one].suspended.contains(&other);
        knowledge.advance(self.started.elapsed(), |one, other| listens(one, other) && listens(other, one));
        consent.advance(world.chains[0].now(), knowledge);
    }

    fn judge(&self, deed: &str, rule: impl Fn(&Model) -> Checked) {
        self.note(deed);
        self.check(rule(&self.before).or_else(|_| rule(&self.model)).map_err(|why| format!("{deed}, but {why}")));
    }

    async fn judge_deeds(&mut self, world: &World) {
        // Effects are read before their causes, because members run on between the readings.
        let replies =
            self.open_calls.iter_mut().filter_map(|(call, task)| Some((*call, task.now_or_never()?.unwrap())));
        let replies: Vec<_> = replies.collect();
        let of_member =
            |member: Member| world.chains[member].take_submissions().into_iter().map(move |sent| (member, sent));
        let mut submissions: Vec<_> = (0..MEMBERS).flat_map(of_member).collect();
        submissions.sort_by_key(|(_, submission)| submission.at);
        let frames = self.evidence.frames(world);
        let entries = self.evidence.audit_entries(world).await;

        for (tx, call) in frames.proposed {
            self.model.money.proposed(tx, self.model.consent.calls[call].order);
        }
        entries.iter().for_each(|entry| self.on_entry(entry));
        frames.approvals.iter().for_each(|approval| self.on_approval(approval));
        frames.completed.into_iter().for_each(|tx| self.on_complete(tx));
        submissions.into_iter().for_each(|(member, submission)| self.on_submission(member, submission));
        replies.into_iter().for_each(|(call, reply)| self.on_reply(call, reply));
    }

    fn on_entry(&mut self, entry: &Entry) {
        let &Entry { member, ref outcome, request: ref id, txid, call } = entry;
        self.before.consent.request(id, txid, call);
        let request = self.model.consent.request(id, txid, call);
        let subject = format!("request {id:.8} of call {call} for {txid:.8}");
        if outcome != "share" {
            request.asked.extend((outcome == "ask").then_some(member));
            self.agreements += usize::from(outcome == "sign" && member != self.model.consent.calls[call].order.origin);
            return self.note(format_args!("  member {member} logs \"{outcome}\" on {subject}"));
        }
        request.signers.insert(member);
        let is_signed = request.signers.len() >= THRESHOLD;
        self.judge(&format!("  member {member} signs {subject}"), |model| {
            model.consent.may_sign(member, id, call, &model.knowledge)
        });
        if is_signed {
            self.count(Event::Signed(self.model.consent.calls[call].order.route));
            let checked = self.model.money.signed(txid);
            self.check(checked);
        }
    }

    fn on_approval(&self, approval: &Approval) {
        let &Approval { member, call, .. } = approval;
        let id = self.model.consent.requests.keys().find(|id| approval.is_for(id)).expect("an approval has a request");
        self.count(Event::SignedApproval);
        self.judge(&format!("  member {member} signs an approval of request {id:.8}"), |model| {
            model.consent.may_approve(member, id, call, &model.knowledge)
        });
    }

    /// Also shows that the audit logs hide no partial signature.
    fn on_complete(&mut self, tx: Transaction) {
        self.count(if tx.input[0].witness.len() == 1 { Event::Taproot } else { Event::Ecdsa });
        let txid = tx.compute_txid();
        let version = self.model.money.version(txid);
        version.tx = Rc::new(tx);
        let checked = require(version.is_signed, &format!("{txid} is complete, but too few members logged signing it"));
        self.check(checked);
    }

    fn on_submission(&mut self, member: Member, submission: Submission) {
        let (txid, act) = (submission.tx.compute_txid(), self.act(member));
        self.on_complete(submission.tx);
        let version = &self.model.money.versions[&txid];
        if !version.is_sent && version.order.origin == member && version.order.route != Route::SignatureOnly {
            self.note(format_args!("  member {member} sends {txid:.8}; accepted: {}", submission.is_accepted));
            version.order.replaces.inspect(|_| self.count(Event::Replacement));
            return self.model.money.sent(txid, act);
        }
        self.count(Event::Volunteered);
        self.judge(&format!("  member {member} volunteers {txid:.8}"), |model| {
            model.money.may_volunteer(member, txid, &model.knowledge)
        });
        if submission.is_accepted {
            self.model.money.reappeared(txid, None, &self.model.knowledge);
        }
    }

    fn on_reply(&mut self, index: usize, reply: Reply) {
        self.open_calls.remove(&index);
        let shown =
            reply.as_ref().map_or_else(|error| error.message.clone(), |result| format!("{:.90}", result.to_string()));
        self.note(format_args!("  call {index} returns {shown}"));
        let (result, order) = (reply.unwrap_or_default(), self.model.consent.calls[index].order);
        match result["session"].as_str().or(result.as_str()).filter(|_| !order.is_blocking) {
            Some(session) => self.model.consent.calls[index].session = Some(session.to_owned()),
            None => self.model.consent.calls[index].returned = Some(self.act(order.origin)),
        }
        if let Some(hex) = result["hex"].as_str() {
            self.on_complete(deserialize_hex(hex).unwrap());
        }
    }

    fn judge_listings(&mut self) {
        let all = std::mem::take(&mut self.shown);
        for row in all.iter().flat_map(|shown| &shown.requests) {
            if let Some(call) = call_of(row["user"].as_str()) {
                self.model.consent.request(text(row, "id"), txid_of(row).unwrap(), call);
            }
            let listed =
                STATES_AND_OUTCOMES.into_iter().filter(|word| row["state"] == *word || row["outcome"] == *word);
            listed.for_each(|word| self.count(Event::Listed(word)));
        }
        for row in all.iter().flat_map(|shown| &shown.questions) {
            let Model { consent, money, .. } = &mut self.model;
            if let Some(request) = consent.requests.get(text(row, "id")) {
                money.proposed(deserialize_hex(text(row, "hex")).unwrap(), consent.calls[request.call].order);
            }
        }
        all.iter().for_each(|shown| self.check(shown.check(&self.model)));
        all.iter().for_each(|shown| self.take_at_its_word(shown));
        for call in 0..self.model.consent.calls.len() {
            if self.model.consent.calls[call].first_logged.is_some() {
                let checked = self.model.consent.leave_queue(call, &self.model.knowledge);
                self.check(checked);
            }
        }
        self.shown = all;
    }

    /// Operators rely on what an origin says about its own calls, so that binds it from now on.
    fn take_at_its_word(&mut self, shown: &Listings) {
        let (act, consent) = (self.act(shown.member), &mut self.model.consent);
        for row in &shown.requests {
            let (id, state) = (text(row, "id"), text(row, "state"));
            let Some(request) = consent.requests.get_mut(id) else { continue };
            let is_own = call_of(row["user"].as_str()) == Some(request.call)
                && consent.calls[request.call].order.origin == act.on;
            if is_own && request.state.replace(state.to_owned()).as_deref() != Some(state) {
                let reason = row["reason"].as_str().unwrap_or_default();
                self.trace.lock().note(format_args!("  request {id:.8} is {state} {reason}"));
                request.withdrawn = request.withdrawn.or(WITHDRAWN.contains(&state).then_some(act));
            }
        }
        for (index, call) in consent.calls.iter_mut().enumerate().filter(|(_, call)| call.returned.is_none()) {
            let row = shown.sessions.iter().find(|row| row["id"].as_str() == call.session.as_deref());
            if let Some(row) = row.filter(|row| row["state"] != "under way") {
                let error = row["error"].as_str().unwrap_or_default();
                self.trace.lock().note(format_args!("  call {index} is {} {error}", text(row, "state")));
                call.returned = Some(act);
            }
        }
    }
}
