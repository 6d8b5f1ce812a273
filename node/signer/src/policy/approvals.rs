//! Approval requests that wait for this member's operator, and the operator's answers.
//!
//! Owns their database rows. An answer is bound to the request id, and so to one transaction. It is durable before it
//! is reported and valid until it expires. The number of open requests is limited, per requester and in total.

use std::collections::{BTreeMap, BTreeSet};

use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::store::{Batch, StoreError};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::env::Instant;
use crate::error::state::{GuardError, StateError};
use crate::schema::approval::{Answer, Approval, Concern};
use crate::schema::keys::APPROVAL_PREFIX;
use crate::timeouts::APPROVAL_ABANDONED;
use crate::wire::consent::Consent;

/// Maximum open approval requests per member, so that no member can use up another's quota.
pub const MAX_OPEN_PER_ASKER: usize = 64;
/// Maximum open approval requests in total: a full quota for every member of the largest quorum.
pub const MAX_OPEN: usize = MAX_MEMBERS * MAX_OPEN_PER_ASKER;

/// How long an answered request is retained after it expires.
pub(crate) const KEEP_SECONDS: u64 = 24 * 60 * 60;

/// The state of an approval request after it was submitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    /// When the question expires, in Unix time.
    pub expires: u64,
    /// Whether this submission opened the request.
    pub opened: bool,
}

/// The state of an approval request for a roster change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorReply {
    /// An approval, or the reason for a rejection.
    Answered(Result<(), String>),
    /// The operator has not answered yet.
    Waits(Asked),
    /// The request was not opened because the requester has too many open.
    Crowded,
}

/// Why the stored approval requests could not be read.
pub enum OpenError {
    /// The database has failed.
    Store(StoreError),
    /// A row does not decode.
    Damaged,
}

/// In-memory state of an approval request, since process start.
#[derive(Debug)]
pub(crate) struct LastAsked {
    /// When the request was last submitted.
    at: Instant,
    /// Members that submitted the request and have not withdrawn it. Any member can also submit another member's
    /// request.
    pub(crate) askers: BTreeSet<MemberId>,
}

/// All approval requests of one wallet.
#[derive(Debug)]
pub struct Approvals {
    /// The questions by request id, answered or not.
    pub all: BTreeMap<[u8; 32], Approval>,
    pub(crate) last_asked: BTreeMap<[u8; 32], LastAsked>,
    /// The rejections that each user's latest listing of a request has shown, since process start.
    pub(crate) listed: BTreeMap<([u8; 32], Option<String>), Vec<Concern>>,
    started: Instant,
}

impl Default for Approvals {
    fn default() -> Self {
        Self { all: BTreeMap::new(), last_asked: BTreeMap::new(), listed: BTreeMap::new(), started: Instant::now() }
    }
}

/// Why the operator's answer was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum AnswerError {
    /// There is no such question, it was withdrawn, or it already has this answer.
    #[error("no such request is waiting for an approval")]
    Unknown,
    /// The question's deadline has passed.
    #[error("the request has expired")]
    Expired,
    /// `distinct_approver` bars this user, who made the request.
    #[error("the user \"{0}\" made this request, and this member's policy needs another user to approve it")]
    OwnRequest(String),
    /// The answer could not be stored.
    #[error(transparent)]
    Holding(#[from] StateError),
}

pub(crate) fn row_key(request: &[u8; 32]) -> Vec<u8> {
    [APPROVAL_PREFIX, request.as_slice()].concat()
}

impl Approvals {
    /// Loads every question. An unreadable row is an error, because it may hold a rejection.
    pub fn open(db: &WalletDb) -> Result<Self, OpenError> {
        let mut all = BTreeMap::new();
        for (key, value) in db.rows_with_prefix(Family::Claims, APPROVAL_PREFIX).map_err(OpenError::Store)? {
            let request = key.strip_prefix(APPROVAL_PREFIX).and_then(|key| <[u8; 32]>::try_from(key).ok());
            let approval = Approval::from_row(&value);
            let (request, approval) = request.zip(approval).ok_or(OpenError::Damaged)?;
            all.insert(request, approval);
        }
        Ok(Self { all, ..Self::default() })
    }

    /// Whether a request is open and not abandoned. Roster requests are not polled, only resubmitted on a retry, so
    /// they never count as abandoned.
    fn is_wanted(&self, request: &[u8; 32], row: &Approval, now: u64) -> bool {
        let is_polled = row.txid.is_some() || row.signer.is_some();
        let last_asked = self.last_asked.get(request).map_or(self.started, |last_asked| last_asked.at);
        row.answer.is_none() && row.expires > now && (!is_polled || last_asked.elapsed() < APPROVAL_ABANDONED)
    }

    fn is_withdrawn(&self, request: &[u8; 32]) -> bool {
        self.last_asked.get(request).is_some_and(|last_asked| last_asked.askers.is_empty())
    }

