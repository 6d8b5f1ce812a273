//! From a checked request to a decision of this member: facts, mempool acceptance, policy, log.
//!
//! Owns no state; what is decided is written by [`Guard`](super::guard::Guard). Used alike by the coordinator for its
//! own share and by every participant, and by the dry run, which writes nothing.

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

use super::approvals::{self, Approval, Payment};
use super::check::{Checked, Own};
use super::core::Core;
use super::error::QuorumError;
use super::guard::{Decision, Guard};
use super::holding::Holding;
use super::holding::marks::MAX_HEARD;
use super::refusal::Refusal;
use super::{fence, lease, names, participant, sharing};
use crate::metrics::metrics;
use crate::wallets::chain_view::{ChainView, PoolMark, Tested};

/// A parent that was sent a moment ago may not have arrived here yet.
const PARENT_POLL: Duration = Duration::from_millis(40);
const PARENT_POLLS: usize = 20;
/// Payments that an entry of the log spells out.
const MAX_LOGGED_PAYMENTS: usize = 20;
/// Bytes of a script without an address that it spells out.
const MAX_LOGGED_SCRIPT: usize = 100;
/// What Core says of a transaction that is in a block or in the mempool, there also with other signatures.
const THERE: [&str; 3] = ["txn-already-known", "txn-already-in-mempool", "txn-same-nonwitness-data-in-mempool"];
/// Letters of a message that it spells out, with their escapes.
const MAX_LOGGED_TEXT: usize = 1_000;
const SECONDS_OF_DAY: u64 = 24 * 60 * 60;

/// Who asks, in what, and with whose consent.
#[derive(Debug, Clone)]
pub struct Asking {
    pub coordinator: MemberId,
    pub session: Option<SessionId>,
    pub agreed: Vec<PartyIndex>,
    /// How long a question to the operator stays open.
    pub approval_seconds: u64,
}

/// This member's own knowledge of a wallet, for [`super::check::check`].
pub fn own<'a>(core: &'a Core, holding: &'a Holding, marks: &'a [(ChainId, u32)]) -> Own<'a> {
    Own { wallet: holding.wallet(), keys: holding.keys(), marks, chain: core.chain().as_ref() }
}

/// What a policy rests on.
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

/// A coin that a transaction in the mempool spends which lacks one of these payments; any, where others can change what is
/// signed. Members that did not sign that transaction know of it by this alone.
pub fn redirected(chain: &dyn ChainView, spend: &Spend) -> Option<OutPoint> {
    let mut cleared = HashSet::new();
    spend.inputs.iter().copied().find(|coin| {
        let Some(rival) = (!cleared.contains(coin)).then(|| chain.mempool_spender(coin)).flatten() else {
            return false;
        };
        // A large one is looked at once.
        cleared.extend(rival.input.iter().map(|input| input.previous_output));
        let mut made: HashMap<_, usize> = HashMap::new();
        rival.output.into_iter().for_each(|output| *made.entry((output.script_pubkey, output.value)).or_default() += 1);
        let is_made = |payment| made.get_mut(payment).filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        spend.is_loose || !spend.recipients.iter().all(is_made)
    })
}

/// A request that was allowed, and what that rests on. What it reserves is free again when this is dropped, unless a share
/// has left.
#[derive(Debug)]
pub struct Allowed {
    guard: Arc<Guard>,
    facts: Facts,
    /// The moment when this member's mempool would have taken the transaction.
    acceptable_at: Option<PoolMark>,
    /// What the log says of the request, with the time when it was decided.
    entry: Entry,
    /// Whether it says so by now. Otherwise it does as the share leaves.
    logged: bool,
    /// Whether its share and its end have entries: not where the same is signed again and again.
    is_news: bool,
    /// The guard's count with this decision.
    count: u64,
}

impl Drop for Allowed {
    fn drop(&mut self) {
        self.guard.let_go(&self.facts.request);
    }
}

