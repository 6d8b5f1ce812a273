//! How far a single member's claims about a wallet are trusted: keys, epochs, addresses and address labels.

use std::sync::{Arc, Mutex};

use bitcoin::ScriptBuf;
use keyless_cosigner::error::Absence;
use keyless_cosigner::protocol::address_lease;
use keyless_cosigner::wire::{AddressLabel, Blob, Message, Status};
use keyless_signer::wire::refusal::peer_name;
use keyless_sim::cluster::{Cluster, until};
use keyless_sim::{assert_cause, assert_missing};
use tss_wallet::Epoch;
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

use crate::reshare::forged_epochs::{forged_epoch_keys, forged_epoch_status, spawn_multi_responder, spawn_responder};
use crate::reshare::missed_membership_change::name;
use crate::rollback::detection::share_state;
use crate::signing::request_refusals::Requester;
use crate::support::scripted_member::ScriptedMember;

#[keyless_sim::test]
async fn member_that_derives_different_addresses_cannot_confirm_lease() {
    let mut cluster = Cluster::with_wallet(3).await;
    let (raw, cosigner) =
        (ScriptedMember::replace(&mut cluster, 1).await, cluster.nodes[0].manager.cosigner().unwrap().clone());
    let (liar, third) = (raw.me, cluster.nodes[1].options.identity.peer_id());
    spawn_responder(raw, |message| {
        matches!(message, Message::Lease(_)).then_some(Message::Granted { scripts: [0; 32] })
    });
    cluster.hub.detach(&third);
    until("the liar is there", || cosigner.is_member_online(&liar)).await;
    let wallet = cluster.nodes[0].wallet("w");
    let error = wallet.keypool_refill(Some(60)).await.unwrap_err();
    assert_missing!(error, peer_name(&liar), Absence::OtherAddresses);
    cluster.hub.attach(&third);
    wallet.keypool_refill(Some(60)).await.unwrap();
    drop((wallet, cosigner));
    cluster.shutdown().await;
}

/// Otherwise the next epoch number would be the highest that other members accept without operator approval.
#[keyless_sim::test]
async fn next_epoch_number_ignores_implausible_epoch_claimed_by_peer() {
    let mut cluster = Cluster::with_wallet(3).await;
    let raw = ScriptedMember::replace(&mut cluster, 1).await;
    let (liar, wallet) = (raw.me, raw.share_state.wallet());
    let joining = vec![(wallet, Epoch(1_000_000))];
    let status = Status { wallets: Vec::new(), joining, ..forged_epoch_status(&cluster, wallet) };
    spawn_responder(raw, move |message| match message {
        Message::Probe => Some(Message::Status(status.clone())),
        Message::AskKeys => Some(Message::Keys(None)),
        _ => None,
    });
    until("the liar is there", || cluster.nodes[0].manager.cosigner().unwrap().is_member_online(&liar)).await;
    let done = cluster.nodes[0].wallet("w").refresh_shares().await.unwrap();
    assert_eq!((done.epoch, done.absent), (1, vec![peer_name(&liar)]));
    cluster.shutdown().await;
}

/// Maximum number of earlier key sets that one member may present.
const MAX_EARLIER: usize = 64;

