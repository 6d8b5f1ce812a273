//! Amounts, durations and command words as they are shown to the operator.

use std::time::{SystemTime, UNIX_EPOCH};

use bitcoin::{Amount, Denomination};

/// The Unix time.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

pub fn duration(seconds: u64) -> String {
    match seconds {
        ..=119 => format!("{seconds} s"),
        120..=7_199 => format!("{} min", seconds / 60),
        7_200..=172_799 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

pub fn ago(seconds: u64) -> String {
    if seconds <= 1 { "now".to_owned() } else { format!("{} ago", duration(seconds)) }
}

/// `1.25 BTC`, without trailing zeros.
pub fn btc(amount: Amount) -> String {
    format!("{} BTC", amount.to_string_in(Denomination::Bitcoin))
}

/// `1 block`, `2 blocks`.
pub fn count(number: usize, noun: &str) -> String {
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
