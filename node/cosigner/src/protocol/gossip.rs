//! State gossip between the members of a wallet: unconfirmed payments and address labels. A member that was offline is
//! updated when it reconnects.
//!
//! Each update is sent once, without retransmission; a member that misses it gets it on the next connection. No update
//! has to be trusted: a transaction is validated by the receiver's own mempool, and a label refers to an address that
//! the receiver derives itself.

pub mod payments;

use std::sync::Arc;

use bitcoin::consensus::encode::{deserialize, serialize};
use bitcoin::{OutPoint, Transaction};
use parking_lot::MutexGuard;
use tss_wallet::MemberId;
use tss_wallet::wallet::keychain::KeyId;

use crate::context::Context;
use crate::context::config::Layout;
use crate::protocol::signing::authorize;
use crate::protocol::{address_lease, rollback, suspension};
use crate::schema::rows;
use crate::share::deferred::DeferredTransactions;
use crate::share::epoch::EpochState;
use crate::validate::request::LEASE_WINDOW;
use crate::wire::refusal::Refusal;
use crate::wire::{AddressLabel, Blob, Message, SessionHeader};

/// The maximum number of labels in one message.
const MAX_LABELS: usize = 500;
/// The maximum total size of the transactions in one message, in bytes.
const MAX_MESSAGE_BYTES: usize = 500_000;
/// The longest label that is gossiped, in bytes.
const MAX_LABEL_BYTES: usize = 1_000;

/// Sends the other members a transaction that is being broadcast.
pub fn announce(cx: &Context, share_state: &EpochState, transaction: &Transaction) {
    let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
    let message = Message::Sent(vec![Blob(serialize(transaction))]);
    for member in share_state.others().filter(|member| cx.peers.is_online(member)) {
        cx.peers.send(&header, 0, member, &message);
    }
}

/// Sends a fully signed transaction to the other members, which test it against their mempools. Skipped for embedded
/// co-signers, which share one mempool.
pub fn finished(cx: &Context, share_state: &EpochState, transaction: &Transaction) {
    if matches!(cx.layout, Layout::Embedded { .. }) {
        return;
    }
    let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
    let message = Message::Finished(Blob(serialize(transaction)));
    for member in share_state.others().filter(|member| cx.peers.is_online(member)) {
        cx.peers.send(&header, 0, member, &message);
    }
}

/// Handles a fully signed transaction from the member that coordinated it.
pub async fn on_finished(cx: &Context, from: MemberId, header: &SessionHeader, transaction: &Blob) {
    let share_state = cx.shares.of_member(&header.wallet, &from);
    if let Some((share_state, transaction)) = share_state.zip(deserialize(&transaction.0).ok()) {
        authorize::try_finished(cx, &share_state, from, &transaction).await;
    }
}

/// Sends an address label to the other members.
pub fn label(cx: &Context, share_state: &EpochState, label: AddressLabel) {
    if label.label.len() > MAX_LABEL_BYTES {
        tracing::warn!(
            wallet = share_state.name(),
            "A label of {} bytes is kept on this node only. Use at most {MAX_LABEL_BYTES} bytes to share a label with the \
             other members",
            label.label.len()
        );
        return;
    }
    let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
    let message = Message::Labels { fill: false, labels: vec![label] };
    for member in share_state.others().filter(|member| cx.peers.is_online(member)) {
        cx.peers.send(&header, 0, member, &message);
    }
}

/// After this node opens a wallet, asks the other members for missed updates and for their address high-water marks.
pub fn ask(cx: &Arc<Context>, share_state: &EpochState) {
    for member in share_state.others().filter(|member| cx.peers.is_online(member)) {
        cx.peers.send(
            &cx.peers.fresh_header(share_state.wallet(), share_state.epoch()),
            0,
            member,
            &Message::AskGossip,
        );
        cx.spawn(async move |cx| address_lease::exchange_status(cx, member).await);
    }
}

/// Handles a member that has opened a wallet, possibly from a backup: the two members exchange their state.
pub async fn on_ask(cx: &Arc<Context>, member: MemberId, header: &SessionHeader) {
    let known = cx.shares.of_member(&header.wallet, &member);
    let Some(share_state) = known.filter(|share_state| !share_state.suspended().contains(&member)) else { return };
    if cx.limits.may_ask_gossip(member) {
        send_state(cx, &share_state, member);
        address_lease::exchange_status(cx, member).await;
    }
}

/// Sends a member that has connected the updates it may have missed.
pub fn catch_up(cx: &Context, member: MemberId) {
    for share_state in cx.shares.all().iter().filter(|share_state| share_state.index_of(&member).is_some()) {
        send_state(cx, share_state, member);
    }
}

