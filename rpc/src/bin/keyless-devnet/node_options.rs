//! Reads single options from a node's command line or `bitcoin.conf`.

use std::fs;
use std::path::Path;

use tss_wallet::text::encoding::escape_invalid;

/// Selects regtest whether a configuration file says `regtest=1`, `chain=regtest` or neither.
pub const REGTEST: [&str; 2] = ["-regtest=0", "-chain=regtest"];
/// The options that tell a client where its node is, and how to log in.
pub const CONNECTION: [&str; 7] =
    ["datadir", "conf", "rpcconnect", "rpcport", "rpcuser", "rpcpassword", "rpccookiefile"];

/// The name and value of `-name=value`.
pub fn split(word: &str) -> (&str, &str) {
    let option = word.trim_start_matches('-');
    option.split_once('=').unwrap_or((option, ""))
}

pub fn is_one_of(word: &str, names: &[&str]) -> bool {
    names.contains(&split(word).0)
}

/// The last value wins, as in Core.
pub fn value<'a>(words: &'a [String], name: &str) -> Option<&'a str> {
    let last = words.iter().map(|word| split(word)).rfind(|(given, _)| *given == name);
    last.map(|(_, value)| value).filter(|value| !value.is_empty())
}

/// The settings of a configuration file that can apply to regtest, in order. Empty if the file cannot be read.
pub fn settings(file: &Path) -> Vec<(String, String)> {
    let text = escape_invalid(&fs::read(file).unwrap_or_default());
    let (mut applies, mut found) = (true, Vec::new());
    for line in text.lines().filter_map(|line| line.split('#').next()).map(str::trim) {
        if line.starts_with('[') {
            applies = line == "[regtest]";
        } else if let Some((name, value)) = line.split_once('=').filter(|_| applies) {
            found.push((name.trim().trim_start_matches("regtest.").to_owned(), value.trim().to_owned()));
        }
    }
    found
}

pub fn setting(file: &Path, name: &str) -> Option<String> {
    settings(file).into_iter().find(|(given, _)| given == name).map(|(_, value)| value)
}
