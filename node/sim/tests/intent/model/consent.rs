//! The operators' calls, answers and settings, and what they allow a member to sign.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bitcoin::Txid;

use super::knowledge::{Act, HEARING, Knowledge};
use super::{Checked, DAY_S, HOUR_S, MEMBERS, Member, Payment, require};

/// Seconds of the day.
pub const OFFICE_HOURS: Range<u64> = 8 * HOUR_S..18 * HOUR_S;
const BLOCKING_CALL_S: u64 = 850;
/// A request's time runs from when it begins to wait, which can be a few seconds after its call.
const DEADLINE_SLACK_S: u64 = 60;
/// A rejection is remembered for about a day.
const REJECTION_MEMORY_S: u64 = 23 * HOUR_S;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Sign,
    Ask,
    Refuse,
    /// Signs in office hours, and asks otherwise.
    OfficeHours,
    /// Signs with the approval of that member's operator.
    Needs(Member),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Direct,
    Keyed,
    Reviewed,
    Delegated,
    SignatureOnly,
}

/// What a caller asks for.
#[derive(Debug, Clone, Copy)]
pub struct Order {
    pub origin: Member,
    pub payment: Payment,
    pub route: Route,
    pub replaces: Option<Txid>,
    pub is_blocking: bool,
}

/// One RPC call that needs signatures. Each has its own RPC user, whom audit logs and listings name.
#[derive(Clone)]
pub struct Call {
    pub order: Order,
    pub made: Act,
    /// The members' clock at the call.
    pub clock: u64,
    /// The clock when a member first logged the call.
    pub first_logged: Option<u64>,
    pub session: Option<String>,
    /// The call with the same key that was waiting when this one was made.
    pub queued_behind: Option<usize>,
    pub aborted: Option<Act>,
    /// The caller has learned its result.
    pub returned: Option<Act>,
    /// A suspension, or a policy that refuses or has a veto, was in force at some time since the call.
    pub met_obstacle: bool,
}

impl Call {
    pub fn lifetime_s(&self) -> u64 {
        if self.order.is_blocking { BLOCKING_CALL_S } else { DAY_S }
    }
}

#[derive(Clone, Copy)]
pub struct Answer {
    pub approves: bool,
    pub given: Act,
}

#[derive(Clone)]
pub struct Request {
    pub txid: Txid,
    /// The latest call that used this request ID.
    pub call: usize,
    /// The members that have asked their operators.
    pub asked: BTreeSet<Member>,
    pub answers: BTreeMap<Member, Answer>,
    /// The members whose operators have rejected it at any time.
    pub rejecters: BTreeSet<Member>,
    /// When each of them first did.
    first_rejected: BTreeMap<Member, Act>,
    pub signers: BTreeSet<Member>,
    /// The state that its origin listed last.
    pub state: Option<String>,
    /// Its origin has listed it as rejected, aborted or expired.
    pub withdrawn: Option<Act>,
}

impl Request {
    pub fn is_waiting(&self) -> bool {
        self.state.as_deref() == Some("waiting")
    }

    fn is_approved_by(&self, member: Member) -> bool {
        self.answers.get(&member).is_some_and(|answer| answer.approves)
    }

    /// The oldest rejection that a member knows of, if it has asked its own operator.
    fn rejection_for(&self, member: Member, knowledge: &Knowledge) -> Option<&Answer> {
        let known = self.answers.values().filter(|answer| !answer.approves && knowledge.knows(member, answer.given));
        known.min_by_key(|answer| answer.given.at).filter(|_| self.asked.contains(&member))
    }
}

#[derive(Clone, Default)]
pub struct Operator {
    pub policy: Policy,
    pub suspended: BTreeSet<Member>,
    pub is_frozen: bool,
    /// Freezes that bind this member once it hears of them.
    unheard_freezes: Vec<Act>,
}

#[derive(Clone, Default)]
pub struct Consent {
    /// Unix time on all members.
    pub clock: u64,
    pub operators: [Operator; MEMBERS],
    pub calls: Vec<Call>,
    pub requests: BTreeMap<String, Request>,
}