/// Each key set has a certificate to verify, and a ceremony waits meanwhile.
#[keyless_sim::test]
async fn earlier_key_sets_are_accepted_once_and_limited_in_number() {
    let mut cluster = Cluster::with_wallet(3).await;
    let raw = ScriptedMember::replace(&mut cluster, 1).await;
    let keys = Blob(postcard::to_allocvec(&forged_epoch_keys(&raw.share_state, &raw.identity)).unwrap());
    let (liar, status) = (raw.me, forged_epoch_status(&cluster, raw.share_state.wallet()));
    let earlier = |count: usize| Message::Earlier(vec![keys.clone(); count]);
    let shown: Arc<Mutex<Vec<Message>>> = Arc::default();
    let shows = Arc::clone(&shown);
    spawn_multi_responder(raw, move |message| match message {
        Message::Probe => vec![Message::Status(status.clone())],
        Message::AskKeys => shows.lock().unwrap().iter().cloned().chain([Message::Keys(None)]).collect(),
        _ => Vec::new(),
    });
    cluster.hub.detach(&cluster.nodes[1].options.identity.peer_id());
    until("the liar is there", || cluster.nodes[0].manager.cosigner().unwrap().is_member_online(&liar)).await;
    let cases =
        [(vec![earlier(MAX_EARLIER)], 1), (vec![earlier(MAX_EARLIER + 1)], 0), (vec![earlier(0), earlier(1)], 0)];
    for (said, seen) in cases {
        *shown.lock().unwrap() = said;
        let error = cluster.nodes[0].wallet("w").refresh_shares().await.unwrap_err();
        assert_cause!(error, Absence::UnprovenEpoch { count, needed: 2, .. } if *count == seen);
    }
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn address_high_water_mark_from_suspended_member_is_ignored() {
    let mut cluster = Cluster::with_wallet(3).await;
    let (wallet, suspended) = (cluster.nodes[0].wallet("w"), name(&cluster, 1));
    wallet.suspend(&suspended, Some("it lies")).await.unwrap();
    let raw = ScriptedMember::replace(&mut cluster, 1).await;
    let (liar, cosigner) = (raw.me, cluster.nodes[0].manager.cosigner().unwrap().clone());
    let chain = ChainId::new(AddressType::Legacy, Branch::External);
    let mark = || {
        share_state(&cluster, 0)
            .leases()
            .high_water_marks()
            .iter()
            .find(|(of, _)| *of == chain)
            .map_or(0, |(_, mark)| *mark)
    };
    let told = mark() + 1_000;
    let mut status = forged_epoch_status(&cluster, raw.share_state.wallet());
    (status.wallets[0].epoch, status.wallets[0].marks) = (Epoch(0), vec![(chain, told)]);
    spawn_responder(raw, move |message| matches!(message, Message::Probe).then(|| Message::Status(status.clone())));
    until("the liar is there", || cosigner.is_member_online(&liar)).await;
    address_lease::exchange_status(cosigner.gossip(), liar).await;
    assert!(mark() < told);
    wallet.suspend(&suspended, None).await.unwrap();
    address_lease::exchange_status(cosigner.gossip(), liar).await;
    assert_eq!(mark(), told);
    drop((wallet, cosigner));
    cluster.shutdown().await;
}

fn label_of(asker: &Requester, script: &ScriptBuf) -> Option<String> {
    let mut label = None;
    asker.wallet().read(&mut |ledger| label = ledger.label(script));
    label
}

/// Sends address labels to the node. Returns the label of the funded address once the node has processed them.
async fn tell(asker: &mut Requester, labels: Vec<AddressLabel>) -> Option<String> {
    asker.raw.send(asker.victim, &asker.raw.header(), &Message::Labels { fill: false, labels });
    // The probe is dispatched after the labels.
    asker.raw.ask(asker.victim, &Message::Probe).await;
    until("they were looked at", || asker.cosigner().bytes_of(&asker.raw.me) == 0).await;
    label_of(asker, &asker.output.script_pubkey)
}

#[keyless_sim::test]
async fn labels_too_many_too_long_or_for_unissued_addresses_are_dropped() {
    let mut asker = Requester::new(AddressType::Bech32).await;
    let (key, liar) = (asker.key, peer_name(&asker.raw.me));
    let label = |key: KeyId, label: &str| AddressLabel { key, label: label.to_owned() };
    let before = label_of(&asker, &asker.output.script_pubkey);
    for labels in [
        vec![label(key, "many"); 501],
        vec![label(key, &"l".repeat(1_001))],
        vec![label(key, "near"), label(KeyId { index: 1 << 20, ..key }, "far")],
    ] {
        assert_eq!(tell(&mut asker, labels).await, before);
    }
    asker.wallet().suspend(&liar, Some("a test")).await.unwrap();
    assert_eq!(tell(&mut asker, vec![label(key, "by a suspended one")]).await, before);
    asker.wallet().suspend(&liar, None).await.unwrap();
    let longest = "l".repeat(1_000);
    assert_eq!(tell(&mut asker, vec![label(key, &longest); 500]).await, Some(longest));
    asker.cluster.shutdown().await;
}
