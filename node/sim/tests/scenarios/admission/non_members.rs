//! A co-signer that is on a node's list but is not a member of its wallet learns nothing about that wallet and is
//! granted nothing from it.

use keyless_cosigner::wire::{KeygenProgress, LeaseRange, Message, SessionHeader};
use keyless_signer::wire::refusal::Refusal;
use keyless_sim::chain::FakeChain;
use tss_wallet::MemberId;
use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId};

use crate::reshare::missed_membership_change::three_of_four;
use crate::support::scripted_member::{ScriptedMember, ScriptedPeer};

/// Sends a node each query that it answers for a wallet's members, and returns the replies.
async fn answers(voice: &mut ScriptedPeer, node: MemberId, header: SessionHeader) -> [Message; 4] {
    let chain = ChainId::new(AddressType::Bech32, Branch::External);
    let mut answers = Vec::new();
    for question in [
        Message::Probe,
        Message::AskKeys,
        Message::AskOutcome(header.session),
        Message::Lease(vec![LeaseRange { chain, first: 1_000, count: 1 }]),
    ] {
        let header = SessionHeader { session: voice.fresh(), ..header };
        answers.push(voice.ask_in(&header, node, &question).await);
    }
    answers.try_into().unwrap()
}

#[keyless_sim::test]
async fn listed_cosigner_learns_only_about_wallets_it_belongs_to() {
    let mut cluster = three_of_four(FakeChain::new()).await;
    let stranger = cluster.nodes.remove(3);
    cluster.hub.detach(&stranger.options.identity.peer_id());
    stranger.manager.shutdown().await;
    let mut stranger = ScriptedPeer::of(&cluster.hub, &stranger.options);
    let mut member = ScriptedMember::replace(&mut cluster, 1).await;
    let (node, header) = (MemberId(cluster.nodes[0].options.identity.public_key()), member.header());

    let [status, keys, making, lease] = answers(&mut member, node, header).await;
    assert!(matches!(status, Message::Status(status) if status.wallets.len() == 1));
    assert!(matches!(keys, Message::Keys(Some(_))), "{keys:?}");
    assert!(matches!(making, Message::KeygenProgress(KeygenProgress::Acknowledged(_))), "{making:?}");
    assert!(matches!(lease, Message::Granted { .. }), "{lease:?}");

    let [status, keys, making, lease] = answers(&mut stranger, node, header).await;
    assert!(
        matches!(&status, Message::Status(said) if said.wallets.is_empty() && said.joining.is_empty()),
        "{status:?}"
    );
    assert_eq!(keys, Message::Keys(None));
    assert_eq!(making, Message::KeygenProgress(KeygenProgress::Running));
    assert_eq!(lease, Message::Refuse(Refusal::UnknownWallet));
    cluster.shutdown().await;
}
