//! The policy enforcer of one share: the operator's policy, the record of signed spends, and the audit log.
//!
//! Owns their rows in the wallet's database and the only in-memory copy. A decision and its log entry are one write,
//! which is ordered immediately and synced at the latest when a partial signature is released. A request's reservation
//! is in memory during signing and is written to disk on that release, so an attempt that ends earlier, even in a
//! crash, leaves no reservation. Opening fails if the audit log does not end at its recorded head.

pub mod approvals;
pub mod counter;
mod log_limits;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bitcoin::{Network, OutPoint};
use parking_lot::{Mutex, MutexGuard};
use tss_wallet::audit::{self, AuditError, Entry, Head};
use tss_wallet::policy::{Denial, Facts, Policy, Reservation, SpendBook, Verdict};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::env::Instant;
use crate::error::state::{GuardError, StateError};
use crate::schema::approval::Approval;
use crate::schema::counter::OwnCounter;
use crate::schema::keys::{AUDIT_HEAD, POLICY, SPEND_PREFIX};
use crate::schema::records::VersionedPolicy;
use crate::schema::rows::encode;
use crate::share::approvals::{Approvals, Asked};
use crate::share::enforcer::log_limits::{Decided, LogLimits};
use crate::wire::refusal::Refusal;

const SIGN: Decision = Decision::Sign { logged: true };

/// This member's decision on a signing request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Sign the request. `logged` says whether its details are in the audit log.
    Sign {
        logged: bool,
    },
    /// Wait for operator approval.
    Wait(Asked),
    /// Operator approval is needed, but the coordinator has too many open approval requests.
    Crowded,
    /// Sign a request that was signed and logged before. The audit log only counts this repetition.
    Repeated,
    Refuse(Denial),
}

pub(crate) struct State {
    pub policy: VersionedPolicy,
    pub book: SpendBook,
    pub head: Head,
    pub approvals: Approvals,
    pub counter: OwnCounter,
    /// The highest value of the signing counter that is known to be durable.
    pub settled: u64,
    /// Peers that have reported this member's signing counter since startup, and whether each report applies to the
    /// current epoch.
    pub counter_replies: BTreeMap<MemberId, bool>,
    refusals: LogLimits,
}

/// The policy enforcer of one share.
pub struct PolicyEnforcer {
    pub(crate) db: Arc<WalletDb>,
    state: Mutex<State>,
}

pub(crate) fn spend_key(request: &[u8; 32]) -> Vec<u8> {
    [SPEND_PREFIX, request.as_slice()].concat()
}

impl fmt::Debug for PolicyEnforcer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Guard({})", self.db.path().display())
    }
}

