//! State gossip between the members of a wallet: unconfirmed payments, address labels, and operator suspensions. A
//! member that was offline is updated when it reconnects.
//!
//! Each update is sent once, without retransmission; a member that misses it gets it on the next connection. No update
//! has to be trusted: a transaction is validated by the receiver's own mempool, a label refers to an address that the
//! receiver derives itself, and a suspension is only shown to operators and binds no other member.

pub mod payments;

use std::sync::Arc;

use bitcoin::consensus::encode::{deserialize, serialize};
use bitcoin::{OutPoint, Transaction};
use parking_lot::MutexGuard;
use tss_wallet::MemberId;
use tss_wallet::audit::{self, Entry};
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::wallet::keychain::KeyId;

use crate::context::Core;
use crate::context::config::Layout;
use crate::error::state::HoldingError;
use crate::protocol::signing::authorize;
use crate::protocol::{address_lease, reshare, rollback};
use crate::schema::rows;
use crate::share::deferred::Unplaced;
use crate::share::epoch::Holding;
use crate::validate::request::LEASE_WINDOW;
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{AddressLabel, Blob, Message, Topic};

/// The maximum number of labels in one message.
const MAX_LABELS: usize = 500;
/// The maximum total size of the transactions in one message, in bytes.
const MAX_MESSAGE_BYTES: usize = 500_000;
/// The longest label that is gossiped, in bytes.
const MAX_LABEL_BYTES: usize = 1_000;

/// Sends the other members a transaction that is being broadcast.
pub fn announce(core: &Core, holding: &Holding, transaction: &Transaction) {
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    let message = Message::Sent(vec![Blob(serialize(transaction))]);
    for member in holding.others().filter(|member| core.peers.is_online(member)) {
        core.peers.send(&topic, 0, member, &message);
    }
}

/// Sends a fully signed transaction to the other members, which test it against their mempools. Skipped for embedded
/// co-signers, which share one mempool.
pub fn finished(core: &Core, holding: &Holding, transaction: &Transaction) {
    if matches!(core.layout, Layout::Embedded { .. }) {
        return;
    }
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    let message = Message::Finished(Blob(serialize(transaction)));
    for member in holding.others().filter(|member| core.peers.is_online(member)) {
        core.peers.send(&topic, 0, member, &message);
    }
}

/// Handles a fully signed transaction from the member that coordinated it.
pub async fn finished_by(core: &Core, from: MemberId, topic: &Topic, transaction: &Blob) {
    let holding = core.shares.of_member(&topic.wallet, &from);
    if let Some((holding, transaction)) = holding.zip(deserialize(&transaction.0).ok()) {
        authorize::try_finished(core, &holding, from, &transaction).await;
    }
}

/// Sends an address label to the other members.
pub fn label(core: &Core, holding: &Holding, label: AddressLabel) {
    if label.label.len() > MAX_LABEL_BYTES {
        return;
    }
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    let message = Message::Labels { fill: false, labels: vec![label] };
    for member in holding.others().filter(|member| core.peers.is_online(member)) {
        core.peers.send(&topic, 0, member, &message);
    }
}

/// Suspends a member for the given reason, or resumes it if the reason is `None`. The change is stored and in the audit
/// log before the other members are notified and before this returns.
pub fn suspend(core: &Core, holding: &Holding, member: MemberId, reason: Option<&str>) -> Result<(), HoldingError> {
    holding.suspend(member, reason)?;
    if reason.is_some() {
        reshare::end_those_with(core, holding.wallet(), &member);
    }
    core.limits.forgive(holding.wallet());
    holding.guard().log(&Entry {
        time: core.chain().now(),
        kind: audit::Kind::Suspension,
        request: None,
        session: None,
        member: Some(member),
        txid: None,
        outcome: if reason.is_some() { "suspend" } else { "resume" }.to_owned(),
        detail: reason.unwrap_or_default().to_owned(),
    })?;
    holding.guard().settle()?;
    rollback::announce(core, holding);
    for other in holding.others().filter(|other| core.peers.is_online(other)) {
        tell_suspensions(core, holding, other);
    }
    Ok(())
}

fn tell_suspensions(core: &Core, holding: &Holding, member: MemberId) {
    let entries = holding.guard().head().entries;
    let message = Message::Suspensions { entries, members: holding.suspended().into_iter().collect() };
    core.peers.send(&core.peers.fresh_topic(holding.wallet(), holding.epoch()), 0, member, &message);
}

/// Handles another member's list of the members that its operator has suspended.
pub fn suspensions_by(core: &Core, from: MemberId, topic: &Topic, entries: u64, members: &[MemberId]) {
    let Some(holding) = core.shares.of_member(&topic.wallet, &from) else { return };
    if members.len() > MAX_MEMBERS {
        tracing::warn!(%from, "suspensions dropped");
        return;
    }
    for (member, suspended) in holding.suspensions().told_suspended(&holding.public().roster, from, entries, members) {
        let (wallet, by, member) = (holding.name(), peer_name(&from), peer_name(&member));
        tracing::warn!(wallet, by, member, suspended, "suspension by another operator; it binds nobody here");
    }
}

