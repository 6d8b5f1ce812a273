//! The enforcer's decisions: the policy's verdict, combined with this operator's answer and the other members' approvals.
//!
//! All three are evaluated under the enforcer's lock. Which rule matches depends on what was signed before, so two concurrent
//! requests could otherwise both pass under a rule that has room for one.

use std::collections::BTreeSet;

use tss_wallet::audit::Entry;
use tss_wallet::policy::{Denial, Facts, Verdict};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use crate::env::Instant;
use crate::error::state::StateError;
use crate::policy::approvals::{Asked, MAX_OPEN};
use crate::policy::enforcer::log_limits::Decided;
use crate::policy::enforcer::participants::Participants;
use crate::policy::enforcer::{Decision, PolicyEnforcer, State, add_reason, reserve};
use crate::schema::approval::{Approval, Concern};
use crate::schema::keys::OWN_COUNTER;
use crate::schema::rows::encode;
use crate::wire::refusal::Refusal;

const SIGN: Decision = Decision::Sign { logged: true };

/// The operator's valid approval of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Approved {
    /// When the approval stops counting, in Unix time.
    pub expires: u64,
    /// The RPC user who approved.
    pub user: Option<String>,
}

impl PolicyEnforcer {
    /// Evaluates the current policy and any operator answer without writing anything.
    pub(crate) fn dry_run(&self, facts: &Facts, who: &Participants, now: u64) -> Verdict {
        let state = self.state();
        with_answer(&state, facts, who, evaluate(&state, facts, who).0, now).0
    }

    /// Whether the policy puts a request to the operator.
    pub(crate) fn asks_operator(&self, facts: &Facts, who: &Participants) -> bool {
        matches!(evaluate(&self.state(), facts, who).0, Verdict::Ask { .. })
    }

    /// The other members whose approvals a request needs and does not have.
    pub(crate) fn lacking_approvals(&self, facts: &Facts, who: &Participants) -> Vec<MemberId> {
        who.lacking(&evaluate(&self.state(), facts, who).1)
    }

    /// Decides on a request and records the decision, which is durable after the next sync. An allowed request's
    /// reservation lasts until the caller ends the attempt. `entry` is the request's audit entry; the outcome and
    /// reason are added here. `ask` is shown to the operator if the policy requires approval.
    pub(crate) fn decide(
        &self,
        facts: &Facts,
        who: &Participants,
        mut entry: Entry,
        ask: Approval,
    ) -> Result<Decision, StateError> {
        let (mut state, mut batch) = (self.state(), Batch::new());
        let (verdict, required) = evaluate(&state, facts, who);
        let mut decision = self.consult(&mut state, &mut batch, (facts, who), verdict, &mut entry, ask)?;
        let lacking = who.lacking(&required);
        if decision == SIGN && !lacking.is_empty() {
            add_reason(&mut entry, &Refusal::AwaitsApproval(lacking.clone()).to_string());
            decision = Decision::Awaits(lacking);
        } else if decision == SIGN && !required.is_empty() {
            add_reason(&mut entry, &format!("signed approvals of {}", who.describe(&required)));
        }
        self.record(&mut state, batch, facts, entry, decision)
    }

    /// The operator's approval of a request that another member's policy needs, or the decision that stands in its place. The
    /// operator is asked even if this policy would sign, and is not asked if it refuses. `ask.rule` says why.
    pub(crate) fn approval_for(
        &self,
        facts: &Facts,
        who: &Participants,
        mut entry: Entry,
        ask: Approval,
    ) -> Result<Result<Approved, Decision>, StateError> {
        let (mut state, mut batch) = (self.state(), Batch::new());
        let verdict = match judge(&state, facts) {
            Verdict::Sign { .. } => Verdict::Ask { rule: ask.rule.clone(), why: None },
            Verdict::Ask { rule, why } => Verdict::Ask { rule: format!("{rule}; {}", ask.rule), why },
            refusal @ Verdict::Refuse(_) => refusal,
        };
        match self.consult(&mut state, &mut batch, (facts, who), verdict, &mut entry, ask)? {
            Decision::Sign { .. } => {
                let row = state.approvals.all.get(&facts.request);
                let approved = row.map(|row| Approved { expires: row.expires, user: row.users.answered.clone() });
                Ok(approved.ok_or(Decision::Refuse(Denial::NoRule)))
            }
            decision => self.record(&mut state, batch, facts, entry, decision).map(Err),
        }
    }

