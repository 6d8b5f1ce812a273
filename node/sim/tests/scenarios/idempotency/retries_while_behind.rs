//! A member that lacks blocks answers a retry only with what those blocks cannot change.

use std::sync::Arc;
use std::time::Duration;

use keyless_api::error::Reason;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::Cluster;
use serde_json::json;
use tokio::time::sleep;

use crate::idempotency::orders::{KEY, order, pay};
use crate::support::office::{Office, a_while, supplier};

const LATE: usize = 2;

async fn office() -> (Office, Vec<Arc<FakeChain>>) {
    let (cluster, chains) = Cluster::with_wallet_and_mempools(3).await;
    let office = Office(cluster);
    office.deposit(&[500_000_000, 500_000_000]).await;
    a_while().await;
    (office, chains)
}

/// The `payer` pays an order. While the late member is away, the payment is bumped and confirmed.
async fn retry_gets_the_confirmed_version(payer: usize) {
    let (office, chains) = office().await;
    let first = pay(&office, payer, KEY).await.unwrap();
    a_while().await;

    office.0.hub.detach(&office.peer(LATE));
    chains[LATE].set_relaying(false);
    chains[LATE].delay_blocks();
    let bumped = office.call(0, "bumpfee", json!([first, {"fee_rate": 20}])).await["txid"].take();
    chains[0].mine(&bitcoin::ScriptBuf::new());
    office.0.hub.attach(&office.peer(LATE));
    a_while().await;

    let error = pay(&office, LATE, KEY).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::ChainBehind), "{error}");

    let retry = office.start(LATE, "sendtoaddress", order(KEY));
    sleep(Duration::from_secs(1)).await;
    chains[LATE].deliver_blocks();
    assert_eq!(retry.await.unwrap().unwrap(), bumped);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn the_payer_waits_for_the_block_with_a_later_version() {
    retry_gets_the_confirmed_version(LATE).await;
}

#[keyless_sim::test]
async fn another_member_waits_for_the_block_with_a_later_version() {
    retry_gets_the_confirmed_version(0).await;
}

#[keyless_sim::test]
async fn a_confirmed_payment_and_a_new_key_need_no_later_block() {
    let (office, chains) = office().await;
    let txid = pay(&office, LATE, KEY).await.unwrap();
    chains[0].mine(&bitcoin::ScriptBuf::new());
    chains[LATE].delay_blocks();
    chains[0].mine_only(&[]);
    a_while().await;

    assert_eq!(pay(&office, LATE, KEY).await.unwrap(), txid);
    let new_order = json!({"address": supplier(), "amount": 1, "fee_rate": 2, "idempotency_key": "withdrawal 2"});
    assert_ne!(office.call(LATE, "sendtoaddress", new_order).await, txid);
    office.0.shutdown().await;
}
