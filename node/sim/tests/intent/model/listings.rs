//! Whether what a member shows its operator is true. A member may lag only as far as `knowledge` allows.

use std::collections::BTreeMap;
use std::time::Duration;

use bitcoin::Txid;
use serde_json::Value;

use super::consent::{Call, Order, Request, Route};
use super::knowledge::Act;
use super::money::{Abandonment, Version};
use super::{Checked, MEMBERS, Member, Model, THRESHOLD, require};

/// How long the origin may take to notice that its clock has passed a deadline.
const EXPIRY_LAG: Duration = Duration::from_secs(10);

pub const WITHDRAWN: [&str; 3] = ["rejected", "aborted", "expired"];

pub fn text<'a>(row: &'a Value, field: &str) -> &'a str {
    row[field].as_str().unwrap_or_else(|| panic!("no {field} in {row}"))
}

pub fn txid_of(row: &Value) -> Option<Txid> {
    row["txid"].as_str()?.parse().ok()
}

pub fn user_of(call: usize) -> String {
    format!("call{call}")
}

pub fn call_of(user: Option<&str>) -> Option<usize> {
    user?.strip_prefix("call")?.parse().ok()
}

/// What one member shows at one moment.
#[derive(Default)]
pub struct Listings {
    pub member: Member,
    /// The wallet's transactions just before the lists were read, each with whether it is abandoned.
    pub held: BTreeMap<Txid, bool>,
    /// `listpaymentrequests`, with members' numbers for the peer IDs of answers.
    pub requests: Vec<Value>,
    /// `listpendingapprovals`.
    pub questions: Vec<Value>,
    /// `listsigningsessions`.
    pub sessions: Vec<Value>,
}

impl Listings {
    pub fn check(&self, model: &Model) -> Checked {
        let blame = |row: &Value, why: String| format!("member {} lists a false row, as {why}: {row}", self.member);
        self.requests.iter().try_for_each(|row| self.check_request(model, row).map_err(|why| blame(row, why)))?;
        self.questions.iter().try_for_each(|row| self.check_question(model, row).map_err(|why| blame(row, why)))?;
        self.sessions.iter().try_for_each(|row| self.check_session(model, row).map_err(|why| blame(row, why)))?;
        for (txid, _) in self.held.iter().filter(|(_, is_abandoned)| **is_abandoned) {
            let fault = format!("member {} shows {txid} as abandoned, but no abandonment stands", self.member);
            require(self.may_be_abandoned(model, *txid), &fault)?;
        }
        Ok(())
    }

    fn has_digested(&self, model: &Model, act: Option<Act>) -> bool {
        act.is_some_and(|act| model.knowledge.has_digested(self.member, act))
    }

    /// Abandoning a transaction abandons its descendants, and sending it again does not bring them back.
    fn may_be_abandoned(&self, model: &Model, txid: Txid) -> bool {
        model.money.lineage(txid).iter().any(|link| match model.money.versions[link].abandonment {
            Some(Abandonment::Ended(act)) if *link == txid => !self.has_digested(model, Some(act)),
            abandonment => abandonment.is_some(),
        })
    }

    fn check_request(&self, model: &Model, row: &Value) -> Checked {
        let request = model.consent.requests.get(text(row, "id")).ok_or("no call made this request")?;
        // The model follows the latest call with a request ID.
        if call_of(row["user"].as_str()) != Some(request.call) {
            return Ok(());
        }
        let (call, state) = (&model.consent.calls[request.call], text(row, "state"));
        let has_signed = request.signers.len() >= THRESHOLD;
        require(
            state == "paid" || !has_signed || !self.held.contains_key(&request.txid),
            "the wallet holds the payment",
        )?;
        require(
            row["ended"].is_null() == matches!(state, "waiting" | "partially_signed"),
            "`ended` contradicts `state`",
        )?;
        self.check_answers(model, request, row)?;
        match state {
            "waiting" => {
                // Another member cannot tell a jump of all clocks from one of its own, until the origin says so.
                let said = request.withdrawn.map(|act| Act { at: act.at + EXPIRY_LAG, ..act });
                let trusts_origin = self.member != call.order.origin && !self.has_digested(model, said);
                require(row["expires"].as_u64() >= Some(model.consent.clock) || trusts_origin, "it has expired")?;
                require(!self.has_digested(model, call.aborted.or(call.returned)), "its call has ended")
            }
            "paid" | "signed" => {
                // A keyed request can be paid by the transaction of its retry.
                let txid = txid_of(row).filter(|_| call.order.route == Route::Keyed).unwrap_or(request.txid);
                require(model.money.is_signed_for(txid, call.order.payment), "too few members have signed")?;
                row["outcome"].as_str().map_or(Ok(()), |outcome| self.check_outcome(model, txid, outcome))
            }
            "partially_signed" => {
                let block = model
                    .money
                    .is_settled(request.txid)
                    .then_some(Act { on: call.order.origin, at: model.money.last_block_at });
                require(!self.has_digested(model, block), "a block has spent one of its coins")?;
                require(!request.signers.is_empty() || call.order.route == Route::Delegated, "nobody has signed")
            }
            _ => {
                // Another member knows only the origin's last report, and the time.
                let is_informed = self.member == call.order.origin || state != "expired";
                require(!has_signed || !is_informed || model.money.is_dead(request.txid), "it can still pay")?;
                check_cause(model, request, call, state)
            }
        }
    }

