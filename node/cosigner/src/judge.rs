//! Authorizes a validated signing request: gathers the policy's inputs, tests mempool acceptance, applies the policy
//! and writes the audit log.
//!
//! Owns no state; the policy enforcer persists the decisions. Used by the coordinator for its own share, by every
//! participant, and by the dry run, which writes nothing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bitcoin::hex::DisplayHex;
use bitcoin::psbt::PsbtSighashType;
use bitcoin::{OutPoint, Psbt, Transaction, Txid};
use tss_wallet::audit::{Entry, Kind};
use tss_wallet::policy::{Facts, Spend, Subject, Verdict};
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::wallet::signing::{GroupSignature, SigningItem, apply_signatures};
use tss_wallet::{MemberId, PartyIndex, SessionId, Signature};

use crate::approvals::{self, Approval, Payment};
use crate::check::{Checked, Own};
use crate::core::Core;
use crate::env::chain::{Chain, PoolMark, Tested};
use crate::env::sleep;
use crate::error::QuorumError;
use crate::guard::{Decision, Guard};
use crate::holding::Holding;
use crate::holding::marks::MAX_HEARD;
use crate::refusal::Refusal;
use crate::{fence, lease, names, participant, sharing};

/// Poll interval while waiting for a recently broadcast parent transaction to arrive.
const PARENT_POLL: Duration = Duration::from_millis(40);
const PARENT_POLLS: usize = 20;
/// Maximum number of payments listed in an audit log entry.
const MAX_LOGGED_PAYMENTS: usize = 20;
/// Maximum number of bytes logged of a script that has no address.
const MAX_LOGGED_SCRIPT: usize = 100;
/// Bitcoin Core's reject reasons for a transaction that is already confirmed, or already in the mempool (possibly with
/// a different witness).
const THERE: [&str; 3] = ["txn-already-known", "txn-already-in-mempool", "txn-same-nonwitness-data-in-mempool"];
/// Maximum number of characters logged of a message, after escaping.
const MAX_LOGGED_TEXT: usize = 1_000;
const SECONDS_OF_DAY: u64 = 24 * 60 * 60;

/// The context of a request: its coordinator, its session and the members that have agreed to it.
#[derive(Debug, Clone)]
pub struct Asking {
    pub coordinator: MemberId,
    pub session: Option<SessionId>,
    pub agreed: Vec<PartyIndex>,
    /// How long an operator approval request stays open.
    pub approval_seconds: u64,
}

/// Collects this member's own view of a wallet, against which a request is validated.
pub fn own<'a>(core: &'a Core, holding: &'a Holding, marks: &'a [(ChainId, u32)]) -> Own<'a> {
    Own { wallet: holding.wallet(), keys: holding.keys(), marks, chain: core.chain().as_ref() }
}

/// Gathers the facts on which the policy decides.
pub fn facts(core: &Core, coordinator: MemberId, checked: &Checked) -> Facts {
    let chain = core.chain();
    let now = chain.now();
    let tip = chain.block_facts(&chain.tip().hash);
    let current = !chain.is_initial_block_download();
    Facts {
        request: checked.request,
        coordinator,
        subject: checked.spend.clone().map_or(Subject::Message, Subject::Transaction),
        block_time: tip.map(|tip| u64::from(tip.median_time)),
        tip_age_seconds: tip.filter(|_| current).map(|tip| now.saturating_sub(u64::from(tip.time))),
        time_of_day: u32::try_from(now % SECONDS_OF_DAY).ok(),
        redirected: checked.spend.as_ref().and_then(|spend| redirected(chain.as_ref(), spend)),
    }
}

