//! The enforcer's approval requests. An operator's answer and its audit entry are one write.

use std::collections::BTreeSet;

use bitcoin::OutPoint;
use tss_wallet::audit::{self, Entry};
use tss_wallet::policy::Reservation;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use crate::env::caller;
use crate::error::state::StateError;
use crate::policy::approvals::{AnswerError, Asked, KEEP_SECONDS, OperatorReply, row_key};
use crate::policy::enforcer::{PolicyEnforcer, State};
use crate::schema::approval::{Answer, Approval, Concern, OPEN_SECONDS, Users};
use crate::wire::consent::Consent;

impl PolicyEnforcer {
    /// Returns the operator's answer to a roster request. Opens and logs the request if it does not exist yet.
    pub fn ask_operator(&self, request: [u8; 32], ask: Approval) -> Result<OperatorReply, StateError> {
        let mut state = self.state();
        if let Some(answer) = state.approvals.answer(&request, ask.asked) {
            return Ok(OperatorReply::Answered(answer));
        }
        let known = state.approvals.all.get(&request).filter(|known| known.expires > ask.asked);
        if let Some(known) = known {
            return Ok(OperatorReply::Waits(Asked { expires: known.expires, opened: false }));
        }
        let entry = Entry {
            time: ask.asked,
            kind: audit::Kind::Shares,
            request: Some(request),
            session: None,
            member: Some(ask.coordinator),
            txid: None,
            outcome: "ask".to_owned(),
            detail: ask.text.clone(),
        };
        let mut batch = Batch::new();
        let asked = state.approvals.ask(&mut batch, request, ask);
        let asked = asked.map_err(|error| StateError::Guard(self.db.path().to_owned(), error))?;
        let Some(asked) = asked else { return Ok(OperatorReply::Crowded) };
        self.write_question(&mut state, batch, &entry)?;
        Ok(OperatorReply::Waits(asked))
    }

    /// Returns a request if it is still unanswered.
    pub fn question(&self, request: &[u8; 32]) -> Option<Approval> {
        let state = self.state();
        state.approvals.all.get(request).filter(|row| row.answer.is_none()).cloned()
    }

    /// The state of a question at `now`, as its requester is told.
    pub fn consent(&self, request: &[u8; 32], now: u64) -> Consent {
        self.state().approvals.consent(request, now)
    }

    /// The approval requests that are open at `now`.
    pub fn pending_approvals(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        self.state().approvals.unanswered(now)
    }

    /// The open requests whose askers have fallen silent.
    pub fn unpolled_approvals(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        self.state().approvals.unpolled(now)
    }

    /// A request, answered or not, with the members that have submitted it since this node started.
    pub fn approval(&self, request: &[u8; 32]) -> Option<(Approval, BTreeSet<MemberId>)> {
        let approvals = &self.state().approvals;
        let askers = approvals.last_asked.get(request).map(|last_asked| last_asked.askers.clone());
        Some((approvals.all.get(request)?.clone(), askers.unwrap_or_default()))
    }

    /// The requests for signatures that match, answered or not, unless they expired more than a day ago.
    pub fn recent_questions(&self, now: u64, matches: impl Fn(&Approval) -> bool) -> Vec<([u8; 32], Approval)> {
        let is_recent = |row: &Approval| row.expires.saturating_add(KEEP_SECONDS) > now;
        let state = self.state();
        let rows = state.approvals.all.iter().filter(|(_, row)| row.txid.is_some() || row.signer.is_some());
        rows.filter(|(_, row)| is_recent(row) && matches(row)).map(|(request, row)| (*request, row.clone())).collect()
    }

    /// What this member has signed with any of these coins, as far as its policy remembers, apart from one request.
    pub(crate) fn signed_spends(&self, coins: &BTreeSet<OutPoint>, except: Option<&[u8; 32]>) -> Vec<Reservation> {
        let state = self.state();
        let mut seen = Vec::from_iter(except.and_then(|request| state.book.get(request)));
        let skipped = seen.len();
        for signed in coins.iter().flat_map(|coin| state.book.released_for(coin)) {
            if !seen.iter().any(|known| std::ptr::eq(*known, signed)) {
                seen.push(signed);
            }
        }
        seen.into_iter().skip(skipped).cloned().collect()
    }

