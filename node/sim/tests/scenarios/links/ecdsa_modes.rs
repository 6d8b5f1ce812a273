//! A quorum moves from the ECDSA modes of earlier releases to `EcdsaMode::V2`, one member at a time.

use keyless_sim::theft::ShareOnDisk;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use keyless_cosigner::error::Absence;
use keyless_cosigner::wire::{Message, PROTOCOL_VERSION, SignRequest};
use keyless_p2p::cosigners::memory::Fate;
use keyless_signer::wire::refusal::Refusal;
use keyless_sim::cluster::{Cluster, until};
use keyless_sim::links;
use tss_wallet::seal::SealKey;
use tss_wallet::sign::LowR;
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::{EcdsaMode, EcdsaModes, Epoch, Recipient, Redeal, RedealParams, SessionId, SigningIdentity};

use crate::blame::concurrent_ot_checks::{asker, request};
use crate::links::slow_links::{sign, sweep};
use crate::rollback::detection::share_state;
use crate::support::scripted_member::message;

const LIBRARY_MODES: [EcdsaMode; 2] = [EcdsaMode::Library(LowR::Restart), EcdsaMode::Library(LowR::Rerandomize)];

async fn restart_all(cluster: &mut Cluster) {
    for _ in 0..cluster.nodes.len() {
        let node = cluster.nodes.remove(0).restart(&cluster.chain, Some(&cluster.hub)).await;
        cluster.nodes.push(node);
    }
}

/// A quorum whose shares are those of an earlier release: they are dealt here, stored, and opened by a restart.
async fn with_old_shares(count: usize) -> Cluster {
    let mut cluster = Cluster::with_wallet(count).await;
    let old = Arc::clone(share_state(&cluster, 0).public());
    let (roster, dealers) = (old.roster.clone(), old.roster.members().iter().copied().collect());
    let (epoch, absent, session) = (Epoch(1), Default::default(), SessionId([1; 32]));
    let params = RedealParams { old, epoch, roster, dealers, absent, session, context: [0; 32] };
    let (mut machines, mut queue) = (BTreeMap::new(), VecDeque::new());
    for (index, node) in cluster.nodes.iter().enumerate() {
        let (identity, share) =
            (SigningIdentity::from_seed(node.options.identity.seed()), share_state(&cluster, index).stolen_share());
        let (machine, out) = Redeal::start(params.clone(), identity, share.as_deref(), rand::random()).unwrap();
        queue.extend(out.into_iter().map(|message| (machine.me(), message)));
        machines.insert(machine.me(), (index, machine));
    }
    while let Some((from, message)) = queue.pop_front() {
        for (&to, (_, machine)) in &mut machines {
            if to != from && [Recipient::All, Recipient::One(to)].contains(&message.to) {
                queue.extend(machine.receive(from, &message.body).unwrap().into_iter().map(|message| (to, message)));
            }
        }
    }
    for (index, machine) in machines.values() {
        let key = SealKey::load(&cluster.nodes[*index].options.files.seal_key()).unwrap();
        share_state(&cluster, *index).store().put_active(machine.share().unwrap(), &key, &rand::random()).unwrap();
    }
    restart_all(&mut cluster).await;
    cluster
}

fn modes_of(cluster: &Cluster) -> Vec<EcdsaModes> {
    (0..cluster.nodes.len()).map(|index| share_state(cluster, index).ecdsa_modes().unwrap()).collect()
}

/// Records the mode of every signing request from now on.
fn watch_requests(cluster: &Cluster) -> Arc<Mutex<Vec<EcdsaMode>>> {
    let modes: Arc<Mutex<Vec<EcdsaMode>>> = Arc::default();
    let seen = Arc::clone(&modes);
    cluster.hub.set_rule(move |from, to, bytes| {
        if let Some((_, Message::Sign(request))) = message(from, to, bytes) {
            seen.lock().unwrap().push(request.mode);
        }
        Fate::Deliver
    });
    modes
}

#[keyless_sim::test]
async fn old_shares_sign_in_the_newest_mode_that_every_signer_runs() {
    let cluster = with_old_shares(4).await;
    let peer = |index: usize| cluster.nodes[index].options.identity.peer_id();
    let modes = watch_requests(&cluster);
    cluster.hub.detach(&peer(3));
    for (protocol, expected) in [(13, LIBRARY_MODES[0]), (14, LIBRARY_MODES[1]), (15, EcdsaMode::V2)] {
        links::set_protocol(peer(2), protocol);
        for coordinator in [0, 2] {
            sign(&cluster, coordinator, sweep(&cluster, AddressType::Bech32, 3).await).await.unwrap();
            assert_eq!(std::mem::take(&mut *modes.lock().unwrap()), [expected; 2]);
        }
    }
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn after_one_refresh_no_coordinator_falls_back_even_after_a_restart() {
    let mut cluster = with_old_shares(3).await;
    assert_eq!(modes_of(&cluster), [EcdsaModes::All; 3]);
    assert_eq!(cluster.nodes[0].wallet("w").refresh_shares().await.unwrap().epoch, 2);
    until("all have refreshed", || modes_of(&cluster) == [EcdsaModes::V2Only; 3]).await;
    restart_all(&mut cluster).await;
    assert_eq!(modes_of(&cluster), [EcdsaModes::V2Only; 3]);

    let psbt = sweep(&cluster, AddressType::Bech32, 1).await;
    let peers = [1, 2].map(|index| cluster.nodes[index].options.identity.peer_id());
    peers.into_iter().for_each(|peer| links::set_protocol(peer, 14));
    let modes = watch_requests(&cluster);
    let error = sign(&cluster, 0, psbt.clone()).await.unwrap_err();
    assert_eq!(error.matches(&Absence::MustUpgrade(14).to_string()).count(), 2, "{error}");
    links::set_protocol(peers[1], 15);
    sign(&cluster, 0, psbt).await.unwrap();
    assert_eq!(*modes.lock().unwrap(), [EcdsaMode::V2]);
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn a_signer_of_a_new_epoch_refuses_a_coordinator_that_asks_for_an_old_mode() {
    let mut asker = asker().await;
    for mode in LIBRARY_MODES {
        let message = Message::Sign(SignRequest { mode, ..request(&asker, "hello") });
        let answer = asker.raw.ask(asker.victim, &message).await;
        assert_eq!(answer, Message::Refuse(Refusal::OtherVersion(PROTOCOL_VERSION)));
    }
    assert!(asker.share_state().bans().is_empty());
    asker.cluster.shutdown().await;
}