/// Finds an input that is also spent by a mempool transaction which lacks one of this request's payments. If the
/// sighash types let others change what is signed, any conflicting input counts. For members that did not sign the
/// conflicting transaction, the mempool is the only evidence of it.
pub fn redirected(chain: &dyn Chain, spend: &Spend) -> Option<OutPoint> {
    let mut cleared = HashSet::new();
    spend.inputs.iter().copied().find(|coin| {
        let Some(rival) = (!cleared.contains(coin)).then(|| chain.mempool_spender(coin)).flatten() else {
            return false;
        };
        // Examine each conflicting transaction once, however many inputs it has.
        cleared.extend(rival.input.iter().map(|input| input.previous_output));
        let mut made: HashMap<_, usize> = HashMap::new();
        rival.output.into_iter().for_each(|output| *made.entry((output.script_pubkey, output.value)).or_default() += 1);
        let is_made = |payment| made.get_mut(payment).filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        spend.is_loose || !spend.recipients.iter().all(is_made)
    })
}

/// An authorized request and the facts behind the decision. Dropping it frees its policy reservation, unless a partial
/// signature was released.
#[derive(Debug)]
pub struct Allowed {
    guard: Arc<Guard>,
    facts: Facts,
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
        self.guard.let_go(&self.facts.request);
    }
}

/// Tests a transaction against the local mempool, waiting briefly for recently broadcast parents to arrive.
async fn tested(core: &Core, transaction: &Transaction) -> Tested {
    for _ in 0..PARENT_POLLS {
        match core.chain().test_accept(transaction) {
            Tested::MissingInputs => sleep(PARENT_POLL).await,
            tested => return tested,
        }
    }
    Tested::MissingInputs
}

/// Checks that Bitcoin Core's rules would admit the transaction to the local mempool, ignoring its signatures. Returns
/// the mempool state for which the answer holds.
async fn acceptable(core: &Core, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    // Read before the test, so that a mempool change during the test invalidates the result.
    let mark = core.chain().pool_mark();
    let Some(dummy) = &checked.dummy else { return Ok(mark) };
    match tested(core, dummy).await {
        Tested::Accepted | Tested::ScriptsFail => Ok(mark),
        Tested::MissingInputs => Err(Refusal::Mempool("bad-txns-inputs-missingorspent".to_owned())),
        Tested::Refused(reason) => Err(Refusal::Mempool(reason)),
    }
}

/// Runs the checks that precede the policy.
async fn ready(core: &Core, holding: &Holding, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    holding.remembers()?;
    fence::confirmed(core, holding).await?;
    if holding.guard().wants_acceptance() { acceptable(core, checked).await } else { Ok(None) }
}