impl Consent {
    pub fn advance(&mut self, clock: u64, knowledge: &Knowledge) {
        self.clock = clock;
        for (member, operator) in self.operators.iter_mut().enumerate() {
            operator.unheard_freezes.retain(|freeze| !operator.suspended.contains(&freeze.on));
            operator.is_frozen |= operator.unheard_freezes.iter().any(|freeze| knowledge.knows(member, *freeze));
            if !operator.suspended.is_empty() || matches!(operator.policy, Policy::Refuse | Policy::Needs(_)) {
                self.calls.iter_mut().for_each(|call| call.met_obstacle = true);
            }
        }
    }

    pub fn call(&mut self, order: Order, made: Act) -> usize {
        let is_keyed = |order: Order| order.route == Route::Keyed;
        let ahead = self.requests_of(order.payment).find(|request| {
            let call = &self.calls[request.call];
            request.is_waiting() && is_keyed(order) && is_keyed(call.order) && call.aborted.is_none()
        });
        let queued_behind = ahead.map(|request| request.call);
        self.calls.push(Call {
            order,
            made,
            clock: self.clock,
            first_logged: None,
            session: None,
            queued_behind,
            aborted: None,
            returned: None,
            met_obstacle: false,
        });
        self.calls.len() - 1
    }

    /// Notes that a call uses a request ID.
    pub fn request(&mut self, id: &str, txid: Txid, call: usize) -> &mut Request {
        self.calls[call].first_logged.get_or_insert(self.clock);
        let request = self.requests.entry(id.to_owned()).or_insert_with(|| Request {
            txid,
            call,
            asked: BTreeSet::new(),
            answers: BTreeMap::new(),
            rejecters: BTreeSet::new(),
            first_rejected: BTreeMap::new(),
            signers: BTreeSet::new(),
            state: None,
            withdrawn: None,
        });
        if call > request.call {
            (request.call, request.state) = (call, None);
        }
        request
    }

    pub fn requests_of(&self, payment: Payment) -> impl Iterator<Item = &Request> {
        self.requests.values().filter(move |request| self.calls[request.call].order.payment == payment)
    }

    pub fn answer(&mut self, id: &str, approves: bool, given: Act) {
        let request = self.requests.get_mut(id).unwrap();
        request.answers.insert(given.on, Answer { approves, given });
        if !approves {
            request.rejecters.insert(given.on);
            request.first_rejected.entry(given.on).or_insert(given);
        }
    }

    /// The operator's approvals of the suspect's open requests become rejections.
    pub fn suspend(&mut self, suspect: Member, act: Act) {
        self.operators[act.on].suspended.insert(suspect);
        for (id, request) in self.requests.clone() {
            let is_open = request.is_waiting() && !request.signers.contains(&act.on);
            if is_open && self.calls[request.call].order.origin == suspect && request.is_approved_by(act.on) {
                self.answer(&id, false, act);
            }
        }
    }

    pub fn freeze(&mut self, act: Act) {
        self.operators.iter_mut().for_each(|operator| operator.unheard_freezes.push(act));
    }

    /// The member may already have heard of any freeze, so none is sure to bind it.
    pub fn unfreeze(&mut self, member: Member) {
        self.operators[member].is_frozen = false;
        self.operators[member].unheard_freezes.clear();
    }

    /// The rules that partial signatures and signed approvals share.
    fn check_standing(&self, member: Member, request: &Request, call: &Call, knowledge: &Knowledge) -> Checked {
        let (operator, origin) = (&self.operators[member], call.order.origin);
        let knows = |act: Option<Act>| act.is_some_and(|act| act.on == origin && knowledge.knows(member, act));
        let deadline = call.first_logged.map(|since| since + call.lifetime_s() + DEADLINE_SLACK_S);
        require(!operator.is_frozen, "it is frozen")?;
        require(!operator.suspended.contains(&origin), "it has suspended the origin")?;
        require(operator.policy != Policy::Refuse, "its policy refuses")?;
        require(request.answers.get(&member).is_none_or(|answer| answer.approves), "its operator has rejected it")?;
        require(!knows(call.aborted), "it knows of the abort")?;
        require(!knows(request.withdrawn), "it knows that the request has ended")?;
        require(!knows(call.returned), "it knows that the call has ended")?;
        require(request.asked.is_empty() || deadline.is_none_or(|end| self.clock < end), "the request has expired")
    }

