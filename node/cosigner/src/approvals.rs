//! Approval requests that wait for this member's operator, and the operator's answers.
//!
//! Owns their database rows. An answer is bound to the request id, and so to one transaction. It is durable before it
//! is reported and valid until it expires. The number of open requests is limited, per requester and in total.

mod joins;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bitcoin::Txid;
use serde::{Deserialize, Serialize};
use tss_wallet::audit::{self, Entry};
use tss_wallet::policy::Denial;
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::store::{Batch, StoreError, Sync};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::core::Core;
use crate::env::Instant;
use crate::guard::{Guard, GuardError, State, encode};
use crate::holding::{Holding, HoldingError};

/// Maximum open approval requests per member, so that no member can use up another's quota.
pub const MAX_OPEN_PER_ASKER: usize = 64;
/// Maximum open approval requests in total: a full quota for every member of the largest quorum.
pub const MAX_OPEN: usize = MAX_MEMBERS * MAX_OPEN_PER_ASKER;
/// How long an approval request stays open. Less than bitcoin-cli's timeout of 900 s.
pub const OPEN_SECONDS: u64 = 850;
/// How long an approval request stays open when no caller is waiting for its session.
pub const OPEN_SECONDS_UNATTENDED: u64 = 24 * 60 * 60;
/// A signing request that has not been repeated for this long counts as abandoned: a waiting coordinator polls every
/// few seconds.
const WANTED: Duration = Duration::from_secs(60);
/// How long an answered request is retained after it expires.
const KEEP_SECONDS: u64 = 24 * 60 * 60;

const PREFIX: &[u8] = b"approval/";

/// A payment as shown to the operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// The recipient's output script.
    pub script: Vec<u8>,
    pub sat: u64,
}

/// The operator's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Approved,
    Rejected(String),
}

/// An approval request and, once given, its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The member that made the request.
    pub coordinator: MemberId,
    pub txid: Option<Txid>,
    /// The transaction without its signatures, in consensus encoding.
    pub transaction: Vec<u8>,
    /// The text of the message to sign. `signer` is the script of the signing address.
    pub text: String,
    pub signer: Option<Vec<u8>>,
    pub payments: Vec<Payment>,
    /// Verified change, in satoshis.
    pub change_sat: u64,
    pub fee_sat: Option<u64>,
    /// Members that had already agreed when the request arrived.
    pub agreed: Vec<MemberId>,
    /// The policy rule that requires approval.
    pub rule: String,
    /// When the request was made, in Unix seconds.
    pub asked: u64,
    pub expires: u64,
    pub answer: Option<Answer>,
}

impl Approval {
    /// Creates a request that opens at `now` and stays open for `open_seconds`, with only the requester and the rule
    /// filled in.
    pub fn new(coordinator: MemberId, rule: &str, now: u64, open_seconds: u64) -> Self {
        Self {
            coordinator,
            txid: None,
            transaction: Vec::new(),
            text: String::new(),
            signer: None,
            payments: Vec::new(),
            change_sat: 0,
            fee_sat: None,
            agreed: Vec::new(),
            rule: rule.to_owned(),
            asked: now,
            expires: now.saturating_add(open_seconds.clamp(1, OPEN_SECONDS_UNATTENDED)),
            answer: None,
        }
    }
}

/// The state of an approval request after it was submitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    pub expires: u64,
    /// Whether this submission opened the request.
    pub opened: bool,
}

/// The state of an approval request for a roster change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Said {
    Answered(Result<(), String>),
    /// The operator has not answered yet.
    Waits(Asked),
    /// The request was not opened because the requester has too many open.
    Crowded,
}

/// Why the stored approval requests could not be read.
pub(super) enum OpenError {
    Store(StoreError),
    Damaged,
}

/// In-memory state of an approval request, since process start.
#[derive(Debug)]
struct Heard {
    /// When the request was last submitted.
    at: Instant,
    /// Members that submitted the request and have not withdrawn it. Any member can also submit another member's
    /// request.
    askers: BTreeSet<MemberId>,
}

/// All approval requests of one wallet.
#[derive(Debug)]
pub(super) struct Approvals {
    all: BTreeMap<[u8; 32], Approval>,
    heard: BTreeMap<[u8; 32], Heard>,
    started: Instant,
}

impl Default for Approvals {
    fn default() -> Self {
        Self { all: BTreeMap::new(), heard: BTreeMap::new(), started: Instant::now() }
    }
}

