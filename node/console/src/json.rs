//! Accessors for RPC results. A missing field reads as empty, zero or false.

use bitcoin::SignedAmount;
use serde_json::Value;

pub trait Fields {
    fn text(&self) -> &str;
    fn int(&self) -> i64;
    fn is_true(&self) -> bool;
    fn items(&self) -> &[Value];
    /// An amount in BTC.
    fn amount(&self) -> SignedAmount;
}

impl Fields for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn int(&self) -> i64 {
        self.as_i64().unwrap_or_default()
    }

    fn is_true(&self) -> bool {
        self.as_bool().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn amount(&self) -> SignedAmount {
        // A double resolves every satoshi of 21 million BTC.
        SignedAmount::from_sat((self.as_f64().unwrap_or_default() * 1e8).round() as i64)
    }
}
