//! A refresh, reshare or repair from request to outcome. One that needs approval continues in the background.
//!
//! The call makes the first attempt and fails at once. The maintenance tick then polls the members, and attempts the change
//! again when their operators have answered. A caller may also repeat its call. It shares one lock with the background work
//! and receives the result if that has finished first, so the change starts exactly one epoch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tss_wallet::{MemberId, SessionId};

use crate::context::Context;
use crate::context::locks::LockKey;
use crate::env::{Instant, sleep};
use crate::error::QuorumError;
use crate::protocol::reshare::{Done, Request, has_suspended_holder, poll, remote, repair, run};
use crate::schema::approval::OPEN_SECONDS_UNATTENDED;
use crate::session::table::SessionKind;
use crate::share::changes::wait::{Blockers, Step, Wait};
use crate::share::changes::{Change, Completed, Expected, Goal, Progress, SUPERSEDED};
use crate::share::epoch::EpochState;
use crate::timeouts::{CEREMONY_LOCK_POLL, CHANGE_RESULT_FRESH};
use crate::wire::ReshareKind;

const OVERTAKEN: &str = "another change of shares came first, and approvals do not carry over. Check getquoruminfo, and \
                         repeat the command if it is still needed";
const EXPIRED: &str = "it was not approved within a day. Repeat the command to ask again";

/// Runs a change for a caller. `own` is this node's share of the wallet; only a repair can do without one.
pub async fn request(
    cx: &Arc<Context>,
    name: &str,
    own: Option<Arc<EpochState>>,
    goal: Goal,
) -> Result<Completed, QuorumError> {
    let Some(earlier) = cx.changes.latest(name).filter(|earlier| goal.repeats(&earlier.goal)) else {
        cx.changes.fail_wallet(name, SUPERSEDED);
        return begin(cx, name, own, goal).await;
    };
    let alone = loop {
        match cx.locks.try_lock(LockKey::Change(earlier.id)) {
            Some(lock) => break lock,
            None if cx.is_stopping() => return Err(QuorumError::Stopped),
            None => sleep(CEREMONY_LOCK_POLL).await,
        }
    };
    let Some(change) = still_waiting(cx, &earlier.id) else {
        drop(alone);
        return match take_result(cx, &earlier.id) {
            Some(result) => Ok(result),
            None => begin(cx, name, own, goal).await,
        };
    };
    let goal = if matches!(goal, Goal::Repair { fingerprint: None, .. }) { change.goal } else { goal };
    let error = match attempt(cx, name, own.as_ref(), &goal).await {
        Ok(result) => {
            finish(cx, &change.id, result.clone(), true);
            return Ok(result);
        }
        Err(error) => error,
    };
    let blockers = Blockers::of(cx.me(), &error);
    // A mistyped fingerprint leaves the earlier request as it was.
    if blockers.is_final && !matches!(error, QuorumError::OtherFingerprint { .. }) {
        cx.changes.fail(&change.id, &error.to_string());
    }
    if blockers.awaited.is_empty() {
        return Err(error);
    }
    // The caller has asked anew, so the wait starts over with the members that take part now.
    let missing = blockers.missing();
    let restarted = Wait::new(blockers, leaving(own.as_deref(), &goal), Instant::now());
    cx.changes.update(&change.id, |change| change.goal = goal);
    match cx.changes.update_wait(&change.id, |wait| *wait = restarted) {
        Some(()) => Err(QuorumError::Continues { change: change.id, missing }),
        None => Err(error),
    }
}

/// Makes the first attempt.
async fn begin(
    cx: &Arc<Context>,
    name: &str,
    own: Option<Arc<EpochState>>,
    goal: Goal,
) -> Result<Completed, QuorumError> {
    let started = cx.chain().now();
    let result = attempt(cx, name, own.as_ref(), &goal).await;
    result.map_err(|error| wait_if_unapproved(cx, name, own.as_deref(), goal, started, error))
}

/// Hands a change over to the background if its first attempt lacked approvals. Returns the error for the caller.
pub(crate) fn wait_if_unapproved(
    cx: &Context,
    name: &str,
    own: Option<&EpochState>,
    goal: Goal,
    started: u64,
    error: QuorumError,
) -> QuorumError {
    let blockers = Blockers::of(cx.me(), &error);
    if blockers.awaited.is_empty() {
        return error;
    }
    let missing = blockers.missing();
    let progress = Progress::Waiting(Wait::new(blockers, leaving(own, &goal), Instant::now()));
    // The attempt may have found a later epoch in force than the caller had.
    let base = own.map(|own| (own.wallet(), cx.shares.get(&own.wallet()).map_or(own.epoch(), |now| now.epoch())));
    // No request of the first attempt expires earlier, so none is opened a second time.
    let expires = started.saturating_add(OPEN_SECONDS_UNATTENDED);
    let (id, name) = (cx.peers.fresh_session(), name.to_owned());
    let change = cx.changes.add(Change { id, name, goal, base, started, expires, progress });
    QuorumError::Continues { change, missing }
}

