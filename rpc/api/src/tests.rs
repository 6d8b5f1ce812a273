#![allow(clippy::unwrap_used)]

use crate::payments::{Effect, Replaces};
use crate::policy::PolicyInfo;
use crate::quorum::{MemberState, QuorumInfo};

#[test]
fn amounts_and_decimals_keep_every_digit() {
    let text = r#"{"txids":[],"effect":"feebump","confirmed":false,"payments":[{"scriptPubKey":"51","amount":20999999.99999999}],"fee":0.29000000,"extra_fee":-0.00000001}"#;
    let read: Replaces = serde_json::from_str(text).unwrap();
    assert_eq!((read.effect, read.payments[0].amount.to_sat()), (Effect::FeeBump, 2_099_999_999_999_999));
    assert_eq!(serde_json::to_string(&read).unwrap(), text);

    let text =
        r#"{"version":0,"policy":null,"limits_worth":[{"compromised":0,"factor":1.5},{"compromised":1,"factor":2}]}"#;
    assert_eq!(serde_json::to_string(&serde_json::from_str::<PolicyInfo>(text).unwrap()).unwrap(), text);
}

#[test]
fn a_result_of_an_older_or_newer_node_is_read() {
    let text = r#"{"wallet":"w","members":[{"self":true},{"state":"a later state"}],"a later field":1}"#;
    let read: QuorumInfo = serde_json::from_str(text).unwrap();
    assert_eq!((read.wallet.as_str(), read.health), ("w", None));
    assert_eq!(Vec::from_iter(read.members.iter().map(|member| member.state)), [None, Some(MemberState::Refuses)]);
}
