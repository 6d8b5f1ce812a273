//! The pages for proofs and for PSBTs, and what an approver sees of either.

use super::*;

const CLAIM: &str = "address=bcrt1qqq&text=one%0D%0Atwo";

impl Fixture {
    /// The parameters of each call of a method.
    fn params(&self, method: &str) -> Vec<Value> {
        let calls = self.node.params.lock();
        calls.iter().filter(|(called, _)| called == method).map(|(_, params)| params.parse().unwrap()).collect()
    }

    /// The page of a call, once that has ended.
    async fn ended(&self, login: &Login, path: &str) -> Reply {
        let link = format!("{path}?call={}", self.get(login, path).await.between(";call=", '"'));
        let polling = async {
            loop {
                let reply = self.get(login, &link).await;
                if !reply.text.contains(">Waiting<") {
                    return reply;
                }
            }
        };
        tokio::time::timeout(DEADLINE, polling).await.unwrap()
    }

    /// Reviews a PSBT, and returns the fields of the form that signs it.
    async fn review(&self, login: &Login) -> String {
        let review = self.submit(login, "/psbt", "psbt=cHNi%0D%0AdP8%3D").await;
        format!("review={}", review.between("name=\"review\" value=\"", '"'))
    }
}

#[tokio::test]
async fn a_proof_waits_in_the_background_and_is_requested_once() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.answer("signmessageproof", json!({"signature": "smpAA"}));
    let approval = fixture.node.approval.lock().await;
    for _ in 0..2 {
        let page = fixture.submit(&login, "/proof/sign", CLAIM).await.text;
        assert!(page.contains(">Waiting<") && !page.contains("smpAA"), "{page}");
    }
    drop(approval);
    assert!(fixture.ended(&login, "/proof").await.text.contains("data-copy=\"smpAA\""));
    assert_eq!(fixture.params("signmessageproof"), [json!(["bcrt1qqq", "one\ntwo", {}])]);
    assert!(!fixture.get(&login, "/proof?wallet=other").await.text.contains(";call="));
    assert!(!fixture.content("admin", "/proof").await.contains(";call="), "another login sees the proof");
}

#[tokio::test]
async fn a_proof_of_funds_takes_the_confirmed_coins_and_needs_one() {
    let fixture = Fixture::start(Network::Regtest).await;
    let (login, form) = (fixture.log_in("admin").await, format!("{CLAIM}&funds=on"));
    let refused = fixture.submit(&login, "/proof/sign", &form).await.text;
    assert!(refused.contains("no confirmed coins") && refused.contains("value=\"bcrt1qqq\""), "{refused}");
    fixture.answer("listcoins", json!({"coins": [{"txid": "01", "vout": 2, "confirmations": 1}, {"txid": "03"}]}));
    fixture.answer("signmessageproof", json!({"signature": "pofAA", "amount": 1.5}));
    fixture.submit(&login, "/proof/sign", &form).await;
    assert!(fixture.ended(&login, "/proof").await.text.contains("data-sat=\"150000000\""));
    // The script gives the same answer for the locked coins.
    let coin = json!({"txid": "01", "vout": 2});
    assert_eq!(fixture.params("signmessageproof")[0][2], json!({"coins": [coin, coin]}));
}

#[tokio::test]
async fn only_a_valid_proof_has_an_amount_and_an_invalid_one_is_tried_with_both_line_ends() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    for (result, texts) in
        [("valid", &["one\ntwo"][..]), ("inconclusive", &["one\ntwo"]), ("invalid", &["one\ntwo", "one\r\ntwo"])]
    {
        fixture.node.params.lock().clear();
        fixture.answer("verifymessageproof", json!({"result": result, "amount": 1.5}));
        let page = fixture.submit(&login, "/proof", &format!("{CLAIM}&signature=pof%0D%0AAA")).await.text;
        assert!(page.contains(&format!(" is {result}")), "{page}");
        assert_eq!(page.contains("is unspent now"), result == "valid", "{page}");
        let expected = Vec::from_iter(texts.iter().map(|text| json!(["bcrt1qqq", "pofAA", text])));
        assert_eq!(fixture.params("verifymessageproof"), expected);
    }
}