    /// The current user, if the policy counts each user once and the user is among those who approved on other members.
    pub fn repeated_approver(&self, others: &BTreeSet<String>) -> Option<String> {
        caller::user().filter(|user| others.contains(user) && self.state().counts_users_once())
    }

    /// The requests of any kind that this user has approved, and that have not expired.
    pub fn approved_by(&self, user: &str, now: u64) -> Vec<([u8; 32], Approval)> {
        let state = self.state();
        let rows = state.approvals.all.iter().filter(|(request, row)| {
            row.users.answered.as_deref() == Some(user) && state.approvals.answer(request, now) == Some(Ok(()))
        });
        rows.map(|(request, row)| (*request, row.clone())).collect()
    }

    /// Durably forgets the operator's rejection, so that the same request would be put to the operator again. Returns false
    /// if there is none.
    pub fn withdraw_rejection(&self, request: &[u8; 32], now: u64) -> Result<bool, StateError> {
        let mut state = self.state();
        let is_rejected = |row: &&Approval| {
            matches!(row.answer, Some(Answer::Rejected(_))) && row.expires.saturating_add(KEEP_SECONDS) > now
        };
        let Some(row) = state.approvals.all.get(request).filter(is_rejected) else { return Ok(false) };
        let entry = answer_entry(request, row, now, ("withdraw", "the rejection no longer applies".to_owned()));
        let mut batch = Batch::new();
        batch.delete(Family::Claims, row_key(request));
        self.write_answer(&mut state, batch, &entry)?;
        state.approvals.all.remove(request);
        state.approvals.last_asked.remove(request);
        Ok(true)
    }

    /// Removes the request for a transaction that was signed without this operator's approval. `transaction` is
    /// unsigned.
    pub fn close_approval(&self, transaction: &[u8]) -> Result<(), StateError> {
        let mut state = self.state();
        let is_it = |(_, row): &(&[u8; 32], &Approval)| row.answer.is_none() && row.transaction == transaction;
        let Some(request) = state.approvals.all.iter().find(is_it).map(|(request, _)| *request) else { return Ok(()) };
        let mut batch = Batch::new();
        batch.delete(Family::Claims, row_key(&request));
        self.db.write(&batch, Sync::No)?;
        state.approvals.all.remove(&request);
        state.approvals.last_asked.remove(&request);
        Ok(())
    }

    /// Records that a member has withdrawn its request. The request still counts toward the quota, so that withdrawing
    /// cannot be used to flood the operator with notifications.
    pub fn withdraw_approval(&self, request: &[u8; 32], by: &MemberId) {
        if let Some(last_asked) = self.state().approvals.last_asked.get_mut(request) {
            last_asked.askers.remove(by);
        }
    }

    /// Whether this member has released its partial signature for a request since the request was opened.
    pub fn has_released(&self, request: &[u8; 32], question: &Approval) -> Result<bool, StateError> {
        self.has_signed_since(question.asked, |entry| entry.request.as_ref() == Some(request))
    }

    pub(crate) fn has_signed_since(&self, time: u64, is_it: impl Fn(&Entry) -> bool) -> Result<bool, StateError> {
        const PAGE: u64 = 100;
        for page in 0.. {
            let entries = self.entries(PAGE, page * PAGE)?;
            if entries.iter().any(|(_, _, entry)| entry.kind == audit::Kind::Signed && is_it(entry)) {
                return Ok(true);
            }
            if entries.first().is_none_or(|(number, _, entry)| *number == 0 || entry.time < time) {
                break;
            }
        }
        Ok(false)
    }

    /// Notes the rejections that a user is shown with a request.
    pub fn note_listed(&self, request: &[u8; 32], user: Option<String>, rejections: Vec<Concern>) {
        let approvals = &mut self.state().approvals;
        approvals.listed.retain(|(request, _), _| approvals.all.contains_key(request));
        approvals.listed.insert((*request, user), rejections);
    }