/// What this member's mempool says to a transaction, once parents that were sent a moment ago have arrived.
fn tested(core: &Core, transaction: &Transaction) -> Tested {
    for _ in 0..PARENT_POLLS {
        match core.chain().test_accept(transaction) {
            Tested::MissingInputs => std::thread::sleep(PARENT_POLL),
            tested => return tested,
        }
    }
    Tested::MissingInputs
}

/// Whether Core's own rules let the transaction into this member's mempool, its signatures aside. Gives the moment that
/// the answer is true of.
fn acceptable(core: &Core, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    // Read before the test: a change during it makes another mark.
    let mark = core.chain().pool_mark();
    let Some(dummy) = &checked.dummy else { return Ok(mark) };
    match tested(core, dummy) {
        Tested::Accepted | Tested::ScriptsFail => Ok(mark),
        Tested::MissingInputs => Err(Refusal::Mempool("bad-txns-inputs-missingorspent".to_owned())),
        Tested::Refused(reason) => Err(Refusal::Mempool(reason)),
    }
}

/// What stands before the policy.
fn ready(core: &Core, holding: &Holding, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    holding.remembers()?;
    fence::confirmed(core, holding)?;
    if holding.guard().wants_acceptance() { acceptable(core, checked) } else { Ok(None) }
}

