//! Relays transactions between the members' mempools, and greets a member that has connected or opened a wallet.
//!
//! A relayed transaction is sent once, and the receiver's own mempool validates it. The lasting record of a wallet is
//! [`crate::protocol::replication`]'s.

pub mod payments;
pub mod without_facts;

use bitcoin::consensus::encode::{deserialize, serialize};
use bitcoin::{OutPoint, Transaction};
use parking_lot::Mutex;
use tss_wallet::MemberId;

use crate::context::config::Settings;
use crate::context::host::HostSlot;
use crate::context::parts::Gossip;
use crate::env::Chain;
use crate::protocol::{address_lease, replication, rollback, suspension};
use crate::schema::rows;
use crate::session::messenger::Messenger;
use crate::share::deferred::DeferredTransactions;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::wire::facts::Topic;
use crate::wire::refusal::Refusal;
use crate::wire::{Blob, Message, SessionHeader};

/// Sends the other members a transaction that is being broadcast.
pub fn announce(peers: &Messenger, share_state: &EpochState, transaction: &Transaction) {
    let header = peers.fresh_header(share_state.wallet(), share_state.epoch());
    let message = Message::Sent(vec![Blob(serialize(transaction))]);
    for member in share_state.others().filter(|member| peers.is_online(member)) {
        peers.send(&header, 0, member, &message);
    }
}

/// After this node opens a wallet, asks the other members for missed updates and for their address high-water marks.
pub fn ask(cx: Gossip<'_>, share_state: &EpochState) {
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
pub async fn on_ask(cx: Gossip<'_>, member: MemberId, header: &SessionHeader) {
    let known = cx.shares.of_member(&header.wallet, &member);
    let Some(share_state) = known.filter(|share_state| !share_state.suspended().contains(&member)) else { return };
    if cx.limits.may_ask_gossip(member) {
        send_state(cx.settings, cx.peers, cx.host, &share_state, member);
        address_lease::exchange_status(cx, member).await;
    }
}

/// Sends a member that has connected the updates it may have missed.
pub fn catch_up(cx: Gossip<'_>, member: MemberId) {
    for share_state in cx.shares.all().iter().filter(|share_state| share_state.index_of(&member).is_some()) {
        send_state(cx.settings, cx.peers, cx.host, share_state, member);
    }
}

fn send_state(settings: &Settings, peers: &Messenger, host: &HostSlot, share_state: &EpochState, member: MemberId) {
    rollback::return_replaced(peers, share_state, member);
    suspension::send_suspensions(peers, share_state, member);
    if let Some(ban) =
        rows::or_warn(share_state.db(), share_state.store().bans()).and_then(|bans| bans.get(&member).cloned())
    {
        peers.send(
            &peers.fresh_header(share_state.wallet(), share_state.epoch()),
            0,
            member,
            &Message::PairBanned(ban.epoch),
        );
    }
    if replication::replicates(peers, &member) {
        return replication::greet(settings, peers, share_state, member);
    }
    payments::send(peers, share_state, [member]);
    without_facts::send_all(peers, host, share_state, member);
}

/// Submits transactions from another member to this node's mempool, which validates them like any others.
pub fn on_sent(
    chain: &dyn Chain,
    shares: &Shares,
    deferred: &Mutex<DeferredTransactions>,
    from: MemberId,
    header: &SessionHeader,
    transactions: &[Blob],
) {
    let Some(share_state) = shares.of_member(&header.wallet, &from) else { return };
    for transaction in transactions {
        let Ok(transaction) = deserialize::<Transaction>(&transaction.0) else { return };
        // The sender may not know yet that the transaction was abandoned.
        let abandonments = share_state.facts().versions(Topic::ABANDONED, transaction.compute_txid().as_ref());
        if abandonments.unwrap_or_default().is_empty() {
            submit_or_defer(chain, deferred, from, transaction, true);
        }
    }
}

pub(crate) fn submit_or_defer(
    chain: &dyn Chain,
    deferred: &Mutex<DeferredTransactions>,
    from: MemberId,
    transaction: Transaction,
    is_new: bool,
) {
    let Err(error) = chain.submit(&transaction, true) else { return };
    if is_new {
        let txid = transaction.compute_txid();
        tracing::info!(%from, %txid, %error, "the mempool did not accept a transaction relayed by another member");
    }
    deferred.lock().keep(from, transaction, &error.0);
}

/// Retries the deferred transactions after the chain has grown, since the mempool may accept them now.
pub fn retry_deferred(chain: &dyn Chain, deferred: &Mutex<DeferredTransactions>) {
    let waiting = deferred.lock().take();
    for (from, transaction) in waiting {
        submit_or_defer(chain, deferred, from, transaction, false);
    }
}

/// Refuses a payment that spends a coin already spent by another payment, and sends that other payment to the
/// coordinator, which has not seen it.
pub fn refuse_spent(
    chain: &dyn Chain,
    peers: &Messenger,
    host: &HostSlot,
    share_state: &EpochState,
    by: MemberId,
    inputs: &[OutPoint],
) -> Option<Refusal> {
    let host = host.get()?;
    for (position, coin) in inputs.iter().enumerate() {
        let Some(spender) = host.spender(share_state.wallet(), coin) else { continue };
        // A transaction that has left the mempool may have been abandoned at the coordinator and must not be revived.
        if by != peers.me() && chain.mempool_transaction(&spender.compute_txid()).is_some() {
            let header = peers.fresh_header(share_state.wallet(), share_state.epoch());
            peers.send(&header, 0, by, &Message::Sent(vec![Blob(serialize(&spender))]));
        }
        // The number of inputs of a transaction fits in a `u32`.
        return Some(Refusal::CoinTaken(position as u32));
    }
    None
}
