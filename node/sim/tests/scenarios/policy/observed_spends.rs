//! What a limit counts of the transactions that a member has not signed, and what a member does while it cannot see them.

use std::sync::Arc;

use bitcoin::bip32::Xpriv;
use bitcoin::consensus::encode::{deserialize_hex, serialize_hex};
use bitcoin::secp256k1::SECP256K1;
use bitcoin::{Address, Network, OutPoint, ScriptBuf, Transaction, Witness};
use keyless_cosigner::env::Chain;
use keyless_sim::chain::FakeChain;
use keyless_sim::cluster::Cluster;
use keyless_wallet::model::DescriptorRequest;
use serde_json::{Value, json};
use tss_wallet::wallet::descriptors::with_checksum;
use tss_wallet::wallet::gaps::Scripts;

use crate::fallback::agreement::{DELAY, key};
use crate::policy::descriptors::{first_of, multisig};
use crate::rollback::detection::share_state;
use crate::support::office::{Office, a_while};
use crate::support::transactions::{address, foreign_coin, sat, spend, stranger};
use crate::wallets::fresh_key::back_up;

const BTC: u64 = 100_000_000;
const FEE_SAT: u64 = 10_000;

fn limited() -> Value {
    json!({"limits": [{"amount": 1, "seconds": 86_400}], "rules": [{"name": "all", "action": "sign"}], "resign": true})
}

/// Each member has a limit of 1 BTC a day. The wallet has four coins of 2 BTC.
async fn office() -> (Office, Vec<Arc<FakeChain>>, Vec<OutPoint>) {
    let (cluster, chains) = Cluster::with_wallet_and_mempools(3).await;
    let office = Office(cluster);
    let coins = office.deposit(&[2 * BTC; 4]).await;
    set_all(&office, limited()).await;
    (office, chains, coins)
}

async fn set_all(office: &Office, policy: Value) {
    a_while().await;
    for member in 0..3 {
        office.set_policy(member, policy.clone()).await;
    }
}

async fn on_w(office: &Office, member: usize, method: &str, params: Value) -> Value {
    office.user(member, "operator").for_wallet("w").call(method, params).await.unwrap()
}

/// What each member counts against the limit or fee budget with this number.
async fn used_of(office: &Office, number: usize) -> [u64; 3] {
    a_while().await;
    let mut used = [0; 3];
    for (member, used) in used.iter_mut().enumerate() {
        let policy = on_w(office, member, "getsigningpolicy", json!([])).await;
        *used = sat(&policy["limits_used"][number]["used"]).try_into().unwrap();
    }
    used
}

async fn used(office: &Office) -> [u64; 3] {
    used_of(office, 0).await
}

fn script_of(address: &Value) -> ScriptBuf {
    address.as_str().unwrap().parse::<Address<_>>().unwrap().assume_checked().script_pubkey()
}

async fn change(office: &Office) -> ScriptBuf {
    script_of(&on_w(office, 0, "getrawchangeaddress", json!([])).await)
}

/// A payment from a coin of 2 BTC, which the quorum has signed before any of today's members had a record of it.
async fn paid_by_others(office: &Office, coin: OutPoint, amount_sat: u64) -> Transaction {
    let change = change(office).await;
    let mut tx = spend(&[coin], &[(&stranger(1), amount_sat), (&change, 2 * BTC - amount_sat - FEE_SAT)]);
    tx.input[0].witness.push([1; 64]);
    tx
}

async fn import(office: &Office, member: usize, descriptor: String) {
    let request = DescriptorRequest::inactive(with_checksum(descriptor).into(), office.0.chain.now());
    office.0.nodes[member].wallet("w").imports().import_descriptors(vec![request]).await.remove(0).unwrap();
    a_while().await;
}

fn receive(office: &Office, number: u32, script: &ScriptBuf) -> OutPoint {
    let tx = spend(&[foreign_coin(number)], &[(script, BTC / 2)]);
    office.0.chain.mine_only(std::slice::from_ref(&tx));
    OutPoint::new(tx.compute_txid(), 0)
}

