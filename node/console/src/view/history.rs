//! Rows of `listhistory` in words.

use maud::Markup;
use serde_json::{Value, json};

use crate::json::Fields as _;
use crate::markup::format::{capitalized, count};
use crate::markup::icon::Icon;
use crate::markup::{Tone, badge};

/// A category, its icon and its name.
pub const CATEGORIES: [(&str, Icon, &str); 6] = [
    ("receive", Icon::Receive, "Received"),
    ("send", Icon::Send, "Sent"),
    ("cancellation", Icon::Cross, "Cancellation"),
    ("transfer", Icon::Wallet, "Transfer to self"),
    ("mined", Icon::Block, "Mined"),
    ("joint", Icon::Members, "Joint transaction"),
];
pub const STATUSES: [&str; 6] = ["confirmed", "unconfirmed", "replaced", "cancelled", "abandoned", "conflicted"];
/// A coinbase can be spent after this many further blocks.
const MATURITY: i64 = 100;

pub fn category(row: &Value) -> (Icon, &'static str) {
    let known = CATEGORIES.into_iter().find(|(category, ..)| row["category"] == *category);
    known.map_or((Icon::Info, "Other"), |(_, icon, name)| (icon, name))
}

pub fn counts_toward_balance(row: &Value) -> bool {
    matches!(row["status"].text(), "confirmed" | "unconfirmed")
}

pub fn status(row: &Value) -> Markup {
    match (row["status"].text(), row["confirmations"].int()) {
        ("unconfirmed", _) => badge(Tone::Warn, "Unconfirmed"),
        ("confirmed", ..=MATURITY) if row["category"] == "mined" => badge(Tone::Plain, "Maturing"),
        ("confirmed", confirmations @ ..6) => badge(Tone::Good, &count(confirmations, "confirmation")),
        ("confirmed", _) => badge(Tone::Good, "Confirmed"),
        (other, _) => badge(Tone::Plain, &capitalized(other)),
    }
}

/// A row for an entry of `listtransactions` or a result of `gettransaction`, for users who may not call `listhistory`.
pub fn from_core_entry(entry: &Value) -> Value {
    let status = match entry["confirmations"].int() {
        1.. => "confirmed",
        _ if entry["abandoned"].is_true() => "abandoned",
        0 if entry["mempoolconflicts"].items().is_empty() && entry["category"] != "orphan" => "unconfirmed",
        _ => "replaced",
    };
    let mut row = entry.clone();
    row["status"] = json!(status);
    if entry["generated"].is_true() {
        row["category"] = json!("mined");
    }
    if entry["details"].is_null() {
        row["details"] = json!([entry]);
    }
    row
}