/// Decides. Whatever comes out is in the log; a yes is durable once the guard has settled.
pub fn decide(core: &Core, holding: &Holding, asking: &Asking, checked: &Checked) -> Result<Allowed, Refusal> {
    let entry = entry(core, asking, checked);
    let acceptable_at = match ready(core, holding, checked) {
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
            // The question is put again every few moments.
            if asked.opened {
                metrics().decision("ask");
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

/// The last look before a share leaves: the mempool still says yes, and so does the policy of now. That the share leaves is
/// in the log, what the policy counts is on the disk, and the others were told how much this member has signed, when this
/// returns.
pub fn release(core: &Core, holding: &Holding, allowed: &Allowed, checked: &Checked) -> Result<(), Refusal> {
    let released =
        watch_change(core, holding, allowed, checked).and_then(|()| look_again(core, holding, allowed, checked));
    match &released {
        Ok(()) => fence::announce(core, holding),
        Err(refusal) => refused(holding, allowed.entry.clone(), refusal),
    }
    released
}

/// The money may go where this member's wallet does not look yet. It does before the share leaves.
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

/// What the log says as a share leaves. What for is said once.
fn share_left(decision: &Entry, logged: bool, time: u64) -> Entry {
    let detail = if logged { String::new() } else { decision.detail.clone() };
    Entry { time, kind: Kind::Signed, outcome: "share".to_owned(), detail, ..decision.clone() }
}

fn look_again(core: &Core, holding: &Holding, allowed: &Allowed, checked: &Checked) -> Result<(), Refusal> {
    // Its operator may have had reason to, since the session began.
    let (suspended, coordinator) = (holding.suspended(), allowed.facts.coordinator);
    if let Some(member) = [core.me(), coordinator].iter().find(|member| suspended.contains(member)) {
        return Err(Refusal::Suspended(super::peer_name(member)));
    }
    // What it pays itself is finished once it began unlocked, as by bitcoind. The share of now may be of another epoch,
    // and the coordinator no member in it.
    if coordinator != core.me() {
        let now = core.holding(&holding.wallet()).filter(|now| now.share().is_some()).ok_or(Refusal::Locked)?;
        if now.index_of(&coordinator).is_none() {
            return Err(Refusal::NoMember(super::peer_name(&coordinator)));
        }
    }
    holding.remembers()?;
    let unchanged = allowed.acceptable_at.is_some_and(|mark| core.chain().pool_mark() == Some(mark));
    if holding.guard().wants_acceptance() && !unchanged {
        acceptable(core, checked)?;
    }
    names::fits(holding, checked)?;
    let entry = allowed.is_news.then(|| share_left(&allowed.entry, allowed.logged, core.chain().now()));
    holding.guard().release(&facts(core, coordinator, checked), allowed.entry.time, entry.as_ref())?;
    // One wait for the disk, where what the policy reserves had to be written anyway. Of a decision that is not in the log,
    // the entry of now is the only one.
    let settled = if allowed.logged { holding.guard().settle_up_to(allowed.count) } else { holding.guard().settle() };
    settled.map_err(|error| Refusal::Storage(error.to_string()))?;
    let Some((name, txid)) = &checked.named else { return Ok(()) };
    match holding.remember_payment(name, *txid, &checked.own) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Refusal::OtherTransaction),
        Err(error) => Err(Refusal::Storage(error.to_string())),
    }
}

/// A request that this member refuses before it judges it: the log says who asked, for which transaction, and why not.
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

/// A request that this member allowed and coordinated has come to nothing: the log says why.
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

/// What would be decided, with nothing written: the verdict, or what stands before the policy.
pub fn would(core: &Core, holding: &Holding, coordinator: MemberId, checked: &Checked) -> Result<Verdict, Refusal> {
    let party = holding.index_of(&coordinator).ok_or_else(|| Refusal::NoMember(super::peer_name(&coordinator)))?;
    participant::ready_share(holding, &[core.me(), coordinator])?;
    participant::bans_beside(holding, &[party], &participant::sign_items(checked))?;
    ready(core, holding, checked)?;
    Ok(holding.guard().would(&facts(core, coordinator, checked), core.chain().now()))
}

/// Returns when what was decided is on the disk: for whoever has time for it before the share leaves, which waits for it.
pub fn settle(holding: &Holding) -> Result<(), Refusal> {
    holding.guard().settle().map_err(|error| Refusal::Storage(error.to_string()))
}

/// The signers of a session that is open here, by their names.
fn signers(core: &Core, session: Option<SessionId>) -> String {
    let signers = session.map(|id| core.sessions.signers(&id)).unwrap_or_default();
    signers.iter().map(super::peer_name).collect::<Vec<_>>().join(", ")
}

/// After the end: what was signed is in the log, by whom, and whether this member's mempool takes it as it is. Its
/// coordinator has the others try that, too.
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
    // This member has heard of the others through the coordinator alone.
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

/// The same for a transaction whose signatures were made in several ceremonies, each of which is in the log.
pub fn finished_in_parts(core: &Core, holding: &Holding, checked: &Checked, signatures: &[Signature]) {
    if let Some(tx) = finished(checked, signatures) {
        try_finished(core, holding, core.me(), &tx);
        sharing::finished(core, holding, &tx);
    }
}

/// What this member's mempool has against a finished transaction.
fn objection(tested: Tested) -> Option<String> {
    match tested {
        Tested::Accepted => None,
        Tested::ScriptsFail => Some("its scripts fail".to_owned()),
        Tested::MissingInputs => Some("it spends coins that are not there".to_owned()),
        // It came by another way already.
        Tested::Refused(reason) if THERE.iter().any(|there| reason.starts_with(there)) => None,
        Tested::Refused(reason) => Some(format!("refused by the mempool: {reason}")),
    }
}

/// Tries a finished transaction, unless its coordinator is suspended. What this member's mempool has against it is in
/// both logs.
pub fn try_finished(core: &Core, holding: &Holding, coordinator: MemberId, transaction: &Transaction) {
    if holding.suspended().contains(&coordinator) {
        return;
    }
    let Some(objection) = objection(tested(core, transaction)) else {
        // Its operator need not be asked any more.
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

/// The transaction as it goes out, if this ceremony made all that it wants.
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

/// Adds to the log; a failure is told to the operator and stops nothing that is done already.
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

/// The payments in words.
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
        // On one line, whatever is in it.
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

/// The transaction without what the dummy signatures put in; as a PSBT where sighash types let others change it.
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
