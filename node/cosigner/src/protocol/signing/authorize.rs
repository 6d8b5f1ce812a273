//! Authorizes a validated signing request: gathers the policy's inputs, tests mempool acceptance, applies the policy
//! and writes the audit log.
//!
//! Owns no state; the policy enforcer persists the decisions. Used by the coordinator for its own share, by every
//! participant, and by the dry run, which writes nothing.

use std::sync::Arc;

use bitcoin::{Transaction, Txid};
use tss_wallet::audit::{Entry, Kind};
use tss_wallet::policy::{Facts, Verdict};
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{MemberId, SessionId, Signature};

use crate::context::config::Settings;
use crate::context::host::HostSlot;
use crate::context::parts::{Signer, Transport};
use crate::env::chain::PoolMark;
use crate::env::{Chain, Environment, Task};
use crate::error::QuorumError;
use crate::error::state::StateError;
use crate::protocol::retirement::{audit_entry, policy_facts};
use crate::protocol::signing::tracker::next_repeat;
use crate::protocol::signing::{attempt, finished, gate};
use crate::protocol::{address_lease, idempotency, lineage, rollback};
use crate::session::messenger::Messenger;
use crate::session::table::Sessions;
use crate::share::enforcer::{Decision, PolicyEnforcer};
use crate::share::epoch::EpochState;
use crate::share::leases::MAX_REPORTED;
use crate::share::report::{self, audit};
use crate::validate::mempool::{acceptable, objection};
use crate::validate::request::Checked;
use crate::validate::summary::{Requester, approval_request, entry};
use crate::wire::approval::{Provenance, repeated_id};
use crate::wire::refusal::Refusal;

/// An authorized request and the facts behind the decision. Dropping it frees its policy reservation, unless a partial
/// signature was released.
#[derive(Debug)]
pub struct Allowed {
    guard: Arc<PolicyEnforcer>,
    facts: Facts,
    asking: Requester,
    /// The mempool state in which the transaction was found acceptable.
    acceptable_at: Option<PoolMark>,
    /// The request's audit log entry, with the time of the decision.
    entry: Entry,
    /// Whether the entry has been written. If not, it is written when the partial signature is released.
    logged: bool,
    /// Whether the release and the result get audit log entries. False when the same request is signed repeatedly.
    is_news: bool,
    /// The policy enforcer's counter, including this decision.
    count: u64,
}

impl Drop for Allowed {
    fn drop(&mut self) {
        self.guard.cancel_reservation(&self.facts.request);
    }
}

/// Runs the checks that precede the policy's rules.
async fn ready(cx: Transport<'_>, share_state: &EpochState, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    share_state.check_up_to_date()?;
    share_state.enforcer().check_schemes(checked.crossing)?;
    share_state.enforcer().check_registered(checked.descriptor.as_ref())?;
    rollback::check_compared(cx, share_state).await?;
    if share_state.enforcer().wants_acceptance() { acceptable(cx.chain, checked).await } else { Ok(None) }
}

