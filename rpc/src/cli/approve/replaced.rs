//! What a requested payment replaces, in plain words.

use crate::cli::format::btc;
use crate::cli::node::{items, text};
use crate::json::Value;

/// Labelled lines for the `replaces` field of a request.
pub fn facts(replaces: &Value) -> Vec<(&'static str, String)> {
    if replaces.is_null() {
        return Vec::new();
    }
    let effect = match text(replaces, "effect") {
        _ if replaces.member("confirmed").as_bool() == Some(true) => "already confirmed, so reject this request",
        _ if replaces.member("may_pay_twice").as_bool() == Some(true) => "WARNING: the recipient may be paid TWICE",
        "feebump" => "the same payments with another fee; nobody is paid twice",
        "cancellation" => "this cancels it",
        _ => "WARNING: the recipients or amounts DIFFER",
    };
    let txids: Vec<&str> = items(replaces.member("txids")).iter().map(Value::val_str).collect();
    let mut facts = vec![("Replaces", format!("{} ({effect})", txids.join(", ")))];
    if text(replaces, "effect") != "feebump" {
        facts.extend(items(replaces.member("payments")).iter().map(|payment| {
            let recipient = payment.member("address").as_str().unwrap_or(text(payment, "scriptPubKey"));
            ("Was to pay", format!("{} to {recipient}", btc(payment.member("amount"))))
        }));
    }
    facts.extend(replaces.find("extra_fee").map(|fee| ("Extra fee", btc(fee))));
    facts
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_cancellation_names_the_payment_and_the_extra_fee() {
        let replaces = r#"{"txids":["ab"],"effect":"cancellation","confirmed":false,
            "payments":[{"address":"tb1qx","amount":0.50000000}],"extra_fee":0.00001000}"#;
        let lines: Vec<String> = facts(&Value::parse(replaces).unwrap()).into_iter().map(|(_, line)| line).collect();
        assert_eq!(lines, ["ab (this cancels it)", "0.5 BTC to tb1qx", "0.00001 BTC"]);
    }
}
