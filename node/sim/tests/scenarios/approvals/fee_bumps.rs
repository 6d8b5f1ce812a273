//! A request is a fee bump only if it conflicts with every version of its payment.

use keyless_sim::assert_cause;
use keyless_wallet::errors::BumpError;
use serde_json::{Value, json};

use crate::support::office::{Office, a_while};

/// Sends a payment or a replacement with the second member's approval. Returns the request's id and the txid.
async fn pay(office: &Office, psbt: Value, replaces: &Value) -> (Value, Value) {
    let call = office.start(0, "sendpsbt", json!([psbt, {"replaces": replaces}]));
    assert_eq!(office.question(1).await["replaces"]["effect"] == "feebump", !replaces.is_null());
    let paid = (office.approve(1).await, call.await.unwrap().unwrap()["txid"].take());
    a_while().await;
    paid
}

#[keyless_sim::test]
async fn dropping_the_first_versions_coin_is_no_fee_bump() {
    let office = Office::new(["sign", "ask", "ask"]).await;
    let [a, b, ..] = &office.list(0, "listunspent").await[..] else { panic!() };
    let (id, first) = pay(&office, office.draft(&[a], 2).await, &Value::Null).await;
    let (_, second) = pay(&office, office.draft(&[a, b], 10).await, &first).await;
    let record = office.listed(&id, "paid").await;
    let version = |txid, status| json!({"txid": txid, "effect": "feebump", "status": status});
    assert_eq!(record["versions"], json!([version(&first, "replaced"), version(&second, "pending")]));
    assert_eq!(record["outcome"], "pending");

    let third = office.draft(&[b], 80).await;
    let error = office.try_call(0, "sendpsbt", json!([third, {"replaces": second}])).await.unwrap_err();
    assert_cause!(error, BumpError::MayPayTwice);
    let call = office.start(0, "walletprocesspsbt", json!([third]));
    for shown in
        [office.question(1).await, office.question(2).await, office.call(2, "reviewpsbt", json!([third])).await]
    {
        assert_eq!(
            (&shown["replaces"]["effect"], &shown["replaces"]["may_pay_twice"]),
            (&json!("different"), &json!(true))
        );
    }
    // An operator who has seen the warning decides once.
    office.approve(2).await;
    assert_eq!(call.await.unwrap().unwrap()["complete"], true);
    office.0.shutdown().await;
}

#[keyless_sim::test]
async fn a_version_that_is_held_back_voids_an_approval_given_for_a_fee_bump() {
    // The second member signs it by a rule, or the third after an approval.
    for signer in [1, 2] {
        let office = Office::new(["sign", "ask", "ask"]).await;
        let [a, b, ..] = &office.list(0, "listunspent").await[..] else { panic!() };
        pay(&office, office.draft(&[a, b], 2).await, &Value::Null).await;
        let waiting = office.start(0, "walletprocesspsbt", json!([office.draft(&[a], 40).await]));
        let shown = office.question(1).await;
        assert_eq!(shown["replaces"]["effect"], "feebump");
        let held_back = office.draft(&[b], 40).await;
        if signer == 1 {
            let own = [crate::reshare::missed_membership_change::name(&office.0, 1)];
            let rules =
                json!([{"name": "own", "action": "sign", "coordinators": own}, {"name": "all", "action": "ask"}]);
            office.set_policy(1, json!({"rules": rules})).await;
        }
        let signing = office.start(signer, "walletprocesspsbt", json!([held_back]));
        a_while().await;
        for question in
            office.list(2, "listpendingapprovals").await.iter().filter(|row| signer == 2 && row["id"] != shown["id"])
        {
            office.call(2, "approvesigning", json!([question["id"]])).await;
        }
        signing.await.unwrap().unwrap();
        a_while().await;
        office.call(1, "approvesigning", json!([shown["id"]])).await;
        a_while().await;
        assert!(!waiting.is_finished());
        let again = office.question(1).await;
        assert_eq!((&again["id"], &again["replaces"]["may_pay_twice"]), (&shown["id"], &json!(true)));
        office.0.shutdown().await;
    }
}

#[keyless_sim::test]
async fn a_waiting_fee_bump_ends_when_its_payment_is_abandoned() {
    let office = Office::new(["sign", "ask", "ask"]).await;
    let (id, txid) = pay(&office, office.draft(&[], 2).await, &Value::Null).await;
    let bump = office.start(0, "bumpfee", json!([txid, {"fee_rate": 30}]));
    let question = office.question(1).await;
    office.0.chain.expire_all();
    a_while().await;
    office.call(2, "abandontransaction", json!([txid])).await;
    office.listed(&question["id"], "failed").await;
    bump.await.unwrap().unwrap_err();
    assert_eq!((office.releases().await, office.0.chain.mempool_len()), (vec![1, 1, 0], 0));
    assert_eq!(office.listed(&id, "paid").await["outcome"], "abandoned");
    office.0.shutdown().await;
}