/// Why the operator's answer was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum AnswerError {
    #[error("no such request is waiting for an approval")]
    Unknown,
    #[error("the request has expired")]
    Expired,
    #[error(transparent)]
    Holding(#[from] HoldingError),
}

fn row_key(request: &[u8; 32]) -> Vec<u8> {
    [PREFIX, request.as_slice()].concat()
}

impl Approvals {
    pub fn open(db: &WalletDb) -> Result<Self, OpenError> {
        let mut all = BTreeMap::new();
        for (key, value) in db.rows_with_prefix(Family::Claims, PREFIX).map_err(OpenError::Store)? {
            let request = key.strip_prefix(PREFIX).and_then(|key| <[u8; 32]>::try_from(key).ok());
            let approval = postcard::from_bytes(&value).ok();
            let (request, approval) = request.zip(approval).ok_or(OpenError::Damaged)?;
            all.insert(request, approval);
        }
        Ok(Self { all, ..Self::default() })
    }

    /// Whether a request is open and not abandoned. Roster requests are not polled, only resubmitted on a retry, so
    /// they never count as abandoned.
    fn is_wanted(&self, request: &[u8; 32], row: &Approval, now: u64) -> bool {
        let is_polled = row.txid.is_some() || row.signer.is_some();
        let heard = self.heard.get(request).map_or(self.started, |heard| heard.at);
        row.answer.is_none() && row.expires > now && (!is_polled || heard.elapsed() < WANTED)
    }

    fn is_withdrawn(&self, request: &[u8; 32]) -> bool {
        self.heard.get(request).is_some_and(|heard| heard.askers.is_empty())
    }

    /// The operator's answer, if it is valid at `now`.
    pub fn answer(&self, request: &[u8; 32], now: u64) -> Option<Result<(), String>> {
        let approval = self.all.get(request).filter(|approval| approval.expires > now)?;
        approval.answer.as_ref().map(as_result)
    }

    /// The operator's answer to a request that the policy referred for approval. An approval counts only if the request
    /// showed the operator this concern: the coin may have been signed for in other transactions since.
    pub fn answer_to(&self, request: &[u8; 32], doubt: Option<&Denial>, now: u64) -> Option<Result<(), String>> {
        let is_named = |row: &Approval| match doubt {
            None => true,
            // Ignore the count, which changes as attempts start and end.
            Some(Denial::Often(coin, _)) => row.rule.contains(&format!("signed for {coin} ")),
            Some(doubt) => row.rule.contains(&doubt.to_string()),
        };
        self.answer(request, now).filter(|answer| answer.is_err() || self.all.get(request).is_some_and(is_named))
    }

    /// Opens an approval request, or keeps the one already open. Returns `None` if the quota is exhausted.
    pub fn ask(
        &mut self,
        batch: &mut Batch,
        request: [u8; 32],
        mut ask: Approval,
    ) -> Result<Option<Asked>, GuardError> {
        let now = ask.asked;
        // Carry over the concerns already approved, so that each new concern does not reopen the earlier ones.
        if let Some(agreed) = self.all.get(&request).filter(|_| self.answer(&request, now) == Some(Ok(()))) {
            ask.rule = format!("{}; agreed before: {}", ask.rule, agreed.rule);
        }
        let mut askers = self.heard.remove(&request).map(|heard| heard.askers).unwrap_or_default();
        askers.insert(ask.coordinator);
        self.heard.insert(request, Heard { at: Instant::now(), askers });
        let is_open = |approval: &Approval| approval.answer.is_none() && approval.expires > now;
        if let Some(known) = self.all.get_mut(&request).filter(|known| is_open(known)) {
            // Keep the reason that the operator was shown: an approval does not cover a different reason.
            known.agreed = ask.agreed;
            // Extend the expiry, so that a first requester with a short timeout cannot shorten it for the others.
            if known.expires < ask.expires {
                known.expires = ask.expires;
                batch.put(Family::Claims, row_key(&request), encode(known)?);
            }
            return Ok(Some(Asked { expires: known.expires, opened: false }));
        }
        let wanted = self.all.iter().filter(|(known, row)| self.is_wanted(known, row, now));
        let of_asker = wanted.clone().filter(|(_, row)| row.coordinator == ask.coordinator).count();
        if of_asker >= MAX_OPEN_PER_ASKER || wanted.count() >= MAX_OPEN {
            self.heard.remove(&request);
            return Ok(None);
        }
        // Evict the requester's oldest abandoned request, so that a flood of requests leaves few rows behind.
        let is_open = |row: &Approval| row.answer.is_none() && row.expires > now && row.coordinator == ask.coordinator;
        if self.all.values().filter(|row| is_open(row)).count() >= MAX_OPEN_PER_ASKER {
            let unwanted = self.all.iter().filter(|(key, row)| is_open(row) && !self.is_wanted(key, row, now));
            if let Some(key) = unwanted.min_by_key(|(_, row)| row.asked).map(|(key, _)| *key) {
                self.all.remove(&key);
                self.heard.remove(&key);
                batch.delete(Family::Claims, row_key(&key));
            }
        }
        // Delete expired requests: unanswered ones at once, answered ones after the retention period.
        let old = |approval: &Approval| {
            let kept = if approval.answer.is_some() { KEEP_SECONDS } else { 0 };
            approval.expires.saturating_add(kept) <= now
        };
        for key in self.all.iter().filter(|(_, approval)| old(approval)).map(|(key, _)| *key).collect::<Vec<_>>() {
            self.all.remove(&key);
            self.heard.remove(&key);
            batch.delete(Family::Claims, row_key(&key));
        }
        batch.put(Family::Claims, row_key(&request), encode(&ask)?);
        let expires = ask.expires;
        self.all.insert(request, ask);
        Ok(Some(Asked { expires, opened: true }))
    }
}

