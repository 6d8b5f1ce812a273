//! The rule for renewals, which `keyless-cli -setup` and the console offer for a wallet with a fallback key.

use bitcoin::Amount;

use crate::policy::{Limit, Rule};

/// The offer, without its final mark.
pub const OFFER: &str = "Sign renewals without asking, for up to 0.01 BTC of fees in 30 days";

/// What else the rule signs.
pub const SCOPE: &str =
    "The rule for renewals also signs other transactions that pay only this wallet or its successor.";

/// It must come before a rule that matches everything.
pub fn rule() -> Rule {
    Rule {
        name: "upkeep".to_owned(),
        action: "sign".to_owned(),
        recipients: Some(Vec::new()),
        fee_budget: Some(Limit { amount: Amount::from_sat(1_000_000), seconds: 30 * 86_400 }),
        ..Rule::default()
    }
}