    /// Applies the operator's answer to a verdict, or opens the approval request. Adds the reason to `entry`.
    fn consult(
        &self,
        state: &mut State,
        batch: &mut Batch,
        (facts, who): (&Facts, &Participants),
        verdict: Verdict,
        entry: &mut Entry,
        mut ask: Approval,
    ) -> Result<Decision, StateError> {
        let (decision, reason) = match with_answer(state, facts, who, verdict, entry.time) {
            (Verdict::Sign { rule }, false) => (SIGN, format!("rule \"{rule}\"")),
            (Verdict::Sign { rule }, true) => (SIGN, format!("approved by the operator, rule \"{rule}\"")),
            (Verdict::Refuse(denial), _) => {
                let closest = (denial == Denial::NoRule).then(|| state.closest_rule(facts)).flatten();
                let reason = closest.map_or_else(|| denial.to_string(), |closest| closest.for_operator().to_string());
                (Decision::Refuse(denial), reason)
            }
            (Verdict::Ask { rule, why }, _) => {
                let concerns = concerns_of(who, why);
                let shown = Vec::from_iter(concerns.iter().map(Concern::to_string)).join("; ");
                ask.rule = if shown.is_empty() { rule } else { format!("{rule}: {shown}") };
                ask.concerns = Some(concerns);
                ask.users.asked = Vec::from_iter(who.user_on(&who.me).map(str::to_owned));
                let reason = format!("rule \"{}\"", ask.rule);
                match state.approvals.ask(batch, facts.request, ask).map_err(|error| self.failed(error))? {
                    Some(asked) => (Decision::Wait(asked), reason),
                    None => (Decision::Crowded, Refusal::TooManyApprovals.to_string()),
                }
            }
        };
        add_reason(entry, &reason);
        Ok(decision)
    }

    /// Writes a decision with its audit entry, and holds the reservation of an allowed request.
    fn record(
        &self,
        state: &mut State,
        mut batch: Batch,
        facts: &Facts,
        mut entry: Entry,
        mut decision: Decision,
    ) -> Result<Decision, StateError> {
        // A wait is logged only when it begins: the request is resubmitted every few seconds.
        let (outcome, news) = match &decision {
            Decision::Sign { .. } | Decision::Repeated => ("sign", true),
            Decision::Refuse(_) | Decision::Crowded => ("refuse", true),
            Decision::Wait(Asked { opened, .. }) => ("ask", *opened),
            Decision::Awaits(_) => ("wait", begins_to_wait(state, facts.request)),
        };
        entry.set_outcome(outcome);
        let (mut head, mut counter) = (state.head, state.counter.clone());
        let signs = decision == SIGN;
        if signs {
            counter = counter.next();
            batch.put(Family::Claims, OWN_COUNTER, encode(&counter).map_err(|error| self.failed(error))?);
        }
        let (decided, unlogged) = match (signs, state.book.has_left(&facts.request)) {
            (true, true) => (Decided::Repeated, Decision::Repeated),
            (true, false) => (Decided::Allowed, Decision::Sign { logged: false }),
            (false, _) => (Decided::Refused, decision.clone()),
        };
        if news && state.refusals.admit(decided, &mut entry, Instant::now()) {
            head = self.append_to(&mut batch, &head, &entry)?;
        } else {
            decision = unlogged;
        }
        // The gate must remember that the operator was asked.
        let opens = matches!(decision, Decision::Wait(Asked { opened: true, .. }));
        self.db.write(&batch, if opens { Sync::Yes } else { Sync::No })?;
        (state.head, state.counter) = (head, counter);
        if signs && let Some((reservation, _)) = reserve(state, facts) {
            state.book.hold(facts.request, reservation, facts.coordinator);
        }
        Ok(decision)
    }
}

/// Notes that a request waits for other members' approvals. Returns false if that is known.
fn begins_to_wait(state: &mut State, request: [u8; 32]) -> bool {
    let is_new = !state.awaiting.contains(&request);
    if is_new {
        state.awaiting.truncate(MAX_OPEN - 1);
        state.awaiting.push_front(request);
    }
    is_new
}

fn judge(state: &State, facts: &Facts) -> Verdict {
    match &state.policy {
        Some(policy) => policy.judge(facts, &state.book),
        None => Verdict::Refuse(Denial::NoPolicy),
    }
}