/// After this node opens a wallet, asks the other members for missed updates and for their address high-water marks.
pub fn ask(core: &Arc<Core>, holding: &Holding) {
    for member in holding.others().filter(|member| core.peers.is_online(member)) {
        core.peers.send(&core.peers.fresh_topic(holding.wallet(), holding.epoch()), 0, member, &Message::AskNews);
        core.spawn(async move |core| address_lease::compare_marks(core, member).await);
    }
}

/// Handles a member that has opened a wallet, possibly from a backup: the two members exchange their state.
pub async fn news_for(core: &Arc<Core>, member: MemberId, topic: &Topic) {
    let known = core.shares.of_member(&topic.wallet, &member);
    let Some(holding) = known.filter(|holding| !holding.suspended().contains(&member)) else { return };
    if core.limits.may_ask_news(member) {
        tell(core, &holding, member);
        address_lease::compare_marks(core, member).await;
    }
}

/// Sends a member that has connected the updates it may have missed.
pub fn catch_up(core: &Core, member: MemberId) {
    for holding in core.shares.holdings().iter().filter(|holding| holding.index_of(&member).is_some()) {
        tell(core, holding, member);
    }
}

fn tell(core: &Core, holding: &Holding, member: MemberId) {
    rollback::give_back(core, holding, member);
    tell_suspensions(core, holding, member);
    if let Some(ban) = rows::or_warn(holding.db(), holding.store().bans()).and_then(|bans| bans.get(&member).cloned()) {
        core.peers.send(
            &core.peers.fresh_topic(holding.wallet(), holding.epoch()),
            0,
            member,
            &Message::Apart(ban.epoch),
        );
    }
    payments::tell(core, holding, [member]);
    let Some(host) = core.host() else { return };
    let (wallet, epoch) = (holding.wallet(), holding.epoch());
    let transactions: Vec<Blob> = host.unconfirmed(wallet).iter().map(|tx| Blob(serialize(tx))).collect();
    for transactions in by_size(&transactions) {
        core.peers.send(&core.peers.fresh_topic(wallet, epoch), 0, member, &Message::Sent(transactions.to_vec()));
    }
    let mut labels = host.labels(wallet);
    labels.retain(|label| label.label.len() <= MAX_LABEL_BYTES);
    for labels in labels.chunks(MAX_LABELS) {
        let message = Message::Labels { fill: true, labels: labels.to_vec() };
        core.peers.send(&core.peers.fresh_topic(wallet, epoch), 0, member, &message);
    }
}

/// Submits transactions from another member to this node's mempool, which validates them like any others.
pub fn sent_by(core: &Core, from: MemberId, topic: &Topic, transactions: &[Blob]) {
    if core.shares.holding(&topic.wallet).is_none_or(|holding| holding.index_of(&from).is_none()) {
        return;
    }
    for transaction in transactions {
        let Ok(transaction) = deserialize::<Transaction>(&transaction.0) else { return };
        place(core, from, transaction, true);
    }
}

pub(crate) fn place(core: &Core, from: MemberId, transaction: Transaction, is_new: bool) {
    let Err(error) = core.chain.submit(&transaction, true) else { return };
    if is_new {
        let txid = transaction.compute_txid();
        tracing::info!(%from, %txid, %error, "a transaction sent by another member is not in this mempool");
    }
    unplaced(core).keep(from, transaction, &error.0);
}

/// Retries the deferred transactions after the chain has grown, since the mempool may accept them now.
pub fn place_again(core: &Core) {
    let waiting = unplaced(core).take();
    for (from, transaction) in waiting {
        place(core, from, transaction, false);
    }
}

fn unplaced(core: &Core) -> MutexGuard<'_, Unplaced> {
    core.unplaced.lock()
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
pub fn labels_by(core: &Core, from: MemberId, topic: &Topic, fill: bool, labels: &[AddressLabel]) {
    let known = core.shares.of_member(&topic.wallet, &from);
    let Some(holding) = known.filter(|holding| !holding.suspended().contains(&from)) else { return };
    // Accept labels only for addresses that could have been handed out.
    let marks = holding.leases().marks();
    let is_near = |key: &KeyId| {
        let mark = marks.iter().find(|(chain, _)| *chain == key.chain).map_or(0, |(_, mark)| *mark);
        key.index < mark.saturating_add(LEASE_WINDOW)
    };
    let fits = |label: &AddressLabel| label.label.len() <= MAX_LABEL_BYTES && is_near(&label.key);
    if labels.len() > MAX_LABELS || !labels.iter().all(fits) {
        tracing::warn!(%from, "labels dropped");
        return;
    }
    if let Some(host) = core.host() {
        host.labelled(topic.wallet, labels, fill);
    }
}

/// Refuses a payment that spends a coin already spent by another payment, and sends that other payment to the
/// coordinator, which has not seen it.
pub fn refuse_spent(core: &Core, holding: &Holding, by: MemberId, inputs: &[OutPoint]) -> Option<Refusal> {
    let host = core.host()?;
    for (position, coin) in inputs.iter().enumerate() {
        let Some(spender) = host.spender(holding.wallet(), coin) else { continue };
        // A transaction that has left the mempool may have been abandoned at the coordinator and must not be revived.
        if by != core.me() && core.chain().mempool_transaction(&spender.compute_txid()).is_some() {
            let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
            core.peers.send(&topic, 0, by, &Message::Sent(vec![Blob(serialize(&spender))]));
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
