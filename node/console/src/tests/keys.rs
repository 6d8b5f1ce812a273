//! Fallback keys, and the move to a fresh key.

use bitcoin::Network;
use serde_json::json;

use super::Fixture;

impl Fixture {
    /// The wallets for which a method was called.
    fn called(&self, method: &str) -> Vec<String> {
        self.node.calls.lock().iter().filter(|call| call.0 == method).filter_map(|call| call.1.clone()).collect()
    }
}

#[tokio::test]
async fn no_form_proposes_a_departed_member_for_a_new_wallet() {
    let fixture = Fixture::start(Network::Regtest).await;
    fixture.answer("getcosignerinfo", json!({"listening": true}));
    fixture.answer("enumeratecosigners", json!([{"peerid": "a"}, {"peerid": "gone", "left": ["vault"]}]));
    for path in ["/setup", "/move"] {
        let content = fixture.content("admin", path).await;
        let is_ticked = |id: &str| content.contains(&format!("value=\"{id}\" checked"));
        assert!(is_ticked("a") && !is_ticked("gone") && content.contains("has left"), "{content}");
    }
}

#[tokio::test]
async fn a_refused_form_shows_public_fallback_keys_again_and_nothing_else() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    for (key, is_shown) in [("[00/1]tpubTYPED", true), ("[00/1]tprvTYPED", false), ("tpubA+TYPED", false)] {
        let reply = fixture.submit(&login, "/setup/create", &format!("fallback=on&fallback_keys={key}")).await;
        assert_eq!(reply.text.contains("TYPED"), is_shown, "{key}");
    }
}

#[tokio::test]
async fn copying_to_the_successor_replaces_nothing_and_confirms_no_name() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.answer("listaddressbook", json!({"addresses": [{"label": {"confirmed": true}}, {}]}));
    for (version, label) in [(0, ""), (1, "Supplier")] {
        fixture.answer("getsigningpolicy", json!({"version": version, "policy": {}}));
        fixture.answer("getaddressinfo", json!({"labels": [label]}));
        for (form, method) in [("/move/policy?to=new", "setsigningpolicy"), ("/move/labels?to=new", "setlabel")] {
            fixture.submit(&login, form, "").await;
            assert_eq!(fixture.called(method), ["new"], "{form}");
        }
    }
}

#[tokio::test]
async fn a_move_or_a_renewal_is_reviewed_and_says_what_stays_behind() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    for (form, method) in [("/move/coins", "movecoins"), ("/fallback/renew", "renewcoins")] {
        for psbt in [None, Some("AA")] {
            fixture.answer(method, json!({"psbt": psbt, "pending": 2, "warnings": ["A coin is locked."]}));
            let page = fixture.submit(&login, form, "rate=2&inputs=100").await.text;
            assert!(page.contains("payment: 2 coins") && page.contains("A coin is locked."), "{page}");
            assert_eq!(page.contains("Sign and send"), psbt.is_some());
        }
    }
    assert!(fixture.called("sendpsbt").is_empty());
}

#[tokio::test]
async fn only_addresses_that_the_wallet_hands_out_are_offered() {
    let fixture = Fixture::start(Network::Regtest).await;
    for (info, expected) in [
        (json!({}), [true, true]),
        (json!({"fallback": {}}), [true, false]),
        (json!({"successor": "new"}), [false, false]),
    ] {
        fixture.answer("getquoruminfo", info);
        let content = fixture.content("admin", "/receive").await;
        assert_eq!(["Create address", "Legacy"].map(|text| content.contains(text)), expected);
    }
}

#[tokio::test]
async fn an_invitation_sets_its_fallback_key_apart() {
    let fixture = Fixture::start(Network::Signet).await;
    fixture.answer("listpendingapprovals", json!([{"message": "This key can spend: [00/1h]tpubKEY"}]));
    let content = fixture.content("admin", "/approvals").await;
    assert!(content.contains("This key can spend: <code class=\"key\">[00/1h]tpubKEY</code>"), "{content}");
}