    /// The operator's answer, if it is valid at `now`.
    pub fn answer(&self, request: &[u8; 32], now: u64) -> Option<Result<(), String>> {
        let approval = self.all.get(request).filter(|approval| approval.expires > now)?;
        approval.answer.as_ref().map(as_result)
    }

    /// The state of a request at `now`, as its requester is told.
    pub fn consent(&self, request: &[u8; 32], now: u64) -> Consent {
        match self.all.get(request).filter(|approval| approval.expires > now).map(|approval| &approval.answer) {
            None => Consent::NotAsked,
            Some(None) => Consent::Pending,
            Some(Some(Answer::Approved)) => Consent::Approved,
            Some(Some(Answer::Rejected(reason))) => Consent::Rejected(reason.clone()),
        }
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
            ask.cover(agreed.concerns.iter().flatten());
        }
        let mut askers = self.last_asked.remove(&request).map(|last_asked| last_asked.askers).unwrap_or_default();
        askers.insert(ask.coordinator);
        self.last_asked.insert(request, LastAsked { at: Instant::now(), askers });
        let is_open = |approval: &Approval| approval.answer.is_none() && approval.expires > now;
        if let Some(known) = self.all.get_mut(&request).filter(|known| is_open(known)) {
            // Keep the reason that the operator was shown: an approval does not cover a different reason.
            known.agreed = ask.agreed;
            // Extend the expiry, so that a first requester with a short timeout cannot shorten it for the others.
            let has_new_user = known.users.add_asking(ask.users.asked);
            if known.expires < ask.expires || has_new_user {
                known.expires = known.expires.max(ask.expires);
                batch.put(Family::Claims, row_key(&request), known.to_row()?);
            }
            return Ok(Some(Asked { expires: known.expires, opened: false }));
        }
        if let Some(earlier) = self.all.get(&request).filter(|earlier| earlier.expires > now) {
            let latest = std::mem::replace(&mut ask.users.asked, earlier.users.asked.clone());
            ask.users.add_asking(latest);
        }
        let wanted = self.all.iter().filter(|(known, row)| self.is_wanted(known, row, now));
        let of_asker = wanted.clone().filter(|(_, row)| row.coordinator == ask.coordinator).count();
        if of_asker >= MAX_OPEN_PER_ASKER || wanted.count() >= MAX_OPEN {
            self.last_asked.remove(&request);
            return Ok(None);
        }
        // Evict the requester's oldest abandoned request, so that a flood of requests leaves few rows behind.
        let is_open = |row: &Approval| row.answer.is_none() && row.expires > now && row.coordinator == ask.coordinator;
        if self.all.values().filter(|row| is_open(row)).count() >= MAX_OPEN_PER_ASKER {
            let unwanted = self.all.iter().filter(|(key, row)| is_open(row) && !self.is_wanted(key, row, now));
            if let Some(key) = unwanted.min_by_key(|(_, row)| row.asked).map(|(key, _)| *key) {
                self.all.remove(&key);
                self.last_asked.remove(&key);
                batch.delete(Family::Claims, row_key(&key));
            }
        }
        // Delete expired requests: unanswered ones at once, answered ones after the retention period.
        let old = |approval: &Approval| {
            let retention = if approval.answer.is_some() { KEEP_SECONDS } else { 0 };
            approval.expires.saturating_add(retention) <= now
        };
        for key in self.all.iter().filter(|(_, approval)| old(approval)).map(|(key, _)| *key).collect::<Vec<_>>() {
            self.all.remove(&key);
            self.last_asked.remove(&key);
            batch.delete(Family::Claims, row_key(&key));
        }
        batch.put(Family::Claims, row_key(&request), ask.to_row()?);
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

impl Approvals {
    /// The open questions that are neither abandoned nor withdrawn.
    pub fn unanswered(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        let open =
            self.all.iter().filter(|(request, row)| self.is_wanted(request, row, now) && !self.is_withdrawn(request));
        open.map(|(request, row)| (*request, row.clone())).collect()
    }

    /// The open requests that their askers have stopped repeating, without withdrawing them.
    pub(crate) fn unpolled(&self, now: u64) -> Vec<([u8; 32], Approval)> {
        let open = self.all.iter().filter(|(_, row)| row.answer.is_none() && row.expires > now);
        let silent = open.filter(|(request, row)| !self.is_wanted(request, row, now) && !self.is_withdrawn(request));
        silent.map(|(request, row)| (*request, row.clone())).collect()
    }

    /// Looks up the request that an answer applies to. Until the request expires, an approval can be changed to a
    /// rejection and vice versa.
    pub fn waiting(&self, request: &[u8; 32], answer: &Answer, now: u64) -> Result<&Approval, AnswerError> {
        let is_new = |row: &&Approval| {
            let is_other = |known: &Answer| (*known == Answer::Approved) != (*answer == Answer::Approved);
            row.answer.as_ref().map_or_else(|| !self.is_withdrawn(request), is_other)
        };
        let row = self.all.get(request).filter(is_new).ok_or(AnswerError::Unknown)?;
        if row.expires <= now { Err(AnswerError::Expired) } else { Ok(row) }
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