/// The members that a change removes.
fn leaving(own: Option<&EpochState>, goal: &Goal) -> BTreeSet<MemberId> {
    match (own, goal) {
        (Some(own), Goal::Reshare(next)) => own.others().filter(|member| next.index_of(member).is_none()).collect(),
        (_, Goal::Repair { lost, .. }) => lost.iter().copied().collect(),
        _ => BTreeSet::new(),
    }
}

async fn attempt(
    cx: &Arc<Context>,
    name: &str,
    own: Option<&Arc<EpochState>>,
    goal: &Goal,
) -> Result<Completed, QuorumError> {
    let started = Instant::now();
    let done = match (goal, own) {
        (Goal::Repair { lost, fingerprint: None }, _) => repair::repair_here(cx, name, *lost).await?,
        (Goal::Repair { lost, fingerprint: Some(fingerprint) }, _) => {
            remote::check_fingerprint(cx, name, fingerprint).await?;
            let expectation =
                cx.changes.expect(Expected { name: name.to_owned(), lost: *lost, fingerprint: fingerprint.clone() });
            repair::repair_here(cx, name, *lost).await.map_err(|error| match expectation.refused() {
                Some(reported) => QuorumError::OtherFingerprint { given: fingerprint.clone(), reported },
                None => error,
            })?
        }
        (Goal::Refresh, Some(own)) => {
            let roster = own.public().roster.clone();
            run(cx, own, &Request { kind: ReshareKind::Refresh, roster, unasked: false }).await?
        }
        (Goal::Reshare(roster), Some(own)) => {
            run(cx, own, &Request { kind: ReshareKind::Reshare, roster: roster.clone(), unasked: false }).await?
        }
        (Goal::Refresh | Goal::Reshare(_), None) => return Err(QuorumError::Stopped),
    };
    Ok(Completed { took: started.elapsed(), ..completed(done, goal, own.map(Arc::as_ref)) })
}

/// `before` is the share that this node had when the change began.
fn completed(done: Done, goal: &Goal, before: Option<&EpochState>) -> Completed {
    let warnings = done.warnings(before.filter(|_| matches!(goal, Goal::Reshare(_))));
    Completed { keys: done.keys, dealers: done.dealers, warnings, joined: before.is_none(), took: Duration::ZERO }
}

/// A change that has succeeded is done even if its wait was ended meanwhile.
fn finish(cx: &Context, id: &SessionId, result: Completed, reported: bool) {
    cx.changes.update(id, |change| {
        tracing::info!(wallet = change.name, change = %id, epoch = %result.keys.epoch, "an approved change of shares is done");
        change.progress = Progress::Done { result, at: cx.chain().now(), reported };
    });
}

/// This node's current share of the wallet that a change is about.
fn share_of(cx: &Context, change: &Change) -> Option<Arc<EpochState>> {
    change.base.map_or_else(|| cx.shares.by_name(&change.name), |(wallet, _)| cx.shares.get(&wallet))
}

/// Returns a change if it is still waiting. Ends it if it has expired, or if this member is in another epoch by now.
fn still_waiting(cx: &Context, id: &SessionId) -> Option<Change> {
    let change = cx.changes.get(id).filter(Change::is_waiting)?;
    let own = share_of(cx, &change);
    if own.as_ref().map(|own| (own.wallet(), own.epoch())) == change.base {
        if cx.chain().now() < change.expires {
            return Some(change);
        }
        cx.changes.fail(id, EXPIRED);
        return None;
    }
    // The epoch may be that of an attempt whose end this member missed, or of the same change by another coordinator.
    let achieves = |own: &Arc<EpochState>| match &change.goal {
        Goal::Refresh => !has_suspended_holder(own),
        Goal::Reshare(roster) => own.public().roster == *roster,
        Goal::Repair { lost, .. } => lost.is_none_or(|lost| own.index_of(&lost).is_none()),
    };
    match own.filter(achieves) {
        Some(own) => {
            let done = Done::held_by_others(Arc::clone(own.public()), &cx.me());
            finish(cx, id, completed(done, &change.goal, change.base.map(|_| own.as_ref())), false);
        }
        None => drop(cx.changes.fail(id, OVERTAKEN)),
    }
    None
}

