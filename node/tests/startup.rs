//! How the daemon connects its wallets to chain events at startup.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bitcoin::Amount;
use keyless_node::events::Events;
use keyless_sim::cluster::{Cluster, Node, fund, send};
use keyless_sim::runtime::environment;
use keyless_wallet::WalletManager;

/// Other members announce their payments as soon as the wallet is loaded, which is before it receives mempool events.
#[keyless_sim::test]
async fn wallet_sees_payment_that_entered_the_mempool_during_startup() {
    let mut cluster = Cluster::with_wallet(3).await;
    fund(&cluster.chain, &cluster.nodes[0].wallet("w")).await;
    let (dir, options) = cluster.nodes.remove(2).stop(Some(&cluster.hub)).await;
    // Start the third node without attaching its feed to the chain.
    let manager = WalletManager::new(options.clone(), cluster.chain.clone(), environment()).unwrap();
    let (carrier, events) = cluster.hub.member(options.identity.peer_id());
    let feed = manager.start_over(Some((Arc::new(carrier), events))).await.unwrap();
    cluster.nodes.push(Node { manager, options, dir });

    send(&cluster.nodes[0].wallet("w"), Amount::ONE_BTC).await.unwrap();
    let balance = cluster.nodes[0].balance("w").await;
    assert_ne!(cluster.nodes[2].balance("w").await, balance);
    Events::default().attach_wallets(feed);
    assert_eq!(cluster.nodes[2].balance("w").await, balance);
    cluster.shutdown().await;
}