    fn check_answers(&self, model: &Model, request: &Request, row: &Value) -> Checked {
        for member in 0..MEMBERS {
            let listed = row["answers"].as_array().into_iter().flatten().find(|answer| answer["member"] == member);
            let approves = listed.and_then(|answer| answer["approved"].as_bool());
            let Some(answer) = request.answers.get(&member) else {
                require(
                    listed.is_none() || request.rejecters.contains(&member),
                    "an operator has not given that answer",
                )?;
                continue;
            };
            // An approval can lapse when a new reason to ask comes up. A rejection cannot.
            if !answer.approves && self.has_digested(model, Some(answer.given)) {
                require(approves == Some(false), "a rejection is missing")?;
            }
        }
        Ok(())
    }

    /// The outcome is that of the payment, so it follows its fee bumps.
    fn check_outcome(&self, model: &Model, txid: Txid, outcome: &str) -> Checked {
        let (money, own) = (&model.money, &model.money.versions[&txid]);
        let family = money.family(txid);
        let is_same =
            |other: &Version| other.pays() == own.pays() && (!own.pays() || other.order.payment == own.order.payment);
        let (same, others): (Vec<Txid>, Vec<Txid>) = family.iter().partition(|txid| is_same(&money.versions[*txid]));
        let is_direct = |bump: &Txid| *bump == txid || money.conflict(txid, *bump);
        require(
            outcome == "confirmed" || !same.iter().any(|bump| is_direct(bump) && money.is_confirmed(*bump)),
            "it has confirmed",
        )?;
        match outcome {
            "confirmed" => require(same.iter().any(|bump| money.is_confirmed(*bump)), "no block has it"),
            "pending" => require(same.iter().any(|bump| !money.is_dead(*bump)), "it conflicts with a block"),
            "abandoned" => {
                require(family.iter().any(|version| self.may_be_abandoned(model, *version)), "no abandonment stands")
            }
            "cancelled" => {
                let is_cancellation = |other: &Txid| !money.versions[other].pays() && money.is_confirmed(*other);
                require(others.iter().any(is_cancellation), "no cancellation has confirmed")?;
                require(
                    same.iter().all(|bump| money.is_dead(*bump) || !self.held.contains_key(bump)),
                    "a version can still pay",
                )
            }
            "replaced" | "conflicted" => require(family.len() > 1, "no rival is signed"),
            _ => Err("the manual has no such outcome".to_owned()),
        }
    }

    fn check_question(&self, model: &Model, row: &Value) -> Checked {
        let request = model.consent.requests.get(text(row, "id")).ok_or("no call made this request")?;
        let call = &model.consent.calls[request.call];
        let ended = request.withdrawn.filter(|act| act.on == call.order.origin).or(call.aborted);
        require(!self.has_digested(model, ended), "the request has ended")?;
        self.check_effect(model, row)
    }

    /// Checks the `replaces` of a question, or of `reviewpsbt`.
    pub fn check_effect(&self, model: &Model, row: &Value) -> Checked {
        let Some(txid) = txid_of(row).filter(|_| row["replaces"]["effect"] == "feebump") else { return Ok(()) };
        let double = model.money.doubles(txid).into_iter().find(|double| self.held.contains_key(double));
        double.map_or(Ok(()), |double| Err(format!("this \"fee bump\" can confirm beside {double}")))
    }

    fn check_session(&self, model: &Model, row: &Value) -> Checked {
        let mut calls = model.consent.calls.iter().enumerate();
        let Some((index, call)) = calls.find(|(_, call)| call.session.as_deref() == row["id"].as_str()) else {
            return Ok(());
        };
        match text(row, "state") {
            "done" => require(
                txid_of(row).is_some_and(|txid| model.money.is_signed_for(txid, call.order.payment)),
                "it is unpaid",
            ),
            "failed" => {
                let mut own = model.consent.requests.values().filter(|request| request.call == index);
                let has_paid =
                    |request: &Request| request.signers.len() >= THRESHOLD && self.held.contains_key(&request.txid);
                require(!own.any(has_paid), "the wallet holds the payment")
            }
            _ => require(!self.has_digested(model, call.aborted), "it was aborted"),
        }
    }
}

/// A request ends unpaid only for a reason. A freeze, an absence, a restart or one rejection among enough others is none.
fn check_cause(model: &Model, request: &Request, call: &Call, state: &str) -> Checked {
    let Order { origin, route, .. } = call.order;
    let is_vetoed = request.rejecters.contains(&origin)
        || request.rejecters.len() + usize::from(route == Route::Delegated) > MEMBERS - THRESHOLD;
    let money = &model.money;
    let has_safe_coins = money.lineage(request.txid).len() == 1
        && !money.versions.keys().any(|other| money.conflict(request.txid, *other));
    let is_only_call =
        model.consent.calls.iter().filter(|other| other.order.payment == call.order.payment).count() == 1;
    let is_durable = route != Route::SignatureOnly && request.is_waiting();
    let must_wait = is_durable && has_safe_coins && is_only_call && !is_vetoed && !call.met_obstacle;
    // Requests under one idempotency key end together.
    let is_twin = |other: &Call| route == Route::Keyed && other.order.payment == call.order.payment;
    let is_aborted =
        call.aborted.is_some() || model.consent.calls.iter().any(|other| is_twin(other) && other.aborted.is_some());
    let mut twins = model.consent.requests.values().filter(|other| is_twin(&model.consent.calls[other.call]));
    let is_rejected = !request.rejecters.is_empty() || twins.any(|twin| !twin.rejecters.is_empty());
    let is_time_up = model.consent.clock + 1 >= call.clock + call.lifetime_s();
    match state {
        "aborted" => require(is_aborted, "nobody has aborted it"),
        "expired" => require(is_time_up, "its time is not up"),
        "rejected" if is_rejected && is_time_up => Ok(()),
        "rejected" if !is_rejected && !call.met_obstacle => Err("nobody has rejected it".to_owned()),
        "rejected" | "refused" | "failed" => require(!must_wait, "enough members can still approve it"),
        _ => Err("the manual has no such state".to_owned()),
    }
}
