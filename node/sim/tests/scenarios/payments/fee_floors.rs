//! A signer's fee floor is no veto, and ancestors outside its mempool get nothing past its policy.

use std::sync::Arc;

use bitcoin::{Amount, OutPoint, Transaction};
use keyless_cosigner::env::Chain;
use keyless_cosigner::protocol::gossip;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::office::{Office, a_while, supplier};
use crate::support::transactions::{foreign_coin, spend, stranger};

/// The wallet has one coin of 10 BTC. The signers have mainnet's defaults, a limit of 3 BTC, and a floor of 20 sat/vB. Member 0 signs
/// anything, and member 2 is away, so that one limit counts all.
async fn office() -> (Office, Vec<Arc<FakeChain>>, OutPoint) {
    let (cluster, chains) = Cluster::with_wallet_and_mempools(3).await;
    let office = Office(cluster);
    let coin = office.deposit(&[1_000_000_000]).await[0];
    let policy = json!({"limits": [{"amount": 3, "seconds": 86_400}], "rules": [{"name": "all", "action": "sign"}]});
    office.call(1, "setsigningpolicy", json!([policy])).await;
    chains[1].set_fee_floor(20);
    office.0.hub.detach(&office.peer(2));
    a_while().await;
    (office, chains, coin)
}

fn cheap(amount: f64) -> Value {
    json!({"address": supplier(), "amount": amount, "fee_rate": 2})
}

/// Member 0 relays these transactions, and asks to spend the wallet's output of the last. Returns the signer's refusal.
async fn refusal_of_child(office: &Office, ancestors: &[&Transaction], also: &[OutPoint]) -> Option<String> {
    let liar = office.0.nodes[0].manager.cosigner().unwrap();
    ancestors.iter().for_each(|tx| gossip::announce(liar.peers(), &liar.state_by_name("w").unwrap(), tx));
    a_while().await;
    let parent = ancestors.last().unwrap();
    let (output, vout) = parent.output.iter().zip(0..).max_by_key(|(output, _)| output.value).unwrap();
    let coin = OutPoint::new(parent.compute_txid(), vout);
    let change = office.call(0, "getrawchangeaddress", json!([])).await;
    let change = change.as_str().unwrap().parse::<bitcoin::Address<_>>().unwrap().assume_checked().script_pubkey();
    let child = spend(&[also, &[coin]].concat(), &[(&change, output.value.to_sat() - 10_000)]);
    let prevout =
        json!({"txid": coin.txid, "vout": vout, "scriptPubKey": output.script_pubkey, "amount": output.value.to_btc()});
    let params = json!([bitcoin::consensus::encode::serialize_hex(&child), [prevout]]);
    let signed = office.try_call(0, "signrawtransactionwithwallet", params).await;
    signed.map(|signed| assert_eq!(signed["complete"], true)).err().map(|error| error.message)
}

async fn assert_unknown(office: &Office, ancestors: &[&Transaction], also: &[OutPoint]) {
    let refusal = refusal_of_child(office, ancestors, also).await.expect("a refusal");
    assert!(refusal.contains("missingorspent"), "{refusal}");
}

#[keyless_sim::test]
async fn payments_below_the_signers_floor_follow_each_other_up_to_its_limit() {
    let (office, chains, _) = office().await;
    for number in 1..=28 {
        office.call(0, "sendtoaddress", cheap(0.1)).await;
        assert_eq!([chains[0].mempool_len(), chains[1].mempool_len()], [number, 0]);
    }
    let error = office.try_call(0, "sendtoaddress", cheap(0.3)).await.unwrap_err();
    assert!(error.message.contains("above its limit"), "{error}");
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_signer_verifies_every_ancestor_that_a_coordinator_shows() {
    let (office, chains, coin) = office().await;
    let parent = office.transaction(0, &office.call(0, "sendtoaddress", cheap(1.0)).await).await;
    let own = office.own_script().await;
    let invented = spend(&[foreign_coin(1)], &[(&own, 50_000)]);
    let unsigned = spend(&[coin], &[(&own, 999_999_900)]);
    let mut altered = parent.clone();
    altered.output[0].value += Amount::ONE_SAT;
    let anyone = bitcoin::ScriptBuf::from_bytes(vec![0x51]);
    let source = spend(&[foreign_coin(2)], &[(&anyone, 50_000)]);
    let free_coin = OutPoint::new(source.compute_txid(), 0);
    chains[0].mine_only(&[source]);
    let inflated = spend(&[free_coin], &[(&own, 60_000)]);
    for false_parent in [&invented, &unsigned, &altered, &inflated] {
        assert_unknown(&office, &[false_parent], &[]).await;
    }
    // A child that spends its parent's coin too.
    assert_unknown(&office, &[&parent], &[coin]).await;
    let foreign = spend(&[free_coin], &[(&anyone, 49_900)]);
    let deposit = spend(&[OutPoint::new(foreign.compute_txid(), 0)], &[(&own, 49_800)]);
    assert_eq!(refusal_of_child(&office, &[&foreign, &deposit], &[]).await, None);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_reorganization_rules_an_ancestor_out_and_frees_nothing_of_a_limit() {
    let (office, chains, coin) = office().await;
    office.deposit(&[200_000_000]).await;
    let from_coin =
        json!({"outputs": {supplier(): 2}, "fee_rate": 2, "inputs": [{"txid": coin.txid, "vout": coin.vout}]});
    let parent = office.transaction(0, &office.call(0, "send", from_coin).await["txid"]).await;
    chains[0].mine_only(std::slice::from_ref(&parent));
    chains[0].disconnect_tip(true);
    assert_eq!(chains[1].mempool_transaction(&parent.compute_txid()), None);
    assert_eq!(refusal_of_child(&office, &[&parent], &[]).await, None);
    chains[0].mine_only(&[spend(&[coin], &[(&stranger(1), 1)])]);
    assert_unknown(&office, &[&parent], &[]).await;
    let error = office.try_call(0, "sendtoaddress", cheap(1.5)).await.unwrap_err();
    assert!(error.message.contains("above its limit"), "{error}");
    office.0.shutdown().await;
}