#[tokio::test]
async fn a_viewer_can_verify_but_not_sign() {
    let fixture = Fixture::start(Network::Regtest).await;
    fixture.node.has_roles.store(true, Ordering::Relaxed);
    let login = fixture.log_in("reader").await;
    let page = fixture.get(&login, "/proof").await.text;
    assert!(page.contains(">Verify<") && !page.contains("/proof/sign") && !page.contains("href=\"/psbt"), "{page}");
    let headers = [("Cookie", login.cookie.as_str()), ("Origin", &fixture.origin)];
    for line in ["POST /proof/sign", "POST /psbt/sign"] {
        assert_eq!(fixture.request(line, &headers, &format!("csrf={}&{CLAIM}", login.csrf)).await.status, 403);
    }
}

#[tokio::test]
async fn the_reviewed_psbt_is_signed_and_returned_but_not_sent() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.answer("testsigningpolicy", json!({"decision": "refuse"}));
    assert!(!fixture.submit(&login, "/psbt", "psbt=AA").await.text.contains("/psbt/sign"));
    fixture.answer("testsigningpolicy", json!({"decision": "sign", "txid": "02", "payments": [{"amount": 0.1}]}));
    fixture.answer("decodepsbt", json!({"inputs": [{}]}));
    fixture.answer("walletprocesspsbt", json!({"psbt": "c2lnbmVk", "complete": true}));
    let form = fixture.review(&login).await;
    assert!(fixture.submit(&login, "/psbt/sign?wallet=other", &form).await.text.contains("has expired"));
    fixture.submit(&login, "/psbt/sign", &format!("{form}&psbt=AA")).await;
    let page = fixture.ended(&login, "/psbt").await;
    assert!(page.text.contains("data-copy=\"c2lnbmVk\"") && page.text.contains("data-sat=\"10000000\""));
    assert_eq!(fixture.params("walletprocesspsbt"), [json!(["cHNidP8="])]);

    let headers = [("Cookie", login.cookie.as_str()), ("Origin", &fixture.origin)];
    let form = format!("csrf={}&call={}", login.csrf, page.between("name=\"call\" value=\"", '"'));
    let file = fixture.request("POST /psbt/download", &headers, &form).await.text;
    assert!(file.contains("02-signed.psbt") && file.ends_with("\r\n\r\nsigned"), "{file}");
    assert!(fixture.node.calls.lock().iter().all(|(method, _)| !method.starts_with("send")));
}

#[tokio::test]
async fn a_psbt_that_gains_no_signature_is_not_called_signed() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.answer("testsigningpolicy", json!({"decision": "sign"}));
    fixture.answer("decodepsbt", json!({"inputs": [{"partial_signatures": {"02": "30"}}]}));
    fixture.answer("walletprocesspsbt", json!({"psbt": "AA", "complete": false}));
    fixture.submit(&login, "/psbt/sign", &fixture.review(&login).await).await;
    let page = fixture.ended(&login, "/psbt").await.text;
    assert!(page.contains("No signature was added") && !page.contains("/psbt/download"), "{page}");
}

#[tokio::test]
async fn an_approver_sees_a_proof_an_unknown_text_and_the_paying_descriptor() {
    let fixture = Fixture::start(Network::Regtest).await;
    for (request, texts) in [
        (
            json!({"kind": "message", "message": "Audit", "address": "addr", "proven": 1.5}),
            &["Proof of funds", "Audit", ">addr<", "data-sat=\"150000000\"", "moves no coin", "Approve the proof"][..],
        ),
        (json!({"kind": "message", "address": "addr", "proven": 0}), &["Proof of address", "moves no coin"]),
        (json!({"txid": "02", "unknown_text": true}), &["was not given its text"]),
        (json!({"txid": "02", "descriptor": "wsh(a)"}), &[">wsh(a)<", "returns to the registered descriptor"]),
    ] {
        fixture.answer("listpendingapprovals", json!([request]));
        let content = fixture.content("admin", "/approvals").await;
        assert!(texts.iter().all(|text| content.contains(text)), "{texts:?}: {content}");
    }
}

#[tokio::test]
async fn the_policy_page_shows_the_descriptors_and_every_form_keeps_them() {
    let fixture = Fixture::start(Network::Signet).await;
    let (login, before) = (fixture.log_in("admin").await, json!({"descriptors": ["wsh(a)"], "rules": []}));
    for (path, fields) in [
        ("/policy/template", "small=&daily="),
        ("/policy/rule", "version=0&place=0&name=all&action=ask"),
        ("/policy/limits", "version=0"),
    ] {
        *fixture.node.policy.lock() = Some(before.clone());
        assert!(fixture.submit(&login, path, fields).await.text.contains("data-copy=\"wsh(a)\""), "{path}");
        let after = fixture.node.policy.lock().clone().unwrap();
        assert!(after != before && after["descriptors"] == before["descriptors"], "{path}: {after}");
    }
}
