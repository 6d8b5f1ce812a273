//! The results of Bitcoin Core's methods, as far as the pages read them. `keyless-api` has those of Keyless's own.
//!
//! A result that lacks a required field is an error on the page. Only unit tests may script results with fields left out.

pub mod chain;
pub mod wallet;

use bitcoin::{Amount, SignedAmount};
use serde::{Deserialize, Deserializer};

/// No amount of a result is too large for this.
pub fn signed(amount: Amount) -> SignedAmount {
    amount.to_signed().unwrap_or(SignedAmount::MAX)
}

/// A double resolves every satoshi of 21 million BTC.
pub fn from_btc(btc: f64) -> SignedAmount {
    SignedAmount::from_sat((btc * 1e8).round() as i64)
}

fn btc<'de, D: Deserializer<'de>>(number: D) -> Result<SignedAmount, D::Error> {
    f64::deserialize(number).map(from_btc)
}

fn optional_btc<'de, D: Deserializer<'de>>(number: D) -> Result<Option<SignedAmount>, D::Error> {
    Ok(Option::deserialize(number)?.map(from_btc))
}
