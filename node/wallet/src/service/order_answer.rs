//! Builds the result of `getpayment`: a state, and the next step in words.

use bitcoin::{Address, OutPoint, Txid};
use keyless_api::error::{Needs, Reason};
use keyless_api::orders::{Order, OrderState};
use keyless_api::payments::Output;
use keyless_cosigner::error::MissingList;
use keyless_cosigner::peer_name;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;
use tss_wallet::{MemberId, SessionId};

use crate::errors::{reason_of_absence, reason_of_ending};
use crate::payments::order::finding::Finding;
use crate::payments::order::treasury::Holding;
use crate::payments::order::verdict::{LastFailure, Site, Verdict};
use crate::payments::record::current::invoice_of;
use crate::service::obstacles;

const DECIDE: &str = "A person must decide whether the order is paid. Until then, do not refund it or use a new key.";

pub(super) fn of(holdings: &[Holding], key_digest: &[u8; 32], verdict: Verdict) -> Order {
    let (holding, wallet) = match &verdict.site {
        Site::Held(0) => (holdings.first(), None),
        Site::Held(position) => (holdings.get(*position), holdings.get(*position).map(|other| other.name.clone())),
        Site::Other(name) => (None, Some(name.clone())),
    };

    let mut order = Order { wallet: wallet.clone(), ..describe(&verdict, wallet.as_deref().unwrap_or_default()) };
    if let Some(holding) = holding.filter(|_| order.state == OrderState::InProgress) {
        add_progress(&mut order, holding, key_digest, &verdict);
    }
    if let Some(payments) = holding.and_then(|holding| holding.payments.as_ref()) {
        add_transaction(&mut order, &payments.payer().ledger.lock(), &verdict.finding);
    }
    order
}

/// Adds what the ledger knows of the order's transaction.
fn add_transaction(order: &mut Order, wallet: &Wallet, finding: &Finding) {
    let Some(record) = finding.txid().and_then(|txid| wallet.ledger().get(&txid)) else { return };
    for (script, amount) in invoice_of(wallet, &record.tx).payments() {
        let address = Address::from_script(script, wallet.network()).ok().map(|address| address.to_string());
        order.payments.push(Output { address, script: script.to_hex_string(), amount });
    }

    // The payment may be in a block that this node has yet to get back, so advice to cancel it would mislead.
    let seems_unconfirmed =
        matches!(finding, Finding::Pending { .. } | Finding::Evicted { .. } | Finding::Abandoned { .. });
    if let Some(height) = wallet.gaps().replay_until().filter(|_| seems_unconfirmed) {
        order.message = format!(
            "The payment may already be confirmed: this node has lost blocks in a crash, or is rebuilding its chain. Ask \
             again once it is back at height {height}, or ask another member."
        );
        return;
    }

    // `bumpfee` and `cancelpayment` refuse a transaction whose parent is missing too, or that has a child.
    if !matches!(finding, Finding::Evicted { .. } | Finding::Abandoned { cancellation: None, .. }) {
        return;
    }
    let first = first_missing_ancestor(wallet, record).txid;
    let mut outputs = (0..).take(record.tx.output.len()).map(|vout| OutPoint::new(record.txid, vout));
    if first != record.txid || outputs.any(|coin| wallet.ledger().is_spent(coin)) {
        order.message = format!(
            "The payment is one of a chain of payments that this node's mempool lacks, but it can still confirm. To make the \
             order void, run abandontransaction {first}, and then cancelpayment {first}. That cancels the whole chain."
        );
        order.txids = hex(&[first]);
    }
}

/// Follows the wallet's own payments back for as long as they are in no block and not in the mempool.
fn first_missing_ancestor<'a>(wallet: &'a Wallet, mut record: &'a TxRecord) -> &'a TxRecord {
    let ledger = wallet.ledger();
    let is_missing = |parent: &&TxRecord| {
        !parent.is_confirmed() && !parent.in_mempool() && ledger.is_from_me(&parent.tx, wallet.keys())
    };
    while let Some(parent) =
        record.tx.input.iter().filter_map(|input| ledger.get(&input.previous_output.txid)).find(is_missing)
    {
        record = parent;
    }
    record
}