#[keyless_sim::test]
async fn a_payment_counts_in_the_mempool_and_then_from_its_blocks_time() {
    let (office, chains, coins) = office().await;
    let tx = paid_by_others(&office, coins[0], BTC / 2).await;
    let outflow = BTC / 2 + FEE_SAT;
    chains[0].send_raw(&tx).unwrap();

    // A day has 144 blocks of the simulation.
    (0..150).for_each(|_| chains[0].mine_only(&[]));
    assert_eq!(used(&office).await, [outflow; 3]);

    chains[0].mine_only(&[tx]);
    (0..143).for_each(|_| chains[0].mine_only(&[]));
    assert_eq!(used(&office).await, [outflow; 3]);
    chains[0].mine_only(&[]);
    assert_eq!(used(&office).await, [0; 3]);

    chains[0].disconnect_tip(true);
    assert_eq!(used(&office).await, [outflow; 3], "the window has moved back");
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_longer_window_counts_the_payments_of_all_its_blocks() {
    let (office, chains, coins) = office().await;
    let outflow = BTC / 10 + FEE_SAT;
    for coin in &coins[..3] {
        chains[0].mine_only(&[paid_by_others(&office, *coin, BTC / 10).await]);
        (0..100).for_each(|_| chains[0].mine_only(&[]));
    }
    assert_eq!(used(&office).await, [outflow; 3]);

    let mut policy = limited();
    policy["limits"][0]["seconds"] = json!(2 * 86_400);
    set_all(&office, policy).await;
    assert_eq!(used(&office).await, [2 * outflow; 3]);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn no_members_label_or_abandonment_changes_the_count() {
    let (office, chains, coins) = office().await;
    let tx = paid_by_others(&office, coins[0], BTC / 2).await;
    let to_self = spend(&coins[1..2], &[(&office.own_script().await, 2 * BTC - FEE_SAT)]);
    chains[0].send_raw(&tx).unwrap();
    a_while().await;

    office.call(0, "setlabel", json!([address(&tx.output[1].script_pubkey), "no change"])).await;
    chains[0].expire(tx.compute_txid());
    a_while().await;
    office.call(0, "abandontransaction", json!([tx.compute_txid()])).await;
    let outflow = BTC / 2 + FEE_SAT;
    assert_eq!(used(&office).await, [0, outflow, outflow]);

    // As in a request, an output to a receiving address is a payment.
    chains[0].mine_only(&[to_self]);
    assert_eq!(used(&office).await[1], outflow + 2 * BTC);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_joint_transaction_counts_for_the_wallets_coins_less_its_change() {
    let (office, chains, coins) = office().await;
    let kept = 2 * BTC - 3 * FEE_SAT;
    let joint = spend(&[foreign_coin(9), coins[0]], &[(&stranger(1), 50 * BTC), (&change(&office).await, kept)]);
    let gainful = spend(&[foreign_coin(8), coins[1]], &[(&change(&office).await, 3 * BTC)]);

    chains[0].mine_only(&[joint, gainful]);
    assert_eq!(used(&office).await, [3 * FEE_SAT; 3]);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_payment_with_a_loose_sighash_counts_once() {
    let (office, chains, _) = office().await;
    let coin = office.deposit(&[BTC / 4]).await[0];
    let mut policy = limited();
    policy["any_sighash"] = json!(true);
    set_all(&office, policy).await;

    let tx = serialize_hex(&spend(&[coin], &[(&stranger(1), BTC / 4 - FEE_SAT)]));
    let signed = office.call(0, "signrawtransactionwithwallet", json!([tx, [], "ALL|ANYONECANPAY"])).await;
    let before = used(&office).await;

    chains[0].mine_only(&[deserialize_hex(signed["hex"].as_str().unwrap()).unwrap()]);
    assert_eq!(used(&office).await, before.map(|signed| signed.max(BTC / 4)));
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_imported_keys_spend_counts_only_if_a_signer_has_announced_it() {
    let (office, chains, _) = office().await;
    let secret = Xpriv::new_master(Network::Regtest, &[3; 32]).unwrap().to_priv();
    let script = ScriptBuf::new_p2pkh(&secret.public_key(SECP256K1).pubkey_hash());
    import(&office, 0, format!("pkh({secret})")).await;
    let coins = [1, 2].map(|number| receive(&office, number, &script));

    let [by_old_copy, by_quorum] = coins.map(|coin| spend(&[coin], &[(&stranger(1), BTC / 2 - FEE_SAT)]));
    chains[0].mine_only(&[by_old_copy]);
    assert_eq!(used(&office).await, [0; 3]);

    // No member sends it, and signing changes its txid.
    let signed = office.call(0, "signrawtransactionwithwallet", json!([serialize_hex(&by_quorum)])).await;
    assert!(used(&office).await.contains(&0), "only two members have signed");
    chains[0].mine_only(&[deserialize_hex(signed["hex"].as_str().unwrap()).unwrap()]);
    assert_eq!(used(&office).await, [BTC / 2; 3]);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_registered_multisigs_payment_counts_less_its_change() {
    let (office, chains, _) = office().await;
    let multisig = multisig(&office).await;
    for branch in multisig.clone().into_single_descriptors().unwrap() {
        for member in 0..3 {
            import(&office, member, format!("{:#}", branch.at_derivation_index(0).unwrap())).await;
        }
    }
    let mut policy = limited();
    policy["descriptors"] = json!([multisig.to_string()]);
    set_all(&office, policy).await;

    let [receiving, change] = [0, 1].map(|branch| first_of(&multisig, branch).script_pubkey());
    let coin = receive(&office, 1, &receiving);
    a_while().await;
    let tx = spend(&[coin], &[(&stranger(1), BTC / 10), (&change, 4 * BTC / 10 - FEE_SAT)]);
    let psbt = bitcoin::Psbt::from_unsigned_tx(tx.clone()).unwrap();
    office.call(0, "walletprocesspsbt", json!([psbt.to_string()])).await;

    chains[0].mine_only(&[tx]);
    assert_eq!(used(&office).await, [BTC / 10 + FEE_SAT; 3]);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_fallback_keys_spend_does_not_count() {
    let office = Office(Cluster::new(3).await);
    let quorum = json!({"fallback": {"keys": [key(1)], "blocks": DELAY}});
    office.call(0, "createwallet", json!({"wallet_name": "w", "quorum": quorum})).await;
    set_all(&office, limited()).await;
    let script = script_of(&office.call(0, "getnewaddress", json!([])).await);

    let take = |number: u32, witness: &[&[u8]]| {
        let mut tx = spend(&[receive(&office, number, &script)], &[(&stranger(1), BTC / 2 - FEE_SAT)]);
        tx.input[0].witness = Witness::from_slice(witness);
        office.0.chain.mine_only(&[tx]);
    };
    take(1, &[&[1; 64], &[0x51], &[0xc0; 33]]);
    assert_eq!(used(&office).await, [0; 3]);
    take(2, &[&[1; 64]]);
    assert_eq!(used(&office).await, [BTC / 2; 3]);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn others_spends_block_neither_a_cancellation_nor_a_move_and_a_move_counts_as_its_fee() {
    let (office, chains, coins) = office().await;
    let pay = json!({"address": address(&stranger(2)), "amount": 0.1, "fee_rate": 2});
    let txid = office.call(0, "sendtoaddress", pay.clone()).await;
    let sent = office.transaction(0, &txid).await;
    let free = coins.iter().find(|coin| sent.input.iter().all(|input| input.previous_output != **coin)).unwrap();
    chains[0].mine_only(&[paid_by_others(&office, *free, 3 * BTC / 2).await]);
    a_while().await;
    assert!(office.try_call(0, "sendtoaddress", pay).await.unwrap_err().message.contains("above its limit"));

    office.call(0, "cancelpayment", json!([txid])).await;
    chains[0].mine(&stranger(0));
    (0..6).for_each(|_| chains[0].mine_only(&[]));

    office.0.nodes[0].create("new").await.unwrap();
    for node in &office.0.nodes {
        back_up(node, "new").await;
    }
    for member in 0..3 {
        on_w(&office, member, "retirewallet", json!(["new"])).await;
    }
    let before = used(&office).await;
    let moved = on_w(&office, 0, "movecoins", json!({"fee_rate": 2})).await;
    let fee = -sat(&on_w(&office, 0, "gettransaction", json!([moved["txid"]])).await["fee"]);
    assert_eq!(used(&office).await, before.map(|used| used + u64::try_from(fee).unwrap()));
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn an_evicted_payment_is_cancelled_beyond_the_limit_but_nothing_else_is_signed() {
    let (office, chains, coins) = office().await;
    let evicted = paid_by_others(&office, coins[0], BTC / 10).await;
    let mut renewal = spend(&coins[1..2], &[(&change(&office).await, 2 * BTC - FEE_SAT)]);
    renewal.input[0].witness = evicted.input[0].witness.clone();
    for tx in [&evicted, &renewal] {
        chains[0].send_raw(tx).unwrap();
    }
    chains[0].mine_only(&[paid_by_others(&office, coins[2], 3 * BTC / 2).await]);
    a_while().await;
    chains.iter().for_each(|chain| chain.expire_all());
    a_while().await;

    let signs = async |coin: OutPoint, script: &ScriptBuf| {
        let tx = serialize_hex(&spend(&[coin], &[(script, 2 * BTC - 2 * FEE_SAT)]));
        let signed = office.try_call(0, "signrawtransactionwithwallet", json!([tx])).await;
        signed.is_ok_and(|signed| signed["complete"] == true)
    };
    let back = change(&office).await;
    assert!(!signs(coins[3], &back).await, "no payment has this coin");
    assert!(!signs(coins[1], &back).await, "its rival pays nobody");
    assert!(signs(coins[0], &back).await);

    let redirected = spend(&coins[..1], &[(&stranger(2), BTC / 20), (&back, 2 * BTC - BTC / 20 - FEE_SAT)]);
    let redirected = serialize_hex(&redirected);
    let refusal = office.try_call(0, "signrawtransactionwithwallet", json!([redirected])).await.unwrap_err();
    assert!(refusal.message.contains("above its limit"), "{refusal:?}");
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_fee_budget_counts_the_other_members_transactions_without_payments() {
    let (office, chains, coins) = office().await;
    let budget = json!({"amount": 0.00015, "seconds": 86_400});
    set_all(&office, json!({"rules": [{"name": "upkeep", "action": "sign", "recipients": [], "fee_budget": budget}]}))
        .await;
    let change = change(&office).await;
    let [first, second] = [0, 1].map(|number| spend(&[coins[number]], &[(&change, 2 * BTC - FEE_SAT)]));

    chains[0].mine_only(&[first, paid_by_others(&office, coins[2], BTC).await]);
    assert_eq!(used_of(&office, 0).await, [FEE_SAT; 3]);
    let refused =
        office.try_call(0, "signrawtransactionwithwallet", json!([serialize_hex(&second)])).await.unwrap_err();
    assert!(refused.message.contains("fee_budget"), "{refused}");
    office.0.shutdown().await;
}

/// Member 2 refuses, so a payment on member 0 needs member 1. Returns the reason of member 1's question, and the call.
async fn question_of_member_1(
    office: &Office,
) -> (String, tokio::task::JoinHandle<Result<Value, keyless_api::error::RpcError>>) {
    office.set_action(2, "refuse").await;
    let call = office.start(0, "sendtoaddress", json!({"address": address(&stranger(2)), "amount": 0.1}));
    a_while().await;

    // No call reaches a wallet that is not loaded. The operator's notification has the same text.
    let log = share_state(&office.0, 1).enforcer().entries(1, 0).unwrap();
    assert_eq!(log[0].2.outcome, "ask by user clerk", "{}", log[0].2.detail);
    (log[0].2.detail.clone(), call)
}

#[keyless_sim::test]
async fn a_member_without_the_wallet_loaded_asks_until_the_remedy_is_applied() {
    let (office, ..) = office().await;
    office.0.nodes[1].manager.directory().unload("w", None).await.unwrap();

    let (reason, call) = question_of_member_1(&office).await;
    assert!(reason.contains("run loadwallet"), "{reason}");
    office.call(1, "loadwallet", json!(["w"])).await;
    call.await.unwrap().unwrap();
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_member_that_lacks_the_others_blocks_asks_and_then_counts_them() {
    let (office, chains, coins) = office().await;
    chains[1].delay_blocks();
    let paid = paid_by_others(&office, coins[0], BTC / 2).await;
    let late_change = json!({"txid": paid.compute_txid(), "vout": 1});
    chains[0].mine_only(&[paid]);
    chains[0].mine_only(&[]);
    a_while().await;
    office.call(0, "lockunspent", json!([false, [late_change]])).await;

    let (reason, call) = question_of_member_1(&office).await;
    assert!(reason.contains("catching up"), "{reason}");
    chains[1].deliver_blocks();
    call.await.unwrap().unwrap();
    let policy = office.call(1, "getsigningpolicy", json!([])).await;
    assert!(sat(&policy["limits_used"][0]["used"]) > 60_000_000);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn members_that_have_pruned_blocks_of_the_window_ask_until_those_have_left_it() {
    let (office, chains, _) = office().await;
    for (node, chain) in office.0.nodes.iter().zip(&chains) {
        chain.flush_chainstate();
        node.wallet("w").synced().await.unwrap();
        node.manager.directory().unload("w", None).await.unwrap();
    }
    chains[0].mine_only(&[]);
    for (node, chain) in office.0.nodes.iter().zip(&chains) {
        chain.prune(chain.tip().height + 1);
        node.manager.directory().load("w", None).await.unwrap();
    }
    a_while().await;

    let pay = |payee: u32| json!({"address": address(&stranger(payee)), "amount": 0.1});
    let call = office.start(0, "sendtoaddress", pay(1));
    a_while().await;
    assert!(office.question(0).await["rule"].as_str().unwrap().contains("pruned"));
    office.approve(0).await;
    a_while().await;
    office.approve(1).await;
    call.await.unwrap().unwrap();

    (0..144).for_each(|_| chains[0].mine_only(&[]));
    a_while().await;
    office.call(0, "sendtoaddress", pay(2)).await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_stopped_scan_is_a_reason_to_ask_unless_it_is_an_imports() {
    let (office, ..) = office().await;
    office.set_action(2, "refuse").await;
    let stop_scan = |scripts: Scripts| {
        let loaded = office.0.nodes[1].manager.loaded("w").unwrap();
        let mut wallet = loaded.wallet();
        wallet.require_rescan(1, scripts).unwrap();
        wallet.pause_scan(true);
    };

    stop_scan(Scripts::Imported);
    office.call(0, "sendtoaddress", json!({"address": address(&stranger(1)), "amount": 0.1})).await;

    stop_scan(Scripts::All);
    let (reason, call) = question_of_member_1(&office).await;
    assert!(reason.contains("run rescanblockchain"), "{reason}");
    office.call(1, "rescanblockchain", json!([])).await;
    call.await.unwrap().unwrap();
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_rule_without_a_limit_signs_on_a_member_that_cannot_see() {
    let (office, ..) = office().await;
    let supplier = address(&stranger(1));
    let rules = json!([
        {"name": "supplier", "action": "sign", "recipients": [supplier]},
        {"name": "rest", "action": "sign", "limit": {"amount": 1, "seconds": 86_400}},
    ]);
    set_all(&office, json!({"rules": rules})).await;
    office.set_action(2, "refuse").await;
    office.0.nodes[1].manager.directory().unload("w", None).await.unwrap();

    office.call(0, "sendtoaddress", json!({"address": supplier, "amount": 0.1})).await;
    let (_, call) = question_of_member_1(&office).await;
    assert!(!call.is_finished());
    call.abort();
    office.0.shutdown().await;
}