    /// Those of these rejections that the current user has not been shown with an open request. A user who never listed it knows
    /// what its announcement said.
    pub fn unseen(&self, request: &[u8; 32], rejections: &[Concern]) -> Vec<Concern> {
        let Some(question) = self.question(request) else { return Vec::new() };
        let listed = self.state().approvals.listed.get(&(*request, caller::user())).cloned();
        let shown = listed.or(question.concerns).unwrap_or_default();
        let is_seen = |rejection: &Concern| {
            shown.iter().any(|seen| match (seen, rejection) {
                (Concern::Rejected { request, .. }, Concern::RejectedBy { request: other, .. }) => request == other,
                _ => seen.is_same(rejection),
            })
        };
        rejections.iter().filter(|rejection| !is_seen(rejection)).cloned().collect()
    }

    /// Records the operator's answer durably and returns the answered request.
    pub fn answer(&self, request: &[u8; 32], answer: Answer, now: u64) -> Result<Approval, AnswerError> {
        self.answer_knowing(request, answer, &[], now)
    }

    /// [`Self::answer`] by an operator who knows of these rejections. An approval overrules them.
    pub fn answer_knowing(
        &self,
        request: &[u8; 32],
        answer: Answer,
        rejections: &[Concern],
        now: u64,
    ) -> Result<Approval, AnswerError> {
        let mut state = self.state();
        let row = state.approvals.waiting(request, &answer, now)?;
        let users = Users { answered: caller::user(), ..row.users.clone() };
        let needs_another = answer == Answer::Approved && state.wants_distinct_approver();
        if let Some(user) = users.answered.as_ref().filter(|user| needs_another && users.asked.contains(user)) {
            return Err(AnswerError::OwnRequest(user.clone()));
        }
        // Extend the expiry, so that a requester that retries shortly afterwards still gets the answer.
        let expires = row.expires.max(now.saturating_add(OPEN_SECONDS));
        let mut answered = Approval { answer: Some(answer), expires, users, ..row.clone() };
        answered.cover(rejections);
        self.store_answer(&mut state, request, &answered, now)?;
        Ok(answered)
    }

    /// Copies an answer that the operator gave to another of its members, for when the request arrives here. Concerns
    /// that already have the same answer here stay covered.
    pub fn adopt(&self, request: &[u8; 32], answered: &Approval, now: u64) -> Result<(), AnswerError> {
        let mut state = self.state();
        let known = state.approvals.all.get(request).filter(|known| known.answer == answered.answer);
        let rule = known.map_or_else(|| answered.rule.clone(), |known| format!("{}; {}", known.rule, answered.rule));
        let mut adopted = Approval { rule, ..answered.clone() };
        known.iter().for_each(|known| adopted.cover(known.concerns.iter().flatten()));
        self.store_answer(&mut state, request, &adopted, now)
    }

    pub(crate) fn store_answer(
        &self,
        state: &mut State,
        request: &[u8; 32],
        answered: &Approval,
        now: u64,
    ) -> Result<(), AnswerError> {
        let outcome = match answered.answer.as_ref().ok_or(AnswerError::Unknown)? {
            Answer::Approved => ("approve", String::new()),
            Answer::Rejected(reason) => ("reject", reason.clone()),
        };
        let entry = answer_entry(request, answered, now, outcome);
        let mut batch = Batch::new();
        let stored = answered.to_row().map_err(|_| AnswerError::Unknown)?;
        batch.put(Family::Claims, row_key(request), stored);
        self.write_answer(state, batch, &entry)?;
        state.approvals.all.insert(*request, answered.clone());
        Ok(())
    }
}

fn answer_entry(request: &[u8; 32], row: &Approval, time: u64, (outcome, detail): (&str, String)) -> Entry {
    Entry {
        time,
        kind: audit::Kind::Approval,
        request: Some(*request),
        session: None,
        member: Some(row.coordinator),
        txid: row.txid,
        outcome: outcome.to_owned(),
        detail,
    }
}

#[cfg(test)]
mod tests;