fn describe(verdict: &Verdict, wallet: &str) -> Order {
    use OrderState::{Abandoned, Confirmed, Conflicted, Evicted, Failed, InProgress, Pending, Unknown, Void};

    match &verdict.finding {
        Finding::Confirmed { txid, confirmations } => {
            paying(Order::new(Confirmed, "The order is paid."), txid, *confirmations)
        }
        Finding::Pending { txid } => {
            paying(Order::new(Pending, "The payment waits for a block.").needing(Needs::Block), txid, 0)
        }
        Finding::Evicted { txid } => {
            let message = format!(
                "The payment is not in this node's mempool, but can still confirm. To speed it up, run: bumpfee {txid}. To make \
                 the order void, run: cancelpayment {txid}"
            );
            paying(Order::new(Evicted, message).needing(Needs::Block), txid, 0)
        }
        Finding::Abandoned { txid, cancellation } => {
            let message = match cancellation {
                None => format!(
                    "The payment is abandoned, but a miner can still confirm it. To pay the order, repeat the call under the \
                     same key. To make the order void, run: cancelpayment {txid}"
                ),
                Some(by) => format!(
                    "The replacement that cancelpayment has made is abandoned, so a miner can still confirm the payment. To \
                     make the order void, run: bumpfee {by}"
                ),
            };
            let order = Order::new(Abandoned, message).because(Reason::MayStillBePaid).needing(Needs::Person);
            Order { txids: hex(cancellation.as_slice()), ..paying(order, txid, 0) }
        }
        Finding::InProgress { members } => {
            Order { members: names(members), ..Order::new(InProgress, "The order is being paid. Ask again later.") }
        }
        Finding::Conflicted { by, is_cancellation } => {
            let message = format!(
                "{}. The order can be void once that has six confirmations. Until then, the payment can still confirm.",
                conflict(by, *is_cancellation)
            );
            let order = Order::new(Conflicted, message).because(conflict_reason(*is_cancellation));
            Order { txids: hex(by), ..order.needing(Needs::Block) }
        }
        Finding::HalfSigned { coin } => {
            let coin = coin.map_or_else(|| "one of its coins".to_owned(), |coin| format!("its coin {coin}"));
            let message = format!(
                "{} A member has released a partial signature, so the payment may still be completed. To pay the order, repeat \
                 the call under the same key. To make the order void, spend {coin} back to the wallet with sendall.",
                ending(verdict)
            );
            let (reason, needs) = last_cause(verdict).unwrap_or((Reason::MayStillBePaid, Needs::Retry));
            Order::new(Failed, message).because(reason).needing(needs)
        }
        Finding::Unknown { is_complete, reported } => {
            let message = if *is_complete {
                "No member knows this key. Send the call under it.".to_owned()
            } else if verdict.absent.is_empty() {
                "No member of this wallet knows this key. Repeating the call is safe.".to_owned()
            } else {
                format!("No member that has answered knows this key. {} Repeating the call is safe.", absence(verdict))
            };
            Order { txids: hex(reported.as_slice()), members: absent(verdict), ..Order::new(Unknown, message) }
                .needing(Needs::Retry)
        }
        Finding::Absent => absent_members(verdict),
        Finding::CatchingUp => {
            let message =
                "No payment is known, but this member is still catching up. Ask again later, or ask another member.";
            Order::new(Failed, message).because(Reason::CatchingUp).needing(Needs::Retry)
        }
        Finding::Unchecked { holders, unheard } => {
            let message = format!(
                "No payment is known, but this member cannot check the wallet \"{wallet}\" of the same treasury. Ask a member \
                 that holds it: {}.",
                names(holders).join(", ")
            );
            let (reason, needs) =
                if unheard.is_empty() { (Reason::NoShare, Needs::Person) } else { (Reason::Offline, Needs::Retry) };
            let members = names(if unheard.is_empty() { holders } else { unheard });
            Order { members, ..Order::new(Failed, message).because(reason).needing(needs) }
        }
        Finding::Altered { by } => {
            let cause = format!("The payment was replaced by {by}, which does not pay the order in full.");
            undecided(Reason::Conflicted, &cause, &[*by], &[])
        }
        Finding::Uncorroborated { txid, witnesses } => {
            let cause = format!(
                "{txid} may be the payment of this key, but too few members remember signing it under the key. Compare it with \
                 the order, by gettransaction."
            );
            undecided(Reason::MayStillBePaid, &cause, &[*txid], witnesses)
        }
        Finding::Substituted { by } => {
            let cause = format!(
                "No payment under this key is known to stand, but a recipient of the order is paid by {}, perhaps in its place.",
                hex(by).join(", ")
            );
            undecided(Reason::Conflicted, &cause, by, &[])
        }
        Finding::Elsewhere { holders } => {
            let cause = format!(
                "The key was used in the wallet \"{wallet}\" of the same treasury, which is not loaded here. Run getpayment where \
                 that wallet is loaded. It is held by {}.",
                names(holders).join(", ")
            );
            undecided(Reason::MayStillBePaid, &cause, &[], holders)
        }
        Finding::Unvouched { members } => {
            let cause = format!(
                "No payment under this key is known to stand, but these members cannot vouch for that, because they were \
                 repaired, restored or rolled back around the order's time, or are suspended: {}.",
                names(members).join(", ")
            );
            undecided(Reason::MayStillBePaid, &cause, &[], members)
        }
        Finding::Void { by, was_signed, is_cancellation } => {
            let (cause, reason) = if *was_signed {
                (format!("{}.", conflict(by, *is_cancellation)), Some(conflict_reason(*is_cancellation)))
            } else {
                (ending(verdict), last_cause(verdict).map(|(reason, _)| reason))
            };
            let message = format!(
                "{cause} No transaction of this key has confirmed or can confirm. Refund the order or pay it under a new key, and \
                 never send this key again."
            );
            Order { txids: hex(by), reason: reason.map(|it| it.name().to_owned()), ..Order::new(Void, message) }
        }
    }
}