impl PolicyEnforcer {
    /// Loads the stored state. An empty database yields the state of a new wallet.
    pub fn open(db: Arc<WalletDb>, network: Network) -> Result<Self, StateError> {
        let damaged = |error: GuardError| StateError::Guard(db.path().to_owned(), error);
        let policy = match db.get(Family::Claims, POLICY)? {
            Some(stored) => postcard::from_bytes(&stored).map_err(|_| damaged(GuardError::Policy))?,
            None => VersionedPolicy { version: 0, policy: Policy::default_of(network) },
        };
        let mut book = SpendBook::default();
        for (key, value) in db.rows_with_prefix(Family::Claims, SPEND_PREFIX)? {
            let request = key.strip_prefix(SPEND_PREFIX).and_then(|key| <[u8; 32]>::try_from(key).ok());
            let entry = postcard::from_bytes::<Reservation>(&value).ok();
            let (request, entry) = request.zip(entry).ok_or_else(|| damaged(GuardError::Book))?;
            book.insert(request, entry);
        }
        let head = match db.get(Family::Claims, AUDIT_HEAD)? {
            Some(stored) => postcard::from_bytes(&stored).map_err(|_| damaged(AuditError::Missing(0).into()))?,
            None => Head::EMPTY,
        };
        if let Some(last) = head.entries.checked_sub(1) {
            let stored = db.get(Family::Audit, &audit::key(last))?;
            let stored = stored.ok_or_else(|| damaged(AuditError::Missing(last).into()))?;
            let (hash, _) = audit::read(last, &stored).map_err(|error| damaged(error.into()))?;
            if hash != head.hash {
                return Err(damaged(AuditError::Changed(last).into()));
            }
        }
        let approvals = Approvals::open(&db).map_err(|error| match error {
            crate::share::approvals::OpenError::Store(error) => StateError::Store(error),
            crate::share::approvals::OpenError::Damaged => damaged(GuardError::Approval),
        })?;
        let counter = Self::open_counter(&db)?;
        let settled = counter.count();
        let (counter_replies, refusals) = (BTreeMap::new(), LogLimits::default());
        let state = State { policy, book, head, approvals, counter, settled, counter_replies, refusals };
        Ok(Self { db, state: Mutex::new(state) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn failed(&self, error: GuardError) -> StateError {
        StateError::Guard(PathBuf::from(self.db.path()), error)
    }

    pub fn policy(&self) -> VersionedPolicy {
        self.state().policy.clone()
    }

    /// Whether the policy requires this member's mempool to accept a transaction before it is signed.
    pub fn wants_acceptance(&self) -> bool {
        self.state().policy.policy.as_ref().is_some_and(|policy| policy.test_acceptance)
    }

    /// Durably sets the policy and returns its version.
    pub fn set_policy(&self, policy: Policy, description: &str, now: u64) -> Result<u64, StateError> {
        let mut state = self.state();
        let version = state.policy.version.saturating_add(1);
        let detail = format!("version {version}: {description}");
        let set = VersionedPolicy { version, policy: Some(policy) };
        let entry = Entry {
            time: now,
            kind: audit::Kind::Policy,
            request: None,
            session: None,
            member: None,
            txid: None,
            outcome: "set".to_owned(),
            detail,
        };
        let mut batch = Batch::new();
        batch.put(Family::Claims, POLICY, encode(&set).map_err(|error| self.failed(error))?);
        let head = self.append_to(&mut batch, &state.head, &entry)?;
        // Increment the signing counter, so that a rollback to an older policy is detectable.
        self.write_counted_in(&mut state, batch)?;
        state.head = head;
        state.policy = set;
        // The policy is in force either way. The flush keeps it even if the write-ahead log is lost.
        if let Err(error) = self.db.flush() {
            tracing::warn!(%error, "the new policy is only in the write-ahead log");
        }
        Ok(state.policy.version)
    }

    fn append_to(&self, batch: &mut Batch, head: &Head, entry: &Entry) -> Result<Head, StateError> {
        let (head, key, value) = audit::row(head, entry).map_err(|error| self.failed(error.into()))?;
        batch.put(Family::Audit, key, value);
        batch.put(Family::Claims, AUDIT_HEAD, encode(&head).map_err(|error| self.failed(error))?);
        Ok(head)
    }

    /// Evaluates the current policy and any operator answer without writing anything.
    pub fn dry_run(&self, facts: &Facts, now: u64) -> Verdict {
        let state = self.state();
        match evaluate(&state, facts) {
            Verdict::Ask { rule, why } => match state.approvals.answer_to(&facts.request, why.as_ref(), now) {
                Some(Ok(())) => Verdict::Sign { rule },
                Some(Err(reason)) => Verdict::Refuse(Denial::Rejected(reason)),
                None => Verdict::Ask { rule, why },
            },
            verdict => verdict,
        }
    }

    /// A coin that was already signed for in other transactions, so that the request would need operator approval.
    pub fn signed_for_others(&self, facts: &Facts) -> Option<OutPoint> {
        let state = self.state();
        state.policy.policy.as_ref()?.signed_for_others(facts, &state.book)
    }

    /// Decides on a request and records the decision, which is durable after the next sync. An allowed request's
    /// reservation lasts until the caller ends the attempt. `entry` is the request's audit entry; the outcome and
    /// reason are added here. `ask` is shown to the operator if the policy requires approval.
    pub fn decide(&self, facts: &Facts, mut entry: Entry, ask: Approval) -> Result<Decision, StateError> {
        let mut state = self.state();
        let mut batch = Batch::new();
        let (mut decision, outcome, reason) = match evaluate(&state, facts) {
            Verdict::Sign { rule } => (SIGN, "sign", format!("rule \"{rule}\"")),
            Verdict::Refuse(denial) => (Decision::Refuse(denial.clone()), "refuse", denial.to_string()),
            Verdict::Ask { rule, why } => match state.approvals.answer_to(&facts.request, why.as_ref(), entry.time) {
                Some(Ok(())) => (SIGN, "sign", format!("approved by the operator, rule \"{rule}\"")),
                Some(Err(reason)) => {
                    let denial = Denial::Rejected(reason);
                    (Decision::Refuse(denial.clone()), "refuse", denial.to_string())
                }
                None => {
                    let rule = why.map_or_else(|| rule.clone(), |why| format!("{rule}: {why}"));
                    let ask = Approval { rule: rule.clone(), ..ask };
                    let asked = state.approvals.ask(&mut batch, facts.request, ask);
                    match asked.map_err(|error| self.failed(error))? {
                        Some(asked) => (Decision::Wait(asked), "ask", format!("rule \"{rule}\"")),
                        None => (Decision::Crowded, "refuse", Refusal::TooManyApprovals.to_string()),
                    }
                }
            },
        };
        outcome.clone_into(&mut entry.outcome);
        add_reason(&mut entry, &reason);
        let (mut head, mut counter) = (state.head, state.counter.clone());
        let signs = decision == SIGN;
        if signs {
            counter = counter.next();
            batch.put(
                Family::Claims,
                crate::schema::keys::OWN_COUNTER,
                encode(&counter).map_err(|error| self.failed(error))?,
            );
        }
        // Log an approval request only when it opens: it is resubmitted every few seconds.
        let news = !matches!(decision, Decision::Wait(Asked { opened: false, .. }));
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
        self.db.write(&batch, Sync::No)?;
        (state.head, state.counter) = (head, counter);
        if signs && let Some((reservation, _)) = reserve(&state, facts) {
            state.book.hold(facts.request, reservation, facts.coordinator);
        }
        Ok(decision)
    }

    /// Ends a signing attempt and frees its reservation, unless a partial signature was released.
    pub fn cancel_reservation(&self, request: &[u8; 32]) {
        self.state().book.let_go(request);
    }

    /// The final check before a partial signature is released, run for one request at a time. The current policy must
    /// allow the request, given everything released in the meantime. An approval counts if it was valid when the
    /// request was decided. The reservation becomes permanent and is durable on return.
    /// Returns whether there was one, and so all earlier writes are durable too.
    pub fn release(&self, facts: &Facts, decided: u64, entry: Option<&Entry>) -> Result<bool, Refusal> {
        let mut state = self.state();
        check_still_allowed(&state, facts, decided).map_err(Refusal::Policy)?;
        let storage = |error: StateError| Refusal::Storage(error.to_string());
        let is_reserved = self.write_release(&mut state, facts, entry).map_err(storage)?;
        drop(state);
        if is_reserved {
            self.sync().map_err(storage)?;
        }
        Ok(is_reserved)
    }

    /// Writes the reservation and audit entry of a release. Returns true if something was reserved.
    fn write_release(&self, state: &mut State, facts: &Facts, entry: Option<&Entry>) -> Result<bool, StateError> {
        let mut batch = Batch::new();
        let reserved = reserve(state, facts);
        if let Some((reservation, memory_seconds)) = &reserved {
            for old in state.book.forget_before(reservation.block_time.saturating_sub(*memory_seconds)) {
                batch.delete(Family::Claims, spend_key(&old));
            }
            let stored = encode(reservation).map_err(|error| self.failed(error))?;
            batch.put(Family::Claims, spend_key(&facts.request), stored);
        }
        let head = entry.map_or(Ok(state.head), |entry| self.append_to(&mut batch, &state.head, entry))?;
        let is_reserved = reserved.is_some();
        let mut counter = state.counter.clone();
        if is_reserved {
            // Increment the signing counter, so that a rollback to before this reservation is detectable.
            counter = counter.next();
            batch.put(
                Family::Claims,
                crate::schema::keys::OWN_COUNTER,
                encode(&counter).map_err(|error| self.failed(error))?,
            );
        }
        self.db.write(&batch, Sync::No)?;
        (state.head, state.counter) = (head, counter);
        if let Some((reservation, _)) = reserved {
            state.book.insert(facts.request, reservation);
        }
        Ok(is_reserved)
    }

    /// Makes every decision so far durable.
    pub fn sync(&self) -> Result<(), StateError> {
        let count = self.state().counter.count();
        self.db.sync()?;
        let mut state = self.state();
        state.settled = state.settled.max(count);
        Ok(())
    }

    /// Makes the decisions up to `count` durable, unless they already are.
    pub fn sync_up_to(&self, count: u64) -> Result<(), StateError> {
        if self.synced_count() < count { self.sync() } else { Ok(()) }
    }

    /// The current value of this member's signing counter.
    pub fn count(&self) -> u64 {
        self.state().counter.count()
    }

    /// The durable value of this member's signing counter.
    pub fn synced_count(&self) -> u64 {
        self.state().settled
    }

    /// Appends an audit entry. It becomes durable with the next sync.
    pub fn log(&self, entry: &Entry) -> Result<(), StateError> {
        let mut state = self.state();
        let mut batch = Batch::new();
        let head = self.append_to(&mut batch, &state.head, entry)?;
        self.db.write(&batch, Sync::No)?;
        state.head = head;
        Ok(())
    }

    /// Appends a refusal to the audit log, subject to the requesting member's rate limit.
    pub fn log_refusal(&self, mut entry: Entry, refusal: &Refusal) -> Result<(), StateError> {
        "refuse".clone_into(&mut entry.outcome);
        add_reason(&mut entry, &refusal.to_string());
        self.log_rate_limited(entry)
    }

    /// Appends any other outcome of an unsigned request to the audit log, under the rate limit for refusals.
    pub fn log_rate_limited(&self, mut entry: Entry) -> Result<(), StateError> {
        let admitted = self.state().refusals.admit(Decided::Refused, &mut entry, Instant::now());
        if admitted { self.log(&entry) } else { Ok(()) }
    }

    /// Durably writes an operator's answer together with its audit entry.
    pub(crate) fn write_answer(&self, state: &mut State, mut batch: Batch, entry: &Entry) -> Result<(), StateError> {
        let head = self.append_to(&mut batch, &state.head, entry)?;
        self.db.write(&batch, Sync::Yes)?;
        state.head = head;
        Ok(())
    }

    pub fn head(&self) -> Head {
        self.state().head
    }

    /// Up to `count` audit entries with their numbers and hashes, oldest first, ending `skip` entries before the
    /// latest.
    pub fn entries(&self, count: u64, skip: u64) -> Result<Vec<(u64, [u8; 32], Entry)>, StateError> {
        let end = self.head().entries.saturating_sub(skip);
        let begin = end.saturating_sub(count);
        (begin..end)
            .map(|number| {
                let stored = self.db.get(Family::Audit, &audit::key(number))?;
                let stored = stored.ok_or_else(|| self.failed(AuditError::Missing(number).into()))?;
                let (hash, entry) = audit::read(number, &stored).map_err(|error| self.failed(error.into()))?;
                Ok((number, hash, entry))
            })
            .collect()
    }

    /// Verifies the whole audit log. The outer error is a database failure.
    pub fn verify(&self) -> Result<(Head, Result<(), AuditError>), StateError> {
        // Signing continues meanwhile. Entries added after this point are left to a later verification.
        let head = self.head();
        Ok((head, self.follow(&head)?))
    }

    /// Verifies the hash chain one entry at a time, because the log may not fit in memory.
    fn follow(&self, head: &Head) -> Result<Result<(), AuditError>, StateError> {
        let (mut at, mut seen) = (Head::EMPTY, 0_u64);
        for row in self.db.each(Family::Audit)? {
            let (key, value) = row?;
            seen += 1;
            if at.entries < head.entries {
                match audit::follow(&at, &key, &value) {
                    Ok(next) => at = next,
                    Err(error) => return Ok(Err(error)),
                }
            }
        }
        // The only rows allowed beyond the head are those appended during verification.
        let (found, now) = (seen, self.head().entries);
        if found > now {
            return Ok(Err(AuditError::End { found, expected: now }));
        }
        Ok(audit::verify_end(&at, head))
    }
}

fn evaluate(state: &State, facts: &Facts) -> Verdict {
    match &state.policy.policy {
        Some(policy) => policy.judge(facts, &state.book),
        None => Verdict::Refuse(Denial::NoPolicy),
    }
}

/// Checks that the current policy still allows releasing a partial signature for a request allowed at time `decided`.
fn check_still_allowed(state: &State, facts: &Facts, decided: u64) -> Result<(), Denial> {
    match evaluate(state, facts) {
        Verdict::Sign { .. } => Ok(()),
        Verdict::Refuse(denial) => Err(denial),
        Verdict::Ask { why, .. } => match state.approvals.answer_to(&facts.request, why.as_ref(), decided) {
            Some(Ok(())) => Ok(()),
            Some(Err(reason)) => Err(Denial::Rejected(reason)),
            None => Err(why.unwrap_or(Denial::NoRule)),
        },
    }
}

/// The reservation to record for a signed request, and its retention in seconds. `None` if no policy check would use
/// it.
fn reserve(state: &State, facts: &Facts) -> Option<(Reservation, u64)> {
    let memory_seconds = state.policy.policy.as_ref()?.memory_seconds()?;
    Some((state.book.with_known(&facts.request, Reservation::of(facts)?), memory_seconds))
}

fn add_reason(entry: &mut Entry, reason: &str) {
    if !entry.detail.is_empty() {
        entry.detail.push_str("; ");
    }
    entry.detail.push_str(reason);
}