/// The result of a change that finished in the background, for the first call that repeats it within a day. The result must
/// still be in force: otherwise the caller wants another change.
fn take_result(cx: &Context, id: &SessionId) -> Option<Completed> {
    let change = cx.changes.get(id)?;
    let Progress::Done { mut result, at, reported: false } = change.progress.clone() else { return None };
    let in_force = match share_of(cx, &change) {
        own if result.keys.roster.index_of(&cx.me()).is_none() => own.is_none_or(|own| own.epoch() < result.keys.epoch),
        Some(own) => {
            let is_current = own.epoch() == result.keys.epoch && own.later().proven_later().is_none();
            is_current && !own.is_rolled_back() && !(change.goal == Goal::Refresh && has_suspended_holder(&own))
        }
        None => false,
    };
    let age = cx.chain().now().saturating_sub(at);
    let is_first = |change: &mut Change| match &mut change.progress {
        Progress::Done { reported, .. } => !std::mem::replace(reported, true),
        Progress::Waiting(_) | Progress::Failed(_) => false,
    };
    if !in_force || age >= OPEN_SECONDS_UNATTENDED || !cx.changes.update(id, is_first)? {
        return None;
    }
    if age >= CHANGE_RESULT_FRESH.as_secs() {
        result.warnings.push(format!(
            "This change finished by itself {} minutes ago, once it was approved. Repeat the command to change the \
             shares again",
            age / 60
        ));
    }
    Some(result)
}

/// The result of a reshare that finished in the background and removed this member, whose wallet is no longer loaded.
pub async fn result_after_leaving(cx: &Context, name: Option<&str>, goal: &Goal) -> Option<Completed> {
    let is_it = |change: &&Change| name.is_none_or(|name| name == change.name) && goal.repeats(&change.goal);
    let change = cx.changes.list().iter().rev().find(is_it)?.clone();
    if !matches!(goal, Goal::Reshare(next) if next.index_of(&cx.me()).is_none()) {
        return None;
    }
    // The wallet is unloaded just before the attempt ends.
    while cx.locks.try_lock(LockKey::Change(change.id)).is_none() && !cx.is_stopping() {
        sleep(CEREMONY_LOCK_POLL).await;
    }
    take_result(cx, &change.id)
}

/// Continues every waiting change that no caller is working on. Runs at each maintenance tick.
pub(crate) fn resume_all(cx: &Arc<Context>) {
    for id in cx.changes.list().iter().filter(|change| change.is_waiting()).map(|change| change.id) {
        if let Some(alone) = cx.locks.try_lock(LockKey::Change(id)) {
            cx.spawn(async move |cx| {
                resume(cx, &id).await;
                drop(alone);
            });
        }
    }
}

async fn resume(cx: &Arc<Context>, id: &SessionId) {
    let Some(change) = still_waiting(cx, id) else { return };
    let replies = poll::poll(cx, &change).await;
    if still_waiting(cx, id).is_none() {
        return;
    }
    let why = match cx.changes.update_wait(id, |wait| wait.on_poll(cx.me(), &replies, Instant::now())) {
        None | Some(Step::Wait) => return,
        Some(Step::Rejected(member)) => format!("it was rejected by {member}"),
        Some(Step::Outdated) => OVERTAKEN.to_owned(),
        Some(Step::Attempt) => match attempt(cx, &change.name, share_of(cx, &change).as_ref(), &change.goal).await {
            Ok(result) => return finish(cx, id, result, false),
            Err(error) => {
                let blockers = Blockers::of(cx.me(), &error);
                if cx.changes.update_wait(id, |wait| wait.on_failure(blockers, Instant::now())) == Some(true) {
                    return tracing::info!(wallet = change.name, change = %id, %error, "a change of shares still waits");
                }
                error.to_string()
            }
        },
    };
    cx.changes.fail(id, &why);
}

/// Ends a waiting change at the operator's request, and the ceremony that this member may be running for it. Returns false
/// if no such change is waiting.
pub fn abort(cx: &Context, id: &SessionId) -> bool {
    let is_aborted = cx.changes.fail(id, "it was aborted by the operator");
    let wallet = cx.changes.get(id).and_then(|change| change.base).map(|(wallet, _)| wallet);
    if is_aborted && cx.locks.try_lock(LockKey::Change(*id)).is_none() {
        for session in cx.sessions.list() {
            if session.kind == SessionKind::Reshare && session.coordinator == cx.me() && session.wallet == wallet {
                cx.sessions.stop(&session.id);
            }
        }
    }
    is_aborted
}
