//! Gossip with members of releases that do not replicate facts: labels of receiving addresses, and mempool transactions.
//!
//! Such a member is sent each new label once, and everything again when it connects.

use bitcoin::consensus::encode::serialize;
use keyless_signer::validate::request::LEASE_WINDOW;
use tss_wallet::MemberId;
use tss_wallet::wallet::keychain::KeyId;

use crate::context::host::HostSlot;
use crate::protocol::replication::replicates;
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::wire::{AddressLabel, Blob, Message, SessionHeader};

/// The maximum number of labels in one message.
const MAX_LABELS: usize = 500;
/// The maximum total size of the transactions in one message, in bytes.
const MAX_MESSAGE_BYTES: usize = 500_000;
/// The longest label that these members accept, in bytes.
const MAX_LABEL_BYTES: usize = 1_000;

/// Sends them an address label.
pub fn send_label(peers: &Messenger, share_state: &EpochState, label: impl Fn() -> Option<AddressLabel>) {
    for member in share_state.others().filter(|member| peers.is_online(member) && !replicates(peers, member)) {
        let Some(label) = label() else { return };
        if label.label.len() > MAX_LABEL_BYTES {
            return tracing::warn!(
                wallet = share_state.name(),
                "A label of {} bytes does not reach members of earlier releases. Upgrade them, or use at most \
                 {MAX_LABEL_BYTES} bytes",
                label.label.len()
            );
        }
        let header = peers.fresh_header(share_state.wallet(), share_state.epoch());
        peers.send(&header, 0, member, &Message::Labels { fill: false, labels: vec![label] });
    }
}

/// Sends one of them all labels and mempool transactions.
pub(super) fn send_all(peers: &Messenger, host: &HostSlot, share_state: &EpochState, member: MemberId) {
    let Some(host) = host.get() else { return };
    let (wallet, epoch) = (share_state.wallet(), share_state.epoch());
    let transactions: Vec<Blob> = host.unconfirmed(wallet).iter().map(|tx| Blob(serialize(tx))).collect();
    for transactions in by_size(&transactions) {
        peers.send(&peers.fresh_header(wallet, epoch), 0, member, &Message::Sent(transactions.to_vec()));
    }
    let mut labels = host.labels(wallet);
    labels.retain(|label| label.label.len() <= MAX_LABEL_BYTES);
    for labels in labels.chunks(MAX_LABELS) {
        let message = Message::Labels { fill: true, labels: labels.to_vec() };
        peers.send(&peers.fresh_header(wallet, epoch), 0, member, &message);
    }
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
pub fn on_labels(
    shares: &Shares,
    host: &HostSlot,
    from: MemberId,
    header: &SessionHeader,
    fill: bool,
    labels: &[AddressLabel],
) {
    let known = shares.of_member(&header.wallet, &from);
    let Some(share_state) = known.filter(|share_state| !share_state.suspended().contains(&from)) else { return };
    // Accept labels only for addresses that could have been handed out.
    let marks = share_state.leases().high_water_marks();
    let is_near = |key: &KeyId| {
        let mark = marks.iter().find(|(chain, _)| *chain == key.chain).map_or(0, |(_, mark)| *mark);
        key.index < mark.saturating_add(LEASE_WINDOW)
    };
    let fits = |label: &AddressLabel| label.label.len() <= MAX_LABEL_BYTES && is_near(&label.key);
    if labels.len() > MAX_LABELS || !labels.iter().all(fits) {
        tracing::warn!(
            %from,
            "a member's labels were dropped: too many, too long, or for addresses that were never leased"
        );
        return;
    }
    if let Some(host) = host.get() {
        host.labels_received(header.wallet, from, labels, fill);
    }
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
