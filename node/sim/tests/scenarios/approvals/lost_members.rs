//! What becomes of the open payments of a member that is stolen, or that is restored from a backup.

use std::path::Path;

use keyless_sim::assert_cause;
use keyless_wallet::errors::{SendError, WaitError};
use serde_json::{Value, json};

use crate::approvals::hang_ups::Call;
use crate::approvals::resumed_payments::crash;
use crate::backup::restore::{back_up, lose, lose_all, restore};
use crate::reshare::missed_membership_change::name;
use crate::support::office::{Office, a_while, supplier};

fn invoice() -> Value {
    json!({"address": supplier(), "amount": 2, "wait": false})
}

async fn lose_and_restore(office: &mut Office, member: usize, backup: &Path) {
    let cluster = &mut office.0;
    let node = lose(cluster.nodes.remove(member), &cluster.chain, &cluster.hub).await;
    cluster.nodes.insert(member, node);
    restore(&cluster.nodes[member], backup, false).await.unwrap();
    a_while().await;
}

#[keyless_sim::test]
async fn a_stolen_members_payment_is_not_offered_for_approval_and_ends_when_the_member_leaves() {
    let mut office = Office::new(["ask", "ask", "sign"]).await;
    let [alice, bob, carol] = [0, 1, 2].map(|member| name(&office.0, member));
    office.call(2, "sendtoaddress", invoice()).await;
    let id = office.question(0).await["id"].take();
    office.listed(&id, "waiting").await;
    let _stolen = crash(&mut office.0, 2).await;

    office.call(0, "suspendcosigner", json!([carol, "stolen"])).await;
    assert_eq!(office.list(0, "listpendingapprovals").await, [] as [Value; 0]);
    let obstacle = office.list(0, "listpaymentrequests").await[0]["obstacle"].take();
    assert_eq!((&obstacle["type"], &obstacle["members"]), (&json!("unavailable"), &json!([carol])));
    office.call(0, "resumecosigner", json!([carol])).await;
    assert_eq!(office.question(0).await["id"], id);

    for member in [0, 1] {
        office.call(member, "suspendcosigner", json!([carol, "stolen"])).await;
    }
    office.call(0, "resharequorum", json!([2, [alice, bob]])).await;
    assert!(office.listed(&id, "failed").await["reason"].as_str().unwrap().contains("has left"));
    assert!(office.try_call(1, "approvesigning", json!([id])).await.is_err());
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_restored_member_does_not_ask_about_a_payment_that_its_operator_has_rejected() {
    let (mut office, kept) = (Office::new(["sign", "ask", "ask"]).await, tempfile::tempdir().unwrap());
    office.call(0, "sendtoaddress", invoice()).await;
    office.question(1).await;
    let backups = back_up(&office.0, kept.path(), "w").await;
    let id = office.reject(1).await;
    a_while().await;
    lose_and_restore(&mut office, 1, &backups[1]).await;

    assert_eq!(office.list(1, "listpendingapprovals").await, [] as [Value; 0]);
    assert_eq!(office.try_call(1, "approvesigning", json!([id.as_str().unwrap()[..4]])).await.unwrap_err().code, -5);
    assert_eq!(office.0.chain.mempool_len(), 0);

    // The full ID still takes the rejection back. The restore has left the policy unconfirmed, which is a new reason to ask.
    office.call(1, "approvesigning", json!([id])).await;
    assert_eq!(office.approve(1).await, id);
    office.listed(&id, "paid").await;
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_call_that_was_lost_with_its_members_disk_can_be_repeated_on_another_member() {
    let (mut office, kept) = (Office::new(["sign", "ask", "ask"]).await, tempfile::tempdir().unwrap());
    let backups = back_up(&office.0, kept.path(), "w").await;
    Call::start(&office, 0).hang_up().await;
    let id = office.question(1).await["id"].take();
    assert_cause!(Call::start(&office, 1).result().await.unwrap_err(), WaitError::Elsewhere { .. });
    lose_and_restore(&mut office, 0, &backups[0]).await;
    office.listed(&id, "failed").await;

    for member in [1, 2] {
        office.set_action(member, "sign").await;
    }
    Call::start(&office, 1).result().await.unwrap();
    assert_eq!(office.0.chain.mempool_len(), 1);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_key_whose_payment_waited_at_the_backup_is_not_paid_again_after_a_total_loss() {
    let (mut office, kept) = (Office::new(["sign", "ask", "ask"]).await, tempfile::tempdir().unwrap());
    let mut keyed = invoice();
    keyed["idempotency_key"] = json!("invoice 7");
    office.call(0, "sendtoaddress", keyed.clone()).await;
    office.question(1).await;
    a_while().await;
    let backups = back_up(&office.0, kept.path(), "w").await;
    let txid = office.listed(&office.approve(1).await, "paid").await["txid"].take();
    office.0.chain.mine(&bitcoin::ScriptBuf::new_op_return([]));

    lose_all(&mut office.0).await;
    for member in [0, 1] {
        let warnings = restore(&office.0.nodes[member], &backups[member], true).await.unwrap().warnings;
        assert!(!warnings.iter().any(|warning| warning.contains("with force")), "{warnings:?}");
    }
    a_while().await;
    keyed["wait"] = json!(true);
    for member in [0, 1] {
        office.set_action(member, "sign").await;
    }
    for member in [0, 1] {
        let error = office.try_call(member, "sendtoaddress", keyed.clone()).await.unwrap_err();
        assert_cause!(error, SendError::OnlyGossiped { txid: paid, .. } if json!(paid) == txid);
    }
    assert_eq!(office.0.chain.mempool_len(), 0);
    office.0.shutdown().await;
}
