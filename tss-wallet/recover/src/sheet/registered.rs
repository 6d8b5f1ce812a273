//! The registered descriptors on a sheet. They stand as plain text after the sheet's checksum, so that any wallet program can take
//! them, damage to them costs no key, and a release that knows none reads the rest. Each has its own checksum (BIP380).

use std::fmt::Write as _;

use super::text::near;
use crate::epoch::registered::{Registered, has_valid_checksum};

/// Their number is at the top of the sheet, so that a lost last page is noticed.
const COUNT_NAME: &str = "multisigs";
const NAME: &str = "descriptor";
const CHARACTERS_PER_LINE: usize = 64;
const CHECKSUM_CHARACTERS: usize = 8;
const ALPHABET: &str = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ()[]{}<>,;:/*'_";
/// The work of a repair grows with the square of the length.
const MAX_REPAIRED_CHARACTERS: usize = 1_200;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescriptorDamage {
    #[error("the sheet's \"descriptor {0}\" has a mistake. It is repaired, and its checksum confirms that")]
    Repaired(usize),
    #[error(
        "the sheet's \"descriptor {0}\" is missing or has mistakes, and the coins of that multisig cannot be found without it. \
         Compare it with the paper, where capitals matter, or add another sheet or a backup of the wallet"
    )]
    Lost(usize),
}

/// The line for the top of the sheet, and the text for its end. Both are empty without descriptors.
pub fn print(registered: &Registered) -> (String, String) {
    if registered.is_empty() {
        return Default::default();
    }
    let mut text = "\n# Multisigs with this wallet as one key. Capitals matter; spaces do not.".to_owned();
    for (number, descriptor) in (1..).zip(registered) {
        let _ = write!(text, "\n{NAME} {number}:");
        // The checksum starts no line, where it would look like a comment.
        let checksum_start = descriptor.find('#').unwrap_or(descriptor.len());
        for (at, character) in descriptor.char_indices() {
            if at % CHARACTERS_PER_LINE == 0 && at < checksum_start {
                text.push_str("\n  ");
            }
            text.push(character);
        }
    }
    (format!("{COUNT_NAME}: {}\n", registered.len()), text + "\n")
}

/// The number and the rest of each occurrence of `name`, in any case, that a number follows.
fn numbered<'a>(text: &'a str, name: &str) -> Vec<(usize, &'a str)> {
    let starts: Vec<usize> = text.to_ascii_lowercase().match_indices(name).map(|(at, _)| at).collect();
    let ends = starts.iter().copied().skip(1).chain([text.len()]);
    let section = |(start, end): (&usize, usize)| {
        let section = text[start + name.len()..end].trim_start_matches(':');
        let rest = section.trim_start_matches(|character: char| character.is_ascii_digit());
        let number: u16 = section[..section.len() - rest.len()].parse().ok()?;
        Some((usize::from(number), rest.trim_start_matches(':')))
    };
    starts.iter().zip(ends).filter_map(section).collect()
}

/// Reads a transcript that has kept its capitals.
pub fn parse(text: &str) -> (Registered, Vec<DescriptorDamage>) {
    // The title has the wallet's name, which may be any text.
    let (before, title) = text.split_once(super::TITLE).unwrap_or_default();
    let untitled = title.split_once("\", fingerprint ").map_or([text, ""], |(_, after)| [before, after]);
    let text: String = untitled.into_iter().flat_map(str::split_whitespace).collect();
    let text = text.replace(|other: char| !other.is_ascii(), "?");
    let (mut registered, mut damage) = (Registered::new(), Vec::new());
    let sections = numbered(&text, NAME);
    for (number, section) in &sections {
        let end = section.find('#').map_or(0, |at| section.len().min(at + 1 + CHECKSUM_CHARACTERS));
        let typed = &section[..end];
        if has_valid_checksum(typed) {
            registered.insert(typed.to_owned());
        } else if typed.len() <= MAX_REPAIRED_CHARACTERS
            && let Some(repaired) = near(typed, ALPHABET).find(|guess| has_valid_checksum(guess))
        {
            registered.insert(repaired);
            damage.push(DescriptorDamage::Repaired(*number));
        } else {
            damage.push(DescriptorDamage::Lost(*number));
        }
    }
    let count = numbered(&text, COUNT_NAME).first().map_or(0, |(count, _)| *count);
    if sections.len() < count {
        let missing = (1..=count).find(|number| sections.iter().all(|(found, _)| found != number));
        damage.extend(missing.map(DescriptorDamage::Lost));
    }
    (registered, damage)
}