/// Authorizes or refuses a request. The outcome goes to the audit log; an authorization is durable once the policy
/// enforcer has synced to disk.
pub async fn decide(core: &Core, holding: &Holding, asking: &Asking, checked: &Checked) -> Result<Allowed, Refusal> {
    let entry = entry(core, asking, checked);
    let acceptable_at = match ready(core, holding, checked).await {
        Ok(mark) => mark,
        Err(refusal) => {
            refused(holding, entry, &refusal);
            return Err(refusal);
        }
    };
    let facts = facts(core, asking.coordinator, checked);
    let question = question(core, holding, asking, checked);
    match holding.guard().decide(&facts, entry.clone(), question) {
        Ok(decision @ (Decision::Sign { .. } | Decision::Repeated)) => {
            let guard = Arc::clone(holding.guard());
            let count = guard.count();
            let (logged, is_news) = (decision != Decision::Sign { logged: false }, decision != Decision::Repeated);
            Ok(Allowed { guard, facts, acceptable_at, entry, logged, is_news, count })
        }
        Ok(Decision::Refuse(denial)) => Err(Refusal::Policy(denial)),
        Ok(Decision::Crowded) => Err(Refusal::TooManyQuestions),
        Ok(Decision::Wait(asked)) => {
            // The request is retried every few moments, so announce it only when it is first opened.
            if asked.opened {
                core.env().observer.decided("ask");
                approvals::announce(core, holding, &facts.request);
                tracing::info!(
                    wallet = holding.name(), request = %SessionId(facts.request), coordinator = %asking.coordinator,
                    expires = asked.expires, "a request waits for this node's operator (listpendingapprovals)"
                );
            }
            Err(Refusal::NeedsApproval)
        }
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// The final check before a partial signature is released: the mempool and the current policy must still accept the
/// request. On success the release is in the audit log, the policy's accounting is on disk, and this member's signing
/// counter has been sent to the other members.
pub async fn release(core: &Core, holding: &Holding, allowed: &Allowed, checked: &Checked) -> Result<(), Refusal> {
    let released = match watch_change(core, holding, allowed, checked) {
        Ok(()) => look_again(core, holding, allowed, checked).await,
        refused => refused,
    };
    match &released {
        Ok(()) => fence::announce(core, holding),
        Err(refusal) => refused(holding, allowed.entry.clone(), refusal),
    }
    released
}

/// Makes the wallet watch the transaction's change addresses, which may lie beyond the watched range, before a partial
/// signature is released.
fn watch_change(core: &Core, holding: &Holding, allowed: &Allowed, checked: &Checked) -> Result<(), Refusal> {
    if checked.reach.is_empty() {
        return Ok(());
    }
    lease::follow(core, holding, allowed.facts.coordinator, &checked.reach)
        .map_err(|error| Refusal::Storage(error.to_string()))?;
    let marks = holding.marks();
    let is_watched = |(chain, end): &(ChainId, u32)| marks.iter().any(|(of, mark)| of == chain && mark >= end);
    if checked.reach.iter().all(is_watched) { Ok(()) } else { Err(Refusal::UnusedAddresses(MAX_HEARD)) }
}

/// Builds the audit log entry for the release of a partial signature. The request's details are included only if they
/// were not logged with the decision.
fn share_left(decision: &Entry, logged: bool, time: u64) -> Entry {
    let detail = if logged { String::new() } else { decision.detail.clone() };
    Entry { time, kind: Kind::Signed, outcome: "share".to_owned(), detail, ..decision.clone() }
}

async fn look_again(core: &Core, holding: &Holding, allowed: &Allowed, checked: &Checked) -> Result<(), Refusal> {
    // The operator may have suspended a member since the session began.
    let (suspended, coordinator) = (holding.suspended(), allowed.facts.coordinator);
    if let Some(member) = [core.me(), coordinator].iter().find(|member| suspended.contains(member)) {
        return Err(Refusal::Suspended(super::peer_name(member)));
    }
    // As in bitcoind, this node's own payment completes if it began while the wallet was unlocked. For other
    // coordinators, check the current share: it may belong to another epoch, in which the coordinator is not a member.
    if coordinator != core.me() {
        let now = core.holding(&holding.wallet()).filter(|now| now.share().is_some()).ok_or(Refusal::Locked)?;
        if now.index_of(&coordinator).is_none() {
            return Err(Refusal::NoMember(super::peer_name(&coordinator)));
        }
    }
    holding.remembers()?;
    let unchanged = allowed.acceptable_at.is_some_and(|mark| core.chain().pool_mark() == Some(mark));
    if holding.guard().wants_acceptance() && !unchanged {
        acceptable(core, checked).await?;
    }
    names::fits(holding, checked)?;
    let entry = allowed.is_news.then(|| share_left(&allowed.entry, allowed.logged, core.chain().now()));
    holding.guard().release(&facts(core, coordinator, checked), allowed.entry.time, entry.as_ref())?;
    // Sync once, as the policy's reservation requires anyway. If the decision was not logged, the entry just written is
    // its only record and must be synced too.
    let settled = if allowed.logged { holding.guard().settle_up_to(allowed.count) } else { holding.guard().settle() };
    settled.map_err(|error| Refusal::Storage(error.to_string()))?;
    let Some((name, txid)) = &checked.named else { return Ok(()) };
    match holding.remember_payment(name, *txid, &checked.own) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Refusal::OtherTransaction),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// Logs a request that was refused before authorization, with its coordinator, its transaction and the reason.
pub fn turned_away(
    core: &Core,
    holding: &Holding,
    (coordinator, session): (MemberId, Option<SessionId>),
    txid: Option<Txid>,
    refusal: &Refusal,
) {
    let entry = Entry {
        time: core.chain().now(),
        kind: Kind::Request,
        request: None,
        session,
        member: Some(coordinator),
        txid,
        outcome: String::new(),
        detail: String::new(),
    };
    refused(holding, entry, refusal);
}

/// Logs the failure of a request that this member authorized and coordinated.
pub fn failed(core: &Core, holding: &Holding, allowed: &Allowed, error: &QuorumError) {
    let (time, outcome, detail) = (core.chain().now(), "failed".to_owned(), error.to_string());
    if let Err(error) = holding.guard().log_now_and_then(Entry { time, outcome, detail, ..allowed.entry.clone() }) {
        tracing::error!(wallet = holding.name(), %error, "the audit log could not be written");
    }
}

fn refused(holding: &Holding, entry: Entry, refusal: &Refusal) {
    if let Err(error) = holding.guard().log_refusal(entry, refusal) {
        tracing::error!(wallet = holding.name(), %error, "the audit log could not be written");
    }
}

/// Dry run that writes nothing. Returns the policy's verdict, or the refusal from a check that precedes the policy.
pub async fn would(
    core: &Core,
    holding: &Holding,
    coordinator: MemberId,
    checked: &Checked,
) -> Result<Verdict, Refusal> {
    let party = holding.index_of(&coordinator).ok_or_else(|| Refusal::NoMember(super::peer_name(&coordinator)))?;
    participant::ready_share(holding, &[core.me(), coordinator])?;
    participant::bans_beside(holding, &[party], &participant::sign_items(checked))?;
    ready(core, holding, checked).await?;
    Ok(holding.guard().would(&facts(core, coordinator, checked), core.chain().now()))
}

/// Waits until the decisions are on disk. Releasing a partial signature waits for this too; a caller with idle time can
/// do it earlier.
pub fn settle(holding: &Holding) -> Result<(), Refusal> {
    holding.guard().settle().map_err(|error| Refusal::Storage(error.to_string()))
}

/// Lists the peer IDs of the signers of a locally open session.
fn signers(core: &Core, session: Option<SessionId>) -> String {
    let signers = session.map(|id| core.sessions.signers(&id)).unwrap_or_default();
    signers.iter().map(super::peer_name).collect::<Vec<_>>().join(", ")
}

/// Logs a completed signing session: what was signed, by whom, and whether the local mempool accepts the finished
/// transaction. The coordinator also sends the transaction to the other members to test.
pub fn signed(
    core: &Core,
    holding: &Holding,
    asking: &Asking,
    allowed: &Allowed,
    checked: &Checked,
    signatures: &[Signature],
) {
    let tx = finished(checked, signatures);
    let txid = tx.as_ref().map(Transaction::compute_txid).or(checked.txid);
    let mut detail = format!("{} signatures by {}", signatures.len(), signers(core, asking.session));
    // A participant knows of the other signers only through the coordinator.
    if asking.coordinator != core.me() && signatures.iter().all(|made| matches!(made, Signature::Schnorr(_))) {
        detail.push_str(", as its coordinator says");
    }
    if let Some(tx) = &tx {
        match objection(core.chain().test_accept(tx)) {
            None => detail.push_str("; acceptable to the mempool"),
            Some(objection) => {
                tracing::info!(wallet = holding.name(), objection, "a finished transaction is not acceptable");
                detail.push_str(&format!("; {objection}"));
            }
        }
        if asking.coordinator == core.me() {
            sharing::finished(core, holding, tx);
        }
    }
    if allowed.is_news {
        let outcome = "signed".to_owned();
        note(holding, &Entry { kind: Kind::Signed, outcome, detail, txid, ..entry(core, asking, checked) });
    }
}

/// Tests a transaction that was signed in several sessions, and sends it to the other members to test. Each session is
/// already in the audit log.
pub async fn finished_in_parts(core: &Core, holding: &Holding, checked: &Checked, signatures: &[Signature]) {
    if let Some(tx) = finished(checked, signatures) {
        try_finished(core, holding, core.me(), &tx).await;
        sharing::finished(core, holding, &tx);
    }
}

/// Returns the reason, if any, why the local mempool rejects a finished transaction.
fn objection(tested: Tested) -> Option<String> {
    match tested {
        Tested::Accepted => None,
        Tested::ScriptsFail => Some("its scripts fail".to_owned()),
        Tested::MissingInputs => Some("it spends coins that are not there".to_owned()),
        // The transaction has already arrived by another route.
        Tested::Refused(reason) if THERE.iter().any(|there| reason.starts_with(there)) => None,
        Tested::Refused(reason) => Some(format!("refused by the mempool: {reason}")),
    }
}

/// Tests a finished transaction against the local mempool, unless its coordinator is suspended. A rejection goes to
/// both the node's log and the audit log.
pub async fn try_finished(core: &Core, holding: &Holding, coordinator: MemberId, transaction: &Transaction) {
    if holding.suspended().contains(&coordinator) {
        return;
    }
    let Some(objection) = objection(tested(core, transaction).await) else {
        // An open approval request for this transaction is now obsolete.
        if let Err(error) = holding.guard().end_question(&unsigned(transaction, &[])) {
            tracing::error!(wallet = holding.name(), %error, "a question that is over could not be removed");
        }
        return;
    };
    let txid = transaction.compute_txid();
    tracing::warn!(wallet = holding.name(), %coordinator, %txid, objection, "a finished transaction is not acceptable");
    let entry = Entry {
        time: core.chain().now(),
        kind: Kind::Signed,
        request: None,
        session: None,
        member: Some(coordinator),
        txid: Some(txid),
        outcome: String::new(),
        detail: "finished".to_owned(),
    };
    refused(holding, entry, &Refusal::Mempool(objection));
}

/// Assembles the final transaction, if this session produced all the signatures it needs.
fn finished(checked: &Checked, signatures: &[Signature]) -> Option<Transaction> {
    let mut tx = checked.dummy.clone().filter(|_| checked.whole)?;
    let items: Vec<SigningItem> = checked.items.iter().filter_map(|item| item.to_sign.clone()).collect();
    let made: Vec<GroupSignature> = signatures.iter().map(group_signature).collect();
    apply_signatures(&mut tx, &items, &made).ok()?;
    Some(tx)
}

fn group_signature(signature: &Signature) -> GroupSignature {
    match signature {
        Signature::Ecdsa { signature, .. } => GroupSignature::Ecdsa(*signature),
        Signature::Schnorr(signature) => GroupSignature::Schnorr(*signature),
    }
}

/// Appends to the audit log. A failure is only reported in the node's log, because the action has already happened.
pub fn note(holding: &Holding, entry: &Entry) {
    if let Err(error) = holding.guard().log(entry) {
        tracing::error!(wallet = holding.name(), %error, "the audit log could not be written");
    }
}

fn entry(core: &Core, asking: &Asking, checked: &Checked) -> Entry {
    Entry {
        time: core.chain().now(),
        kind: Kind::Request,
        request: Some(checked.request),
        session: asking.session,
        member: Some(asking.coordinator),
        txid: checked.txid,
        outcome: String::new(),
        detail: described(core, checked),
    }
}

/// Describes the request for the audit log.
fn described(core: &Core, checked: &Checked) -> String {
    let named = |script: &bitcoin::ScriptBuf| {
        let address = bitcoin::Address::from_script(script, core.network());
        let shortened = || match script.as_bytes().get(..MAX_LOGGED_SCRIPT) {
            Some(begin) => format!("{}... ({} bytes)", begin.as_hex(), script.len()),
            None => script.to_hex_string(),
        };
        address.map_or_else(|_| shortened(), |address| address.to_string())
    };
    let Some(spend) = &checked.spend else {
        let signer = checked.items.first().map(|item| named(&item.key.script)).unwrap_or_default();
        let text = checked.text.as_deref().unwrap_or_default();
        // Escape the text so that it stays on one line.
        let shown: String = text.escape_debug().take(MAX_LOGGED_TEXT).collect();
        return format!("a message of {} bytes by {signer}: \"{shown}\"", text.len());
    };
    let mut out = String::from("pays ");
    for (position, (script, amount)) in spend.recipients.iter().take(MAX_LOGGED_PAYMENTS).enumerate() {
        if position > 0 {
            out.push_str(", ");
        }
        out.push_str(&format!("{} to {}", amount.display_in(bitcoin::Denomination::Bitcoin), named(script)));
    }
    if spend.recipients.is_empty() {
        out.push_str("nobody");
    }
    if let Some(more) = spend.recipients.len().checked_sub(MAX_LOGGED_PAYMENTS).filter(|more| *more > 0) {
        out.push_str(&format!(" and {more} more"));
    }
    match spend.fee {
        Some(fee) => out.push_str(&format!("; fee {}", fee.display_in(bitcoin::Denomination::Bitcoin))),
        None => out.push_str("; fee unknown"),
    }
    let types: BTreeSet<String> = checked.odd_sighashes.iter().map(|(_, byte)| format!("{byte:#04x}")).collect();
    if !types.is_empty() {
        let exposed = spend.exposed.display_in(bitcoin::Denomination::Bitcoin);
        out.push_str(&format!(
            "; by sighash type {} others can pay {exposed} to anyone",
            Vec::from_iter(types).join(", ")
        ));
    }
    out
}

fn question(core: &Core, holding: &Holding, asking: &Asking, checked: &Checked) -> Approval {
    let payments = checked.spend.iter().flat_map(|spend| &spend.recipients);
    Approval {
        txid: checked.txid,
        transaction: checked.dummy.as_ref().map(|dummy| unsigned(dummy, &checked.odd_sighashes)).unwrap_or_default(),
        text: checked.text.clone().unwrap_or_default(),
        signer: checked.text.as_ref().and(checked.items.first()).map(|item| item.key.script.to_bytes()),
        payments: payments
            .map(|(script, amount)| Payment { script: script.to_bytes(), sat: amount.to_sat() })
            .collect(),
        change_sat: checked.change.to_sat(),
        fee_sat: checked.spend.as_ref().and_then(|spend| spend.fee).map(bitcoin::Amount::to_sat),
        agreed: asking.agreed.iter().filter_map(|party| holding.public().roster.member(*party).copied()).collect(),
        ..Approval::new(asking.coordinator, "", core.chain().now(), asking.approval_seconds)
    }
}

/// Serializes the transaction without its dummy signatures; as a PSBT if its sighash types let others change it.
fn unsigned(dummy: &Transaction, odd_sighashes: &[(u32, u8)]) -> Vec<u8> {
    let mut tx = dummy.clone();
    for input in &mut tx.input {
        input.script_sig = bitcoin::ScriptBuf::new();
        input.witness = bitcoin::Witness::new();
    }
    let bare = bitcoin::consensus::serialize(&tx);
    if odd_sighashes.is_empty() {
        return bare;
    }
    let Ok(mut psbt) = Psbt::from_unsigned_tx(tx) else { return bare };
    for (input, sighash) in odd_sighashes {
        if let Some(input) = psbt.inputs.get_mut(*input as usize) {
            input.sighash_type = Some(PsbtSighashType::from_u32(u32::from(*sighash)));
        }
    }
    psbt.serialize()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let left = |logged: bool| share_left(&decision, logged, 2);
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