/// Authorizes or refuses a request. The outcome goes to the audit log; an authorization is durable once the policy
/// enforcer has synced to disk.
pub async fn decide(
    cx: Signer<'_>,
    share_state: &EpochState,
    asking: &Requester,
    checked: &Checked,
) -> Result<Allowed, Refusal> {
    let entry = audit_entry(cx, share_state, asking, checked);
    let log = |refusal: &Refusal| refused(share_state, entry.clone(), refusal);
    lineage::check_key_unused(cx.shares, share_state, checked).inspect_err(log)?;
    let acceptable_at = ready(cx.transport(), share_state, checked).await.inspect_err(log)?;
    let facts = policy_facts(cx, share_state, asking.coordinator, checked);
    let who = gate::pass(cx, share_state, asking, checked, &facts).inspect_err(log)?;
    let question = approval_request(cx.chain, share_state, asking, checked);
    match share_state.enforcer().decide(&facts, &who, entry.clone(), question) {
        Ok(decision @ (Decision::Sign { .. } | Decision::Repeated)) => {
            let guard = Arc::clone(share_state.enforcer());
            let count = guard.count();
            let (logged, is_news) = (decision != Decision::Sign { logged: false }, decision != Decision::Repeated);
            Ok(Allowed { guard, facts, asking: asking.clone(), acceptable_at, entry, logged, is_news, count })
        }
        Ok(decision) => Err(match refusal_for(cx.env, cx.me(), share_state, &facts, decision) {
            // Naming the other approvers at once lets all operators be asked at the same time.
            Refusal::NeedsApproval => match share_state.enforcer().lacking_approvals(&facts, &who) {
                others if others.is_empty() => Refusal::NeedsApproval,
                others => Refusal::AwaitsApproval([vec![cx.me()], others].concat()),
            },
            refusal => refusal,
        }),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// The answer to a request that is not allowed now. Notifies the operator if the request has just begun to wait for them.
pub(super) fn refusal_for(
    env: &Environment,
    me: MemberId,
    share_state: &EpochState,
    facts: &Facts,
    decision: Decision,
) -> Refusal {
    match decision {
        Decision::Refuse(denial) => {
            Refusal::Policy(share_state.enforcer().explained(denial, facts, facts.coordinator == me))
        }
        Decision::Crowded => Refusal::TooManyApprovals,
        Decision::Awaits(members) => Refusal::AwaitsApproval(members),
        Decision::Sign { .. } | Decision::Repeated => Refusal::NeedsApproval,
        Decision::Wait(asked) => {
            // The request is retried every few moments, so announce it only when it is first opened.
            if asked.opened {
                env.observer.decided("ask");
                report::announce(env.observer.as_ref(), &me, share_state, &facts.request);
                tracing::info!(
                    wallet = share_state.name(), request = %SessionId(facts.request), coordinator = %facts.coordinator,
                    expires = asked.expires, "a request waits for this node's operator (listpendingapprovals)"
                );
            }
            Refusal::NeedsApproval
        }
    }
}

/// The final check before a partial signature is released: the mempool and the current policy must still accept the
/// request. On success the release is in the audit log, the policy's accounting is on disk, and this member's signing
/// counter has been sent to the other members.
pub async fn release(
    cx: Signer<'_>,
    share_state: &EpochState,
    allowed: &Allowed,
    checked: &Checked,
) -> Result<(), Refusal> {
    let released = match watch_change(cx.host, share_state, allowed, checked) {
        Ok(()) => check_before_release(cx, share_state, allowed, checked).await,
        refused => refused,
    };
    match &released {
        Ok(()) => rollback::announce(cx.peers, share_state),
        Err(refusal) => refused(share_state, allowed.entry.clone(), refusal),
    }
    released
}

/// Makes the wallet watch the transaction's change addresses, which may lie beyond the watched range, before a partial
/// signature is released.
fn watch_change(
    host: &HostSlot,
    share_state: &EpochState,
    allowed: &Allowed,
    checked: &Checked,
) -> Result<(), Refusal> {
    if checked.reach.is_empty() {
        return Ok(());
    }
    address_lease::adopt_marks(host, share_state, allowed.facts.coordinator, &checked.reach)
        .map_err(|error| Refusal::Storage(error.to_string()))?;
    let marks = share_state.leases().high_water_marks();
    let is_watched = |(chain, end): &(ChainId, u32)| marks.iter().any(|(of, mark)| of == chain && mark >= end);
    if checked.reach.iter().all(is_watched) { Ok(()) } else { Err(Refusal::UnusedAddresses(MAX_REPORTED)) }
}

/// Builds the audit log entry for the release of a partial signature. The request's details are included only if they
/// were not logged with the decision.
fn release_entry(decision: &Entry, logged: bool, time: u64) -> Entry {
    let detail = if logged { String::new() } else { decision.detail.clone() };
    Entry { time, kind: Kind::Signed, outcome: "share".to_owned(), detail, ..decision.clone() }
}

async fn check_before_release(
    cx: Signer<'_>,
    share_state: &EpochState,
    allowed: &Allowed,
    checked: &Checked,
) -> Result<(), Refusal> {
    let (Signer { chain, peers, shares, .. }, coordinator) = (cx, allowed.facts.coordinator);
    // As in bitcoind, this node's own payment completes if it began while the wallet was unlocked. For other
    // coordinators, check the current share: it may belong to another epoch, in which the coordinator is not a member.
    if coordinator != peers.me() {
        let now = shares.get(&share_state.wallet()).filter(|now| now.share().is_some()).ok_or(Refusal::Locked)?;
        if now.index_of(&coordinator).is_none() {
            return Err(Refusal::NoMember(crate::wire::refusal::peer_name(&coordinator)));
        }
    }
    share_state.check_up_to_date()?;
    share_state.enforcer().check_schemes(checked.crossing)?;
    share_state.enforcer().check_registered(checked.descriptor.as_ref())?;
    let unchanged = allowed.acceptable_at.is_some_and(|mark| chain.pool_mark() == Some(mark));
    if share_state.enforcer().wants_acceptance() && !unchanged {
        acceptable(chain, checked).await?;
    }
    // Nothing may be reserved or logged as signed for a request that its idempotency key then refuses.
    let _recording = checked.named.is_some().then(|| shares.recording_key.lock());
    idempotency::check_consistent(share_state, checked)?;
    lineage::check_key_unused(shares, share_state, checked)?;
    let entry = allowed.is_news.then(|| release_entry(&allowed.entry, allowed.logged, chain.now()));
    let enforcer = share_state.enforcer();
    let facts = policy_facts(cx, share_state, coordinator, checked);
    let who = gate::pass(cx, share_state, &allowed.asking, checked, &facts)?;
    let is_synced = enforcer.release(&facts, &who, chain.now(), entry.as_ref())?;
    // Sync once, as the policy's reservation requires anyway. If the decision was not logged, the entry just written is
    // its only record and must be synced too.
    let settled = if allowed.logged || is_synced { enforcer.sync_up_to(allowed.count) } else { enforcer.sync() };
    settled.map_err(|error| Refusal::Storage(error.to_string()))?;
    let Some((name, txid)) = &checked.named else { return Ok(()) };
    match share_state.payments().remember_payment(name, *txid, &checked.own) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Refusal::OtherTransaction),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// Logs a request that was refused before authorization, with its coordinator, its transaction and the reason.
pub fn log_early_refusal(
    chain: &dyn Chain,
    share_state: &EpochState,
    (coordinator, session): (MemberId, Option<SessionId>),
    txid: Option<Txid>,
    refusal: &Refusal,
) {
    let entry = Entry {
        time: chain.now(),
        kind: Kind::Request,
        request: None,
        session,
        member: Some(coordinator),
        txid,
        outcome: String::new(),
        detail: String::new(),
    };
    refused(share_state, entry, refusal);
}

/// Logs the failure of a request that this member authorized and coordinated.
pub fn failed(chain: &dyn Chain, share_state: &EpochState, allowed: &Allowed, error: &QuorumError) {
    let (time, outcome, detail) = (chain.now(), "failed".to_owned(), error.to_string());
    if let Err(error) =
        share_state.enforcer().log_rate_limited(Entry { time, outcome, detail, ..allowed.entry.clone() })
    {
        tracing::error!(wallet = share_state.name(), %error, "the audit log could not be written");
    }
}

pub(crate) fn refused(share_state: &EpochState, entry: Entry, refusal: &Refusal) {
    if let Err(error) = share_state.enforcer().log_refusal(entry, refusal) {
        tracing::error!(wallet = share_state.name(), %error, "the audit log could not be written");
    }
}

/// Dry run that writes nothing. Returns the policy's verdict and the other members whose approvals it needs, or the
/// refusal from a check that precedes the policy.
pub async fn dry_run(
    cx: Signer<'_>,
    share_state: &EpochState,
    coordinator: MemberId,
    checked: &Checked,
) -> Result<(Verdict, Vec<MemberId>), Refusal> {
    let party = share_state
        .index_of(&coordinator)
        .ok_or_else(|| Refusal::NoMember(crate::wire::refusal::peer_name(&coordinator)))?;
    attempt::ready_share(share_state, &[cx.me(), coordinator])?;
    attempt::bans_beside(share_state, &[party], &checked.items)?;
    ready(cx.transport(), share_state, checked).await?;
    // Judge it as the new request that sending it would make.
    let repeat = next_repeat(cx.chain, cx.peers, share_state, &checked.request).unwrap_or(0);
    let checked = &Checked { request: repeated_id(&checked.request, repeat), ..checked.clone() };
    let asking = Requester {
        coordinator,
        session: None,
        agreed: Vec::new(),
        approval_seconds: 0,
        provenance: Provenance::default(),
    };
    let (enforcer, facts) = (share_state.enforcer(), policy_facts(cx, share_state, coordinator, checked));
    let who = gate::pass(cx, share_state, &asking, checked, &facts)?;
    let verdict = match enforcer.dry_run(&facts, &who, cx.chain.now()) {
        Verdict::Refuse(denial) => Verdict::Refuse(enforcer.explained(denial, &facts, true)),
        verdict => verdict,
    };
    Ok((verdict, enforcer.lacking_approvals(&facts, &who)))
}

/// Waits until the decisions are on disk. Releasing a partial signature waits for this too; a caller with idle time can
/// do it earlier.
pub fn sync(share_state: &EpochState) -> Result<(), Refusal> {
    share_state.enforcer().sync().map_err(|error| Refusal::Storage(error.to_string()))
}

/// [`sync`] on another thread, so that a session computes while the disk writes.
pub(crate) struct Syncing(Option<Task<Result<(), StateError>>>);

impl Syncing {
    pub fn start(env: &Environment, share_state: &EpochState) -> Self {
        let enforcer = Arc::clone(share_state.enforcer());
        Self(Some(env.spawn(async move || enforcer.sync())))
    }

    /// Waits for the sync, unless an earlier call has.
    pub async fn finish(&mut self) -> Result<(), Refusal> {
        let Some(task) = self.0.take() else { return Ok(()) };
        let synced = task.await.map_err(|error| Refusal::Storage(error.to_string()))?;
        synced.map_err(|error| Refusal::Storage(error.to_string()))
    }
}

/// Lists the peer IDs of the signers of a locally open session.
fn signers(sessions: &Sessions, session: Option<SessionId>) -> String {
    let signers = session.map(|id| sessions.signers(&id)).unwrap_or_default();
    signers.iter().map(crate::wire::refusal::peer_name).collect::<Vec<_>>().join(", ")
}

/// Logs a completed signing session: what was signed, by whom, and whether the local mempool accepts the finished
/// transaction. The coordinator also sends the transaction to the other members to test.
pub fn signed(
    cx: Transport<'_>,
    share_state: &EpochState,
    asking: &Requester,
    allowed: &Allowed,
    checked: &Checked,
    signatures: &[Signature],
) {
    let tx = assemble(checked, signatures);
    let txid = tx.as_ref().map(Transaction::compute_txid).or(checked.txid);
    let noun = if signatures.len() == 1 { "signature" } else { "signatures" };
    let mut detail = format!("{} {noun} by {}", signatures.len(), signers(cx.sessions, asking.session));
    // A participant knows of the other signers only through the coordinator.
    if asking.coordinator != cx.me() && signatures.iter().all(|made| matches!(made, Signature::Schnorr(_))) {
        detail.push_str(", as its coordinator says");
    }
    if let Some(tx) = &tx {
        match objection(cx.chain.test_accept(tx)) {
            None => detail.push_str("; acceptable to the mempool"),
            Some(objection) => {
                tracing::info!(wallet = share_state.name(), objection, "a finished transaction is not acceptable");
                detail.push_str(&format!("; {objection}"));
            }
        }
        if asking.coordinator == cx.me() {
            finished::send(cx.settings, cx.peers, share_state, tx);
        }
    }
    if allowed.is_news {
        let outcome = "signed".to_owned();
        audit(share_state, &Entry { kind: Kind::Signed, outcome, detail, txid, ..entry(cx.chain, asking, checked) });
    }
}

/// Tests a transaction that was signed in several sessions, and sends it to the other members to test. Each session is
/// already in the audit log.
pub async fn finished_in_parts(
    chain: &dyn Chain,
    settings: &Settings,
    peers: &Messenger,
    share_state: &EpochState,
    checked: &Checked,
    signatures: &[Signature],
) {
    if let Some(tx) = assemble(checked, signatures) {
        finished::try_finished(chain, share_state, peers.me(), &tx).await;
        finished::send(settings, peers, share_state, &tx);
    }
}

/// Assembles the final transaction, if this session produced all the signatures it needs.
fn assemble(checked: &Checked, signatures: &[Signature]) -> Option<Transaction> {
    let slots = checked.slots.as_ref().filter(|slots| slots.len() == signatures.len())?;
    let mut tx = checked.dummy.clone()?;
    slots.iter().zip(signatures).for_each(|(slot, signature)| slot.fill(&mut tx, signature));
    Some(tx)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::chain::Tested;

    #[test]
    fn the_log_says_once_what_a_share_leaves_for() {
        let decision = Entry {
            time: 1,
            kind: Kind::Request,
            request: Some([1; 32]),
            session: None,
            member: None,
            txid: None,
            outcome: "sign".to_owned(),
            detail: "pays".to_owned(),
        };
        let left = |logged: bool| release_entry(&decision, logged, 2);
        assert_eq!((left(true).outcome.as_str(), left(true).detail.as_str(), left(true).time), ("share", "", 2));
        assert_eq!((left(false).detail.as_str(), left(false).request), ("pays", decision.request));
    }

    #[test]
    fn a_transaction_that_is_there_already_is_no_objection() {
        let refused = |reason: &str| objection(Tested::Refused(reason.to_owned()));
        assert_eq!(refused("txn-already-in-mempool"), None);
        assert_eq!(refused("txn-already-known"), None);
        assert_eq!(refused("min relay fee not met"), Some("refused by the mempool: min relay fee not met".to_owned()));
        assert_eq!([Tested::Accepted, Tested::ScriptsFail].map(|tested| objection(tested).is_some()), [false, true]);
    }
}