    pub fn may_approve(&self, member: Member, id: &str, call: usize, knowledge: &Knowledge) -> Checked {
        let request = &self.requests[id];
        self.check_standing(member, request, &self.calls[call], knowledge)?;
        require(request.is_approved_by(member), "its operator has not approved it")
    }

    pub fn may_sign(&self, member: Member, id: &str, call: usize, knowledge: &Knowledge) -> Checked {
        let (request, call, policy) = (&self.requests[id], &self.calls[call], self.operators[member].policy);
        self.check_standing(member, request, call, knowledge)?;
        if let Policy::Needs(approver) = policy {
            let stands = |answer: &Answer| answer.approves || !knowledge.knows(member, answer.given);
            require(request.answers.get(&approver).is_some_and(stands), "a required approval is missing or revoked")?;
        }
        if let Some(approval) = request.answers.get(&member).filter(|answer| answer.approves) {
            let is_later = |(other, rejection): (&Member, &Act)| {
                let stands = request.answers.get(other).is_some_and(|answer| !answer.approves);
                let is_heeded = !self.operators[member].suspended.contains(other);
                stands && is_heeded && rejection.at > approval.given.at && knowledge.knows(member, *rejection)
            };
            // A delegate coordinates, and the model does not know which member that is.
            let coordinates = member == call.order.origin || call.order.route == Route::Delegated;
            let is_outdated = !coordinates && request.first_rejected.iter().any(is_later);
            return require(!is_outdated, "its operator approved before a rejection that it knows of");
        }
        let is_closed = policy == Policy::OfficeHours && !OFFICE_HOURS.contains(&(self.clock % DAY_S));
        require(policy != Policy::Ask && !is_closed, "its policy asks, and its operator has not approved")?;
        require(call.order.route != Route::Delegated, "a delegated payment needs its operator's approval")?;
        require(request.rejection_for(member, knowledge).is_none(), "it knows of a rejection, so no rule is enough")?;
        require(!self.must_ask_again(member, call.order, knowledge), "it knows that this payment was rejected before")
    }

    fn must_ask_again(&self, member: Member, order: Order, knowledge: &Knowledge) -> bool {
        let requests = || self.requests_of(order.payment);
        let is_unpaid =
            |request: &&Request| request.withdrawn.is_some() && self.calls[request.call].order.replaces.is_none();
        let is_overruled = |rejection: &Answer| {
            let mut own = requests().filter_map(|request| request.answers.get(&member));
            own.any(|answer| answer.approves && answer.given.at >= rejection.given.at)
        };
        order.replaces.is_none()
            && requests().filter(is_unpaid).any(|earlier| {
                let is_recent = self.clock < self.calls[earlier.call].clock + REJECTION_MEMORY_S;
                is_recent && earlier.rejection_for(member, knowledge).is_some_and(|rejection| !is_overruled(rejection))
            })
    }

    /// A retry has made a request of its own. The call ahead of it must not have been withdrawn.
    pub fn leave_queue(&mut self, retry: usize, knowledge: &Knowledge) -> Checked {
        let Some(ahead) = self.calls[retry].queued_behind.take() else { return Ok(()) };
        let endings = self.requests.values().filter(|request| request.call == ahead).map(|request| request.withdrawn);
        let Some(ended) = self.calls[ahead].aborted.or(endings.flatten().next()) else { return Ok(()) };
        // Over a broken link, a retry may never have seen the call ahead.
        let was_queued =
            knowledge.is_undisturbed_since(self.calls[ahead].made.at) && self.calls[retry].made.at + HEARING < ended.at;
        require(
            !was_queued,
            &format!("call {retry} goes on, but it was queued behind call {ahead}, which was withdrawn"),
        )
    }
}
