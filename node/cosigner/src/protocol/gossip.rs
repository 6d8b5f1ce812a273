//! Relays transactions between the members' mempools, and greets a member that has connected or opened a wallet.
//!
//! A relayed transaction is sent once, and the receiver's own mempool validates it. The lasting record of a wallet is
//! [`crate::protocol::replication`]'s.

pub mod payments;
pub mod without_facts;

use std::sync::Arc;

use bitcoin::consensus::encode::{deserialize, serialize};
use bitcoin::{OutPoint, Transaction};
use parking_lot::MutexGuard;
use tss_wallet::MemberId;

use crate::context::Context;
use crate::protocol::{address_lease, replication, rollback, suspension};
use crate::schema::rows;
use crate::share::deferred::DeferredTransactions;
use crate::share::epoch::EpochState;
use crate::wire::facts::Topic;
use crate::wire::refusal::Refusal;
use crate::wire::{Blob, Message, SessionHeader};

/// Sends the other members a transaction that is being broadcast.
pub fn announce(cx: &Context, share_state: &EpochState, transaction: &Transaction) {
    let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
    let message = Message::Sent(vec![Blob(serialize(transaction))]);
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
    if replication::replicates(cx, &member) {
        return replication::greet(cx, share_state, member);
    }
    payments::send(cx, share_state, [member]);
    without_facts::send_all(cx, share_state, member);
}

/// Submits transactions from another member to this node's mempool, which validates them like any others.
pub fn on_sent(cx: &Context, from: MemberId, header: &SessionHeader, transactions: &[Blob]) {
    let Some(share_state) = cx.shares.of_member(&header.wallet, &from) else { return };
    for transaction in transactions {
        let Ok(transaction) = deserialize::<Transaction>(&transaction.0) else { return };
        // The sender may not know yet that the transaction was abandoned.
        let abandonments = share_state.facts().versions(Topic::ABANDONED, transaction.compute_txid().as_ref());
        if abandonments.unwrap_or_default().is_empty() {
            submit_or_defer(cx, from, transaction, true);
        }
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