fn as_result(answer: &Answer) -> Result<(), String> {
    match answer {
        Answer::Approved => Ok(()),
        Answer::Rejected(reason) => Err(reason.clone()),
    }
}

/// Notifies the operator of a newly opened approval request.
pub(super) fn announce(core: &Core, holding: &Holding, request: &[u8; 32]) {
    if let Some(approval) = holding.guard().question(request) {
        core.env().observer.approval_requested(holding.name(), &core.me(), request, &approval);
    }
}

impl Guard {
    /// Returns the operator's answer to a roster request. Opens and logs the request if it does not exist yet.
    pub(super) fn ask_operator(&self, request: [u8; 32], ask: Approval) -> Result<Said, HoldingError> {
        let mut state = self.state();
        if let Some(answer) = state.approvals.answer(&request, ask.asked) {
            return Ok(Said::Answered(answer));
        }
        let known = state.approvals.all.get(&request).filter(|known| known.expires > ask.asked);
        if let Some(known) = known {
            return Ok(Said::Waits(Asked { expires: known.expires, opened: false }));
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
        let asked = asked.map_err(|error| HoldingError::Guard(self.db.path().to_owned(), error))?;
        let Some(asked) = asked else { return Ok(Said::Crowded) };
        self.write_answer(&mut state, batch, &entry)?;
        Ok(Said::Waits(asked))
    }

    /// Returns a request if it is still unanswered.
    fn question(&self, request: &[u8; 32]) -> Option<Approval> {
        let state = self.state();
        state.approvals.all.get(request).filter(|row| row.answer.is_none()).cloned()
    }

    /// The approval requests that are open at `now`.
    pub fn open_questions(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        self.state().approvals.unanswered(now)
    }

    /// Removes the request for a transaction that was signed without this operator's approval. `transaction` is
    /// unsigned.
    pub(super) fn end_question(&self, transaction: &[u8]) -> Result<(), HoldingError> {
        let mut state = self.state();
        let is_it = |(_, row): &(&[u8; 32], &Approval)| row.answer.is_none() && row.transaction == transaction;
        let Some(request) = state.approvals.all.iter().find(is_it).map(|(request, _)| *request) else { return Ok(()) };
        let mut batch = Batch::new();
        batch.delete(Family::Claims, row_key(&request));
        self.db.write(&batch, Sync::No)?;
        state.approvals.all.remove(&request);
        state.approvals.heard.remove(&request);
        Ok(())
    }

    /// Records that a member has withdrawn its request. The request still counts toward the quota, so that withdrawing
    /// cannot be used to flood the operator with notifications.
    pub(super) fn withdraw_question(&self, request: &[u8; 32], by: &MemberId) {
        if let Some(heard) = self.state().approvals.heard.get_mut(request) {
            heard.askers.remove(by);
        }
    }

    /// Whether this member has released its partial signature for a request since the request was opened.
    pub fn has_given(&self, request: &[u8; 32], question: &Approval) -> Result<bool, HoldingError> {
        self.has_signed_since(question.asked, |entry| entry.request.as_ref() == Some(request))
    }

    /// Whether this member released a partial signature for the transaction with this unsigned txid.
    pub fn has_signed(&self, txid: &Txid) -> Result<bool, HoldingError> {
        self.has_signed_since(0, |entry| entry.outcome == "share" && entry.txid == Some(*txid))
    }

    fn has_signed_since(&self, time: u64, is_it: impl Fn(&Entry) -> bool) -> Result<bool, HoldingError> {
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

    /// Records the operator's answer durably and returns the answered request.
    pub fn answer(&self, request: &[u8; 32], answer: Answer, now: u64) -> Result<Approval, AnswerError> {
        let mut state = self.state();
        let row = state.approvals.waiting(request, &answer, now)?;
        // Extend the expiry, so that a requester that retries shortly afterwards still gets the answer.
        let expires = row.expires.max(now.saturating_add(OPEN_SECONDS));
        let answered = Approval { answer: Some(answer), expires, ..row.clone() };
        self.write_down(&mut state, request, &answered, now)?;
        Ok(answered)
    }

    /// Copies an answer that the operator gave to another of its members, for when the request arrives here. Concerns
    /// that already have the same answer here stay covered.
    pub fn adopt(&self, request: &[u8; 32], answered: &Approval, now: u64) -> Result<(), AnswerError> {
        let mut state = self.state();
        let known = state.approvals.all.get(request).filter(|known| known.answer == answered.answer);
        let rule = known.map_or_else(|| answered.rule.clone(), |known| format!("{}; {}", known.rule, answered.rule));
        self.write_down(&mut state, request, &Approval { rule, ..answered.clone() }, now)
    }

    fn write_down(
        &self,
        state: &mut State,
        request: &[u8; 32],
        answered: &Approval,
        now: u64,
    ) -> Result<(), AnswerError> {
        let (outcome, detail) = match answered.answer.as_ref().ok_or(AnswerError::Unknown)? {
            Answer::Approved => ("approve", String::new()),
            Answer::Rejected(reason) => ("reject", reason.clone()),
        };
        let entry = Entry {
            time: now,
            kind: audit::Kind::Approval,
            request: Some(*request),
            session: None,
            member: Some(answered.coordinator),
            txid: answered.txid,
            outcome: outcome.to_owned(),
            detail,
        };
        let mut batch = Batch::new();
        let stored = encode(answered).map_err(|_| AnswerError::Unknown)?;
        batch.put(Family::Claims, row_key(request), stored);
        self.write_answer(state, batch, &entry)?;
        state.approvals.all.insert(*request, answered.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_yes_can_become_a_no_and_a_no_a_yes() {
        let (mut approvals, request) = (Approvals::default(), [1; 32]);
        let question = Approval::new(MemberId([1; 32]), "large", 0, 60);
        approvals.ask(&mut Batch::new(), request, question).unwrap().unwrap();
        let (yes, no) = (Answer::Approved, Answer::Rejected("too much".to_owned()));
        for (given, other) in [(&yes, &no), (&no, &yes)] {
            approvals.all.get_mut(&request).unwrap().answer = Some(given.clone());
            assert!(matches!(approvals.waiting(&request, given, 1), Err(AnswerError::Unknown)));
            assert!(approvals.waiting(&request, other, 1).is_ok());
            assert!(matches!(approvals.waiting(&request, other, 60), Err(AnswerError::Expired)));
        }
    }

    #[test]
    fn whoever_asks_much_and_waits_for_no_answer_leaves_little_behind() {
        let mut approvals = Approvals::default();
        let mut ask = |number: u64, now: u64| {
            let mut request = [0; 32];
            request[..8].copy_from_slice(&number.to_be_bytes());
            let question = Approval::new(MemberId([1; 32]), "large", now, 1);
            approvals.ask(&mut Batch::new(), request, question).unwrap().map(|_| approvals.all.len())
        };
        let most = MAX_OPEN_PER_ASKER as u64;
        for second in 0..10 {
            let opened: Vec<_> = (0..=most).filter_map(|number| ask(second * 1_000 + number, second)).collect();
            assert_eq!((opened.len(), opened.last().copied()), (MAX_OPEN_PER_ASKER, Some(MAX_OPEN_PER_ASKER)));
        }
    }
}
