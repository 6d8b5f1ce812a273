//! A quorum in which some members have negotiated an older protocol version.

use keyless_cosigner::error::Absence;
use keyless_cosigner::wire::extension::Notice;
use keyless_cosigner::wire::{self, Blob, Frame, Message};
use keyless_p2p::cosigners::Event;
use keyless_signer::wire::refusal::Refusal;
use keyless_sim::cluster::Cluster;
use keyless_sim::{assert_cause, assert_missing, links};
use tss_wallet::MemberId;

use crate::support::scripted_member::ScriptedMember;

#[keyless_sim::test]
async fn ceremonies_wait_for_an_outdated_member_and_name_it() {
    let cluster = Cluster::with_wallet(3).await;
    let (wallet, old) = (cluster.nodes[0].wallet("w"), cluster.nodes[2].options.identity.peer_id());
    for protocol in [13, 14] {
        links::set_protocol(old, protocol);
        for error in [wallet.refresh_shares().await.unwrap_err(), cluster.nodes[0].create("v").await.unwrap_err()] {
            assert_missing!(error, old, Absence::MustUpgrade(spoken) if *spoken == u32::from(protocol));
        }
    }
    let share_state = crate::rollback::detection::share_state(&cluster, 0);
    let cosigner = cluster.nodes[0].manager.cosigner().unwrap();
    assert_eq!(
        keyless_cosigner::protocol::status::unready(cosigner.transport(), &share_state).await,
        Default::default()
    );
    links::set_outdated(old, false);
    let refreshed = wallet.refresh_shares().await.unwrap();
    assert_eq!((refreshed.epoch, refreshed.absent.len()), (1, 0));
    cluster.shutdown().await;
}

#[keyless_sim::test]
async fn unknown_notice_is_not_taken_for_an_answer() {
    let mut cluster = Cluster::with_wallet(3).await;
    let mut newer = ScriptedMember::replace(&mut cluster, 2).await;
    let asker = MemberId(cluster.nodes[0].options.identity.public_key());
    let hub = cluster.hub.clone();
    let (honest, notice) =
        (cluster.nodes[1].options.identity.peer_id(), Notice::Unknown { kind: 77, body: Blob(vec![1]) });
    hub.detach(&honest);
    let wallet = cluster.nodes[0].wallet("w");
    let refuses = async {
        loop {
            let Some(Event::Frame { bytes, .. }) = newer.events.recv().await else { continue };
            if let Ok((header, Message::Lease(_))) = wire::open_first(&Frame::parse(bytes).unwrap(), newer.me, asker) {
                newer.send(asker, &header, &Message::Notice(notice.clone()));
                newer.send(asker, &header, &Message::Refuse(Refusal::Locked));
            }
        }
    };
    let error = tokio::select! {
        biased;
        refilled = wallet.keypool_refill(Some(100)) => refilled.unwrap_err(),
        () = refuses => unreachable!(),
    };
    assert_cause!(error, Refusal::Locked);
    cluster.shutdown().await;
}