/// The policy's verdict, and the other members that must approve. A delegated request is judged twice: as its coordinator's,
/// and as a request of the member that made it.
fn evaluate(state: &State, facts: &Facts, who: &Participants) -> (Verdict, BTreeSet<MemberId>) {
    let refuse = |denial| (Verdict::Refuse(denial), BTreeSet::new());
    let Some(policy) = &state.policy else { return refuse(Denial::NoPolicy) };
    let mut verdict = policy.judge(facts, &state.book);
    let mut required = policy.operators_for(who.me, facts, &state.book);
    if who.origin != facts.coordinator {
        let as_asked = Facts { coordinator: who.origin, ..facts.clone() };
        required.extend(policy.operators_for(who.me, &as_asked, &state.book));
        verdict = match (verdict, policy.judge(&as_asked, &state.book)) {
            (doubting @ Verdict::Ask { why: Some(_), .. }, Verdict::Ask { .. }) => doubting,
            (stricter @ Verdict::Refuse(_), _) | (stricter, Verdict::Sign { .. }) | (_, stricter) => stricter,
        };
    }
    let needs_operator = required.remove(&who.me) || who.origin != facts.coordinator || !who.concerns.is_empty();
    let verdict = match (verdict, needs_operator) {
        (Verdict::Refuse(denial), _) => return refuse(denial),
        (Verdict::Sign { rule }, true) => Verdict::Ask { rule, why: None },
        (verdict, _) => verdict,
    };
    match required.iter().find_map(|member| who.obstacle(policy, member, &required)) {
        Some(denial) => refuse(denial),
        None => (verdict, required),
    }
}

fn concerns_of(who: &Participants, doubt: Option<Denial>) -> Vec<Concern> {
    doubt.map(Concern::Policy).into_iter().chain(who.concerns.iter().cloned()).collect()
}

/// A verdict after the operator's answer, and whether an approval has changed it. A rejection overrides every verdict.
fn with_answer(state: &State, facts: &Facts, who: &Participants, verdict: Verdict, now: u64) -> (Verdict, bool) {
    match (state.approvals.answer(&facts.request, now), verdict) {
        (Some(Err(reason)), _) => (Verdict::Refuse(Denial::Rejected(reason)), false),
        (Some(Ok(())), Verdict::Ask { rule, why }) if approval_counts(state, facts, who, why.clone()) => {
            (Verdict::Sign { rule }, true)
        }
        (_, verdict) => (verdict, false),
    }
}

/// An approval counts if the operator was shown every concern, and is a distinct approver where the policy needs one. Both can
/// change after the approval.
fn approval_counts(state: &State, facts: &Facts, who: &Participants, doubt: Option<Denial>) -> bool {
    state.approvals.all.get(&facts.request).is_some_and(|row| {
        let has_another_part = |user: &String| {
            let has_asked = row.users.asked.contains(user) || who.user_on(&who.me) == Some(user);
            (has_asked && state.wants_distinct_approver())
                || (who.has_approved_elsewhere(user) && state.counts_users_once())
        };
        let is_void = row.users.answered.as_ref().is_some_and(has_another_part);
        !is_void && concerns_of(who, doubt).iter().all(|concern| row.shows(concern))
    })
}

/// Checks that the policy and the answers allow releasing a partial signature at `now`.
pub(super) fn check_still_allowed(state: &State, facts: &Facts, who: &Participants, now: u64) -> Result<(), Refusal> {
    let (verdict, required) = evaluate(state, facts, who);
    match with_answer(state, facts, who, verdict, now).0 {
        Verdict::Sign { .. } => {}
        Verdict::Refuse(denial) | Verdict::Ask { why: Some(denial), .. } => return Err(Refusal::Policy(denial)),
        // The next attempt asks the operator.
        Verdict::Ask { .. } if state.approvals.all.contains_key(&facts.request) || !who.concerns.is_empty() => {
            return Err(Refusal::NeedsApproval);
        }
        Verdict::Ask { .. } => return Err(Refusal::Policy(Denial::NoRule)),
    }
    let lacking = who.lacking(&required);
    if lacking.is_empty() { Ok(()) } else { Err(Refusal::AwaitsApproval(lacking)) }
}

#[cfg(test)]
mod tests;
