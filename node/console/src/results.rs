//! The results of RPC methods, as far as the pages read them.
//!
//! A result that lacks a required field is an error on the page. A test checks the names of the fields, also the optional ones,
//! against the methods' help. Only unit tests may script results with fields left out.

pub mod chain;
pub mod payment;
pub mod policy;
pub mod quorum;
pub mod wallet;

use bitcoin::SignedAmount;
use serde::{Deserialize, Deserializer};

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

#[cfg(test)]
mod tests {
    /// The help pages leave out the methods that Core answers, and so this leaves out `chain`.
    #[test]
    fn every_field_is_in_the_help() {
        let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../rpc/src/help/pages")).unwrap();
        let mut help: String = pages.map(|page| std::fs::read_to_string(page.unwrap().path()).unwrap()).collect();
        help += include_str!("../../../rpc/src/help/pages.rs");
        let sources = [
            include_str!("results/payment.rs"),
            include_str!("results/policy.rs"),
            include_str!("results/quorum.rs"),
            include_str!("results/wallet.rs"),
        ]
        .concat();
        let fields = sources.lines().zip(sources.lines().skip(1)).filter_map(|(attribute, line)| {
            let (name, _) = line.strip_prefix("    pub ")?.strip_suffix(',')?.split_once(": ")?;
            attribute.split_once("rename = \"").map_or(Some(name), |(_, rest)| rest.split('"').next())
        });
        let (known, unknown): (Vec<_>, Vec<_>) = fields.partition(|name| help.contains(&format!("\"{name}\",")));
        assert!(known.len() > 200 && unknown.is_empty(), "{unknown:?}");
    }
}
