//! Amounts, durations and command words as they are shown to the operator.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::json::Value;

/// The Unix time.
pub fn now() -> i64 {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

pub fn duration(seconds: i64) -> String {
    match seconds {
        ..=119 => format!("{} s", seconds.max(0)),
        120..=7_199 => format!("{} min", seconds / 60),
        7_200..=172_799 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

pub fn ago(seconds: i64) -> String {
    if seconds <= 1 { "now".to_owned() } else { format!("{} ago", duration(seconds)) }
}

/// `1.25 BTC` from the number `1.25000000`.
pub fn btc(amount: &Value) -> String {
    let digits = amount.val_str();
    let digits = if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits };
    format!("{digits} BTC")
}

/// `1 block`, `2 blocks`.
pub fn count(number: i64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// A word as it must be typed into a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_=/.:@,+".contains(character);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
