//! Setting and changing a share's passphrase, and unlocking the share.

use std::time::SystemTime;

use bitcoin::Network;
use serde_json::{Value, json};

use super::Fixture;

const STRONG: &str = "plum-river-socket-owl";

impl Fixture {
    /// The parameters of each call of a method.
    fn arguments(&self, method: &str) -> Vec<Value> {
        let calls = self.node.params.lock();
        calls.iter().filter(|call| call.0 == method).map(|call| serde_json::from_str(&call.1).unwrap()).collect()
    }
}

#[tokio::test]
async fn a_share_stays_unlocked_until_a_restart_unless_the_operator_chooses_less() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.submit(&login, "/share/encrypt", &format!("passphrase={STRONG}&passphrase2={STRONG}")).await;
    assert_eq!(fixture.arguments("walletpassphrase"), [json!([STRONG, 100_000_000])]);
    fixture.answer("getwalletinfo", json!({"quorum": {}, "unlocked_until": 0}));
    assert_eq!(fixture.get(&login, "/share").await.between("name=\"duration\"><option value=\"", '"'), "100000000");
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (seconds, text) in [(30 * 86_400, "locks itself"), (100_000_000, "until the node restarts")] {
        fixture.answer("getwalletinfo", json!({"quorum": {}, "unlocked_until": now + seconds}));
        assert!(fixture.content("admin", "/share").await.contains(text), "{text}");
    }
}

#[tokio::test]
async fn a_passphrase_is_changed_only_to_one_that_is_repeated_and_not_weak() {
    let fixture = Fixture::start(Network::Regtest).await;
    let login = fixture.log_in("admin").await;
    fixture.answer("getwalletinfo", json!({"quorum": {}, "unlocked_until": 0}));
    for (new, repeated, said) in
        [(STRONG, "other", "differ"), ("short", "short", "is weak"), (STRONG, STRONG, "is changed")]
    {
        let fields = format!("changing=on&passphrase_old=former-secret&passphrase={new}&passphrase2={repeated}");
        let page = fixture.submit(&login, "/share/passphrase", &fields).await.text;
        assert!(page.contains(said) && !page.contains("former-secret") && !page.contains(STRONG), "{page}");
    }
    assert_eq!(fixture.arguments("walletpassphrasechange"), [json!(["former-secret", STRONG])]);
}