fn send_state(cx: &Context, share_state: &EpochState, member: MemberId) {
    rollback::return_replaced(cx, share_state, member);
    suspension::send_suspensions(cx, share_state, member);
    if let Some(ban) =
        rows::or_warn(share_state.db(), share_state.store().bans()).and_then(|bans| bans.get(&member).cloned())
    {
        cx.peers.send(
            &cx.peers.fresh_header(share_state.wallet(), share_state.epoch()),
            0,
            member,
            &Message::PairBanned(ban.epoch),
        );
    }
    payments::send(cx, share_state, [member]);
    let Some(host) = cx.host() else { return };
    let (wallet, epoch) = (share_state.wallet(), share_state.epoch());
    let transactions: Vec<Blob> = host.unconfirmed(wallet).iter().map(|tx| Blob(serialize(tx))).collect();
    for transactions in by_size(&transactions) {
        cx.peers.send(&cx.peers.fresh_header(wallet, epoch), 0, member, &Message::Sent(transactions.to_vec()));
    }
    let mut labels = host.labels(wallet);
    labels.retain(|label| label.label.len() <= MAX_LABEL_BYTES);
    for labels in labels.chunks(MAX_LABELS) {
        let message = Message::Labels { fill: true, labels: labels.to_vec() };
        cx.peers.send(&cx.peers.fresh_header(wallet, epoch), 0, member, &message);
    }
}

/// Submits transactions from another member to this node's mempool, which validates them like any others.
pub fn on_sent(cx: &Context, from: MemberId, header: &SessionHeader, transactions: &[Blob]) {
    if cx.shares.get(&header.wallet).is_none_or(|share_state| share_state.index_of(&from).is_none()) {
        return;
    }
    for transaction in transactions {
        let Ok(transaction) = deserialize::<Transaction>(&transaction.0) else { return };
        submit_or_defer(cx, from, transaction, true);
    }
}

pub(crate) fn submit_or_defer(cx: &Context, from: MemberId, transaction: Transaction, is_new: bool) {
    let Err(error) = cx.chain.submit(&transaction, true) else { return };
    if is_new {
        let txid = transaction.compute_txid();
        tracing::info!(%from, %txid, %error, "a transaction sent by another member is not in this mempool");
    }
    deferred(cx).keep(from, transaction, &error.0);
}

/// Retries the deferred transactions after the chain has grown, since the mempool may accept them now.
pub fn retry_deferred(cx: &Context) {
    let waiting = deferred(cx).take();
    for (from, transaction) in waiting {
        submit_or_defer(cx, from, transaction, false);
    }
}

fn deferred(cx: &Context) -> MutexGuard<'_, DeferredTransactions> {
    cx.deferred.lock()
}

/// Splits a list into parts that each fit in one message. A single transaction always gets a part, whatever its size.
fn by_size(mut transactions: &[Blob]) -> Vec<&[Blob]> {
    let mut parts = Vec::new();
    while !transactions.is_empty() {
        let mut bytes = 0;
        let fits = transactions.iter().take_while(|transaction| {
            bytes += transaction.0.len();
            bytes <= MAX_MESSAGE_BYTES
        });
        let (part, rest) = transactions.split_at(fits.count().max(1));
        parts.push(part);
        transactions = rest;
    }
    parts
}

/// Handles address labels from another member. With `fill`, only addresses that have no label here are labelled.
pub fn on_labels(cx: &Context, from: MemberId, header: &SessionHeader, fill: bool, labels: &[AddressLabel]) {
    let known = cx.shares.of_member(&header.wallet, &from);
    let Some(share_state) = known.filter(|share_state| !share_state.suspended().contains(&from)) else { return };
    // Accept labels only for addresses that could have been handed out.
    let marks = share_state.leases().high_water_marks();
    let is_near = |key: &KeyId| {
        let mark = marks.iter().find(|(chain, _)| *chain == key.chain).map_or(0, |(_, mark)| *mark);
        key.index < mark.saturating_add(LEASE_WINDOW)
    };
    let fits = |label: &AddressLabel| label.label.len() <= MAX_LABEL_BYTES && is_near(&label.key);
    if labels.len() > MAX_LABELS || !labels.iter().all(fits) {
        tracing::warn!(%from, "labels dropped");
        return;
    }
    if let Some(host) = cx.host() {
        host.labels_received(header.wallet, labels, fill);
    }
}

/// Refuses a payment that spends a coin already spent by another payment, and sends that other payment to the
/// coordinator, which has not seen it.
pub fn refuse_spent(cx: &Context, share_state: &EpochState, by: MemberId, inputs: &[OutPoint]) -> Option<Refusal> {
    let host = cx.host()?;
    for (position, coin) in inputs.iter().enumerate() {
        let Some(spender) = host.spender(share_state.wallet(), coin) else { continue };
        // A transaction that has left the mempool may have been abandoned at the coordinator and must not be revived.
        if by != cx.me() && cx.chain().mempool_transaction(&spender.compute_txid()).is_some() {
            let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
            cx.peers.send(&header, 0, by, &Message::Sent(vec![Blob(serialize(&spender))]));
        }
        // The number of inputs of a transaction fits in a `u32`.
        return Some(Refusal::CoinTaken(position as u32));
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn transactions_are_cut_into_messages_by_their_size() {
        let sizes = |list: &[usize]| list.iter().map(|size| Blob(vec![0; *size])).collect::<Vec<Blob>>();
        let cut = |list: &[usize]| by_size(&sizes(list)).iter().map(|part| part.len()).collect::<Vec<usize>>();
        assert_eq!(cut(&[]), [0; 0]);
        assert_eq!(cut(&[10, 20, 30]), [3]);
        assert_eq!(cut(&[400_000, 100_000, 1]), [2, 1]);
        assert_eq!(cut(&[600_000, 600_000]), [1, 1]);
    }
}