fn paying(order: Order, txid: &Txid, confirmations: u32) -> Order {
    Order { txid: Some(txid.to_string()), confirmations: Some(confirmations), ..order }
}

fn undecided(reason: Reason, cause: &str, txids: &[Txid], members: &[MemberId]) -> Order {
    let order = Order::new(OrderState::Undecided, format!("{cause} {DECIDE}")).because(reason).needing(Needs::Person);
    Order { txids: hex(txids), members: names(members), ..order }
}

fn absent_members(verdict: &Verdict) -> Order {
    let reasons = verdict.absent.iter().map(|missing| reason_of_absence(&missing.why));
    let of_absence = reasons.max_by_key(|reason| reason.needs() == Needs::Person).unwrap_or(Reason::Offline);

    // A program that is told to retry would ask the operators again for what they have rejected.
    let refusal = last_cause(verdict).filter(|(_, needs)| *needs == Needs::Person);
    let (reason, needs) = refusal.unwrap_or((of_absence, of_absence.needs()));

    let message = format!(
        "No payment under this key is known to stand, but the order is void only once every member has answered. {} Bring each \
         such member back, or suspend one that is lost.",
        absence(verdict)
    );
    Order { members: absent(verdict), ..Order::new(OrderState::Failed, message).because(reason).needing(needs) }
}

fn add_progress(order: &mut Order, holding: &Holding, key_digest: &[u8; 32], verdict: &Verdict) {
    let request = verdict.request.as_ref().filter(|request| request.state.is_waiting());
    order.request = request.map(|request| SessionId(request.id).to_string());
    order.obstacle = request.and_then(|request| obstacles::of_record(&holding.keys, request));

    let Some(payments) = &holding.payments else { return };
    let Some(entry) = payments.payer().table.open_under(key_digest) else { return };
    order.session = entry.payment.is_listed.then(|| entry.payment.id.to_string());
    order.obstacle = obstacles::of_session(&holding.keys, payments, entry.payment.id).or(order.obstacle.take());
}

/// The reason and the need of the last call that has failed. Another member's words count only if this release knows them.
fn last_cause(verdict: &Verdict) -> Option<(Reason, Needs)> {
    let Some(LastFailure { failure, .. }) = &verdict.last_failure else {
        let reason = reason_of_ending(verdict.request.as_ref()?.state.ending()?);
        return Some((reason, reason.needs()));
    };

    let reason = failure.reason.as_deref().and_then(Reason::named).unwrap_or(Reason::Failed);
    let named =
        [Needs::Retry, Needs::Block, Needs::Person].into_iter().find(|it| Some(it.name()) == failure.needs.as_deref());
    Some((reason, named.unwrap_or(reason.needs())))
}

/// How the last call has ended, as a sentence.
fn ending(verdict: &Verdict) -> String {
    match (&verdict.last_failure, last_cause(verdict)) {
        (Some(LastFailure { message: Some(message), .. }), _) => {
            format!("The last call has failed with \"{message}\".")
        }
        (Some(LastFailure { member, .. }), Some((reason, _))) => {
            format!("The last call has failed on {}, with the reason {}.", peer_name(member), reason.name())
        }
        _ => "The last call has ended without a payment.".to_owned(),
    }
}

fn conflict(by: &[Txid], is_cancellation: bool) -> String {
    match (hex(by).join(", "), is_cancellation) {
        (by, _) if by.is_empty() => "Another transaction conflicts with an ancestor of the payment".to_owned(),
        (by, true) => format!("The payment was cancelled by {by}"),
        (by, false) => format!("The payment has lost a coin to {by}"),
    }
}

const fn conflict_reason(is_cancellation: bool) -> Reason {
    if is_cancellation { Reason::Cancelled } else { Reason::Conflicted }
}

fn absence(verdict: &Verdict) -> String {
    format!("Missing: {}.", MissingList(verdict.absent.clone()))
}

fn absent(verdict: &Verdict) -> Vec<String> {
    verdict.absent.iter().map(|missing| peer_name(&missing.member)).collect()
}

fn names(members: &[MemberId]) -> Vec<String> {
    members.iter().map(peer_name).collect()
}

fn hex(txids: &[Txid]) -> Vec<String> {
    txids.iter().map(Txid::to_string).collect()
}
