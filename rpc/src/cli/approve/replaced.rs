//! What a requested payment replaces, in plain words.

use bitcoin::Denomination;
use keyless_api::payments::{Effect, Replaces};

use crate::cli::format::btc;

/// Labelled lines for the `replaces` field of a request.
pub fn facts(replaces: &Replaces) -> Vec<(&'static str, String)> {
    let effect = match replaces.effect {
        _ if replaces.confirmed => "already confirmed, so reject this request",
        _ if replaces.may_pay_twice => "WARNING: the recipient may be paid TWICE",
        Effect::FeeBump => "the same payments with another fee; nobody is paid twice",
        Effect::Cancellation => "this cancels it",
        Effect::Different => "WARNING: the recipients or amounts DIFFER",
    };
    let mut facts = vec![("Replaces", format!("{} ({effect})", replaces.txids.join(", ")))];
    if replaces.effect != Effect::FeeBump {
        facts.extend(replaces.payments.iter().map(|output| {
            ("Was to pay", format!("{} to {}", btc(output.amount), output.address.as_ref().unwrap_or(&output.script)))
        }));
    }
    facts.extend(
        replaces.extra_fee.map(|fee| ("Extra fee", format!("{} BTC", fee.to_string_in(Denomination::Bitcoin)))),
    );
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
        let lines: Vec<String> =
            facts(&serde_json::from_str(replaces).unwrap()).into_iter().map(|(_, line)| line).collect();
        assert_eq!(lines, ["ab (this cancels it)", "0.5 BTC to tb1qx", "0.00001 BTC"]);
    }
}
