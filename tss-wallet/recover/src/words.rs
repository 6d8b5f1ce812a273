//! Paper shares: for each root, 25 words of BIP39's English list.
//!
//! A list is 256 bits of share, 8 bits that bind it to the public data, and 11 bits of checksum. That is Frostsnap's layout
//! with other hash tags, so that neither program accepts the other's words.

mod search;
#[cfg(test)]
mod tests;
mod text;

use std::fmt::Write as _;

use bip39::Language;
use bitcoin::secp256k1::SecretKey;

pub use self::search::Paper;
pub use self::text::{Word, Words, parse_line};
use crate::epoch::{Epoch, Root, tagged_hash};

pub const LISTS: [char; 2] = ['A', 'B'];
pub const WORDS: usize = 25;
const WORDS_PER_LINE: usize = 5;
const WORD_BITS: usize = 11;
const BINDING_BITS: usize = 8;

/// The positions of a list's words in BIP39's list.
type List = [u16; WORDS];

/// What is wrong with a paper. No variant quotes a word, because a message may end up in a log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    #[error("word {1} of list {0} is wrong or missing. The public share has corrected it")]
    Word(char, usize),
    #[error("list {0} has an extra word before word {1}. It is left out")]
    Extra(char, usize),
    #[error("word {1} of list {0} is swapped with the next. The public share has corrected that")]
    Swapped(char, usize),
    #[error(
        "list {0} has more than one mistake, or is missing, so only the other list counts. Compare it with the paper"
    )]
    Lost(char),
    #[error("word {place} of line {line} is not in the word list. Compare it with the paper")]
    Unknown { line: usize, place: usize },
}

/// Why a text gives no list at all.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    #[error("it is no Keyless backup or public sheet, and it has {0} words where a paper share has two lists of 25")]
    Count(usize),
    #[error("neither list fits a public share, and {0}")]
    Unknown(Mistake),
    #[error(
        "neither list fits a public share: each has several mistakes, or no sheet or backup of their epoch was given. \
         Compare them with the paper, and add its sheet"
    )]
    NoFit,
    #[error(
        "the words are well formed, but no sheet or backup of their wallet and epoch was given. Add the sheet of this paper"
    )]
    NoSheet,
}

fn checksum(index: u8, scheme: usize, share: &[u8]) -> u16 {
    let hash = tagged_hash("keyless/paper/checksum/v1", &[&[index], &[scheme as u8], share]);
    u16::from_be_bytes([hash[0], hash[1]]) >> (16 - WORD_BITS)
}

fn encode(statement: &[u8; 32], root: &Root, index: u8, scheme: usize, share: &SecretKey) -> List {
    let (share, root) = (share.secret_bytes(), root.to_bytes());
    let binding = tagged_hash("keyless/paper/binding/v1", &[&[index], &[scheme as u8], &share, statement, &root]);
    let bytes = [share.as_slice(), &binding[..1]].concat();
    let mut list = [0; WORDS];
    for bit in 0..8 * bytes.len() {
        list[bit / WORD_BITS] = list[bit / WORD_BITS] << 1 | u16::from(bytes[bit / 8] >> (7 - bit % 8) & 1);
    }
    list[WORDS - 1] = checksum(index, scheme, &share);
    list
}

fn share_bytes(list: &List) -> [u8; 32] {
    let mut bytes = [0; 32];
    for bit in 0..8 * bytes.len() {
        bytes[bit / 8] = bytes[bit / 8] << 1 | (list[bit / WORD_BITS] >> (WORD_BITS - 1 - bit % WORD_BITS) & 1) as u8;
    }
    bytes
}

/// The text to copy onto paper. [`Words::parse`] reads it.
pub fn print(epoch: &Epoch, statement: &[u8; 32], index: u8, shares: &[SecretKey; 2]) -> String {
    let (number, fingerprint) = (epoch.number, epoch.fingerprint());
    let mut text = format!("Keyless paper share of member {index}, epoch {number} ({fingerprint})\n");
    for (scheme, name) in LISTS.into_iter().enumerate() {
        let _ = write!(text, "\nList {name}\n");
        let list = encode(statement, &epoch.roots[scheme], index, scheme, &shares[scheme]);
        let word = |(number, word): (usize, u16)| {
            format!("{number:>2}. {:<9}", Language::English.word_list()[usize::from(word)])
        };
        let words: Vec<String> = (1..).zip(list).map(word).collect();
        for line in words.chunks(WORDS_PER_LINE) {
            let _ = writeln!(text, "{}", line.join(" ").trim_end());
        }
    }
    text
}
