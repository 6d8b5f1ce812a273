//! Signing policies that are read from a file or from standard input.

use std::io::Read as _;

use super::CliError;
use crate::json::Value;
use crate::wallet::parse_policy_document;

/// The policy that the argument of `setsigningpolicy` stands for: JSON, a file's name, or `-` for standard input.
pub fn argument(word: &str) -> Result<Value, CliError> {
    if word.trim_start_matches('\u{feff}').trim_start().starts_with(['{', '[', '"']) {
        return parse(word, "Error parsing JSON");
    }
    if word == "-" {
        let mut bytes = Vec::new();
        let read = std::io::stdin().read_to_end(&mut bytes);
        read.map_err(|error| CliError::other(format!("Cannot read the policy from standard input: {error}")))?;
        return decode(&bytes, "standard input");
    }
    read(word.strip_prefix('@').unwrap_or(word))
}

pub fn read(path: &str) -> Result<Value, CliError> {
    let failed = |error| CliError::other(format!("Cannot read the policy file \"{path}\": {error}"));
    decode(&std::fs::read(path).map_err(failed)?, path)
}

fn decode(bytes: &[u8], source: &str) -> Result<Value, CliError> {
    let not_text = |_| CliError::other(format!("{source}: the policy is not UTF-8 text. Save it as UTF-8."));
    parse(std::str::from_utf8(bytes).map_err(not_text)?, source)
}

fn parse(text: &str, source: &str) -> Result<Value, CliError> {
    parse_policy_document(text).map_err(|error| CliError::other(format!("{source}: {}", error.message)))
}
