//! Paper shares: for each root, 25 words of BIP39's English list.
//!
//! A list is 256 bits of share, 8 bits that bind it to the public data, and 11 bits of checksum. That is Frostsnap's layout
//! with other hash tags, so that neither program accepts the other's words.

use std::fmt::Write as _;

use bip39::Language;
use bitcoin::secp256k1::SecretKey;

use crate::epoch::{Epoch, MAX_MEMBERS, Share, ShareKind, public_key, tagged_hash};

pub const LISTS: [char; 2] = ['A', 'B'];
pub const WORDS: usize = 25;
const WORDS_PER_LINE: usize = 5;
const WORD_BITS: usize = 11;
/// BIP39's words differ within this many letters.
const PREFIX_LETTERS: usize = 4;

/// The positions of a list's words in BIP39's list.
pub type List = [u16; WORDS];

/// No variant quotes a word, because an error may end up in a log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    #[error("it has {0} words, and a paper share has two lists of 25. Compare it with the paper")]
    Count(usize),
    #[error("list {0} has {1} words instead of 25. Compare it with the paper")]
    ListLength(char, usize),
    #[error("word {1} of list {0} is not in the word list. Compare it with the paper")]
    UnknownWord(char, usize),
    #[error("list {0} has a mistake: a word is wrong or out of place. Compare it with the paper")]
    Mistake(char),
    #[error("lists A and B both have a mistake, or they are swapped. Compare them with the paper")]
    TwoMistakes,
    #[error("its two lists are of different papers. Give each paper by itself")]
    TwoPapers,
    #[error(
        "the words are well formed, but no sheet or backup of their wallet and epoch was given. Add the sheet of this paper"
    )]
    NoSheet,
}

fn checksum(index: u8, scheme: usize, share: &[u8]) -> u16 {
    let hash = tagged_hash("keyless/paper/checksum/v1", &[&[index], &[scheme as u8], share]);
    u16::from_be_bytes([hash[0], hash[1]]) >> (16 - WORD_BITS)
}

fn encode(epoch: &Epoch, index: u8, scheme: usize, share: &SecretKey) -> List {
    let (share, root) = (share.secret_bytes(), epoch.roots[scheme].to_bytes());
    let binding =
        tagged_hash("keyless/paper/binding/v1", &[&[index], &[scheme as u8], &share, &epoch.statement, &root]);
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
pub fn print(epoch: &Epoch, share: &Share) -> String {
    let (number, fingerprint) = (epoch.number, epoch.fingerprint());
    let mut text = format!("Keyless paper share of member {}, epoch {number} ({fingerprint})\n", share.index);
    for (scheme, name) in LISTS.into_iter().enumerate() {
        let _ = write!(text, "\nList {name}\n");
        let list = encode(epoch, share.index, scheme, &share.roots[scheme]);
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

/// A word as it was typed, with the number before it and the list that it was typed under.
struct Typed {
    word: String,
    number: Option<usize>,
    list: Option<usize>,
}

/// Runs of letters and runs of digits.
fn tokens(line: &str) -> Vec<String> {
    let mut tokens: Vec<String> = Vec::new();
    for piece in line.to_lowercase().split(|character: char| !character.is_alphanumeric()) {
        let characters: Vec<char> = piece.chars().collect();
        tokens.extend(characters.chunk_by(|one, next| one.is_numeric() == next.is_numeric()).map(String::from_iter));
    }
    tokens
}

fn typed_words(text: &str) -> Vec<Typed> {
    let (mut words, mut list) = (Vec::new(), None);
    for line in text.lines() {
        let tokens = tokens(line);
        let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();
        // "list" and "member" are words too, but no word is a single letter, and no list ends with a number.
        let rest = match tokens.as_slice() {
            ["keyless", ..] => continue,
            ["member", number] if words.is_empty() && number.parse::<u8>().is_ok() => continue,
            ["list", name @ ("a" | "b"), rest @ ..] | [name @ ("a" | "b"), rest @ ..] => {
                list = Some(usize::from(*name == "b"));
                rest
            }
            all => all,
        };
        let mut number = None;
        for token in rest {
            match token.parse() {
                Ok(parsed) => number = Some(parsed),
                Err(_) => words.push(Typed { word: (*token).to_owned(), number: number.take(), list }),
            }
        }
    }
    words
}

/// Whether a text has as many words as a paper.
pub fn is_complete(text: &str) -> bool {
    typed_words(text).len() >= LISTS.len() * WORDS
}

fn look_up(typed: &str) -> Option<u16> {
    let fits = |word: &&str| *word == typed || (typed.len() >= PREFIX_LETTERS && word.starts_with(typed));
    Language::English.word_list().iter().position(fits)?.try_into().ok()
}

/// The words of one line, or the position of the first that is unknown.
pub fn parse_line(line: &str) -> Result<Vec<u16>, usize> {
    typed_words(line).iter().enumerate().map(|(position, typed)| look_up(&typed.word).ok_or(position)).collect()
}

fn parse_list(name: char, mut words: Vec<&Typed>) -> Result<List, WordsError> {
    // Words that were copied column by column are put in order by their numbers.
    let place = |word: &Typed| Some(word.number?.checked_sub(1)? % WORDS);
    if (0..WORDS).all(|wanted| words.iter().any(|word| place(word) == Some(wanted))) {
        words.sort_by_key(|word| place(word));
    }
    let count = words.len();
    let words: [&Typed; WORDS] = words.try_into().map_err(|_| WordsError::ListLength(name, count))?;
    let mut list = [0; WORDS];
    for (position, typed) in words.into_iter().enumerate() {
        list[position] = look_up(&typed.word).ok_or(WordsError::UnknownWord(name, position + 1))?;
    }
    Ok(list)
}

/// The two lists of one paper.
pub struct Words([List; 2]);

impl Words {
    pub fn of(lists: [List; 2]) -> Self {
        Self(lists)
    }

    /// Forgives case, spacing, punctuation, numbering, headings and prefixes of four letters.
    pub fn parse(text: &str) -> Result<Self, WordsError> {
        let words = typed_words(text);
        let has_headings = words.iter().any(|word| word.list == Some(1));
        if !has_headings && words.len() != LISTS.len() * WORDS {
            return Err(WordsError::Count(words.len()));
        }
        let list = |scheme: usize| {
            let list_of =
                |position: usize, word: &Typed| if has_headings { word.list.unwrap_or(0) } else { position / WORDS };
            let own = words.iter().enumerate().filter(|(position, word)| list_of(*position, word) == scheme);
            parse_list(LISTS[scheme], own.map(|(_, word)| word).collect())
        };
        Ok(Self([list(0)?, list(1)?]))
    }

    /// The epoch, the member and the share of one list. Every bit of the list must fit.
    fn find(&self, scheme: usize, epochs: &[&Epoch]) -> Option<(usize, u8, SecretKey)> {
        let share = SecretKey::from_slice(&share_bytes(&self.0[scheme])).ok()?;
        let public = public_key(&share);
        epochs.iter().enumerate().find_map(|(position, epoch)| {
            let index = epoch.public_shares[scheme].iter().position(|known| *known == public)? as u8 + 1;
            (encode(epoch, index, scheme, &share) == self.0[scheme]).then_some((position, index, share))
        })
    }

    fn has_checksum(&self, scheme: usize, index: u8) -> bool {
        self.0[scheme][WORDS - 1] == checksum(index, scheme, &share_bytes(&self.0[scheme]))
    }

    /// Checks the words against the public shares of these epochs. Returns the position of their epoch too.
    pub fn find_share(&self, epochs: &[&Epoch], source: &str) -> Result<(usize, Share), WordsError> {
        match (self.find(0, epochs), self.find(1, epochs)) {
            (Some((position, index, ecdsa)), Some((other, other_index, schnorr)))
                if (position, index) == (other, other_index) =>
            {
                Ok((
                    position,
                    Share { source: source.to_owned(), index, roots: [ecdsa, schnorr], kind: ShareKind::Paper },
                ))
            }
            (Some(_), Some(_)) => Err(WordsError::TwoPapers),
            (None, Some(_)) => Err(WordsError::Mistake(LISTS[0])),
            (Some(_), None) => Err(WordsError::Mistake(LISTS[1])),
            (None, None) => {
                let any = |fits: &dyn Fn(u8) -> bool| (1..=MAX_MEMBERS as u8).any(fits);
                let is_well_formed = any(&|index| self.has_checksum(0, index) && self.has_checksum(1, index));
                Err(match [0, 1].map(|scheme| any(&|index| self.has_checksum(scheme, index))) {
                    _ if is_well_formed => WordsError::NoSheet,
                    [true, true] => WordsError::TwoPapers,
                    [false, true] => WordsError::Mistake(LISTS[0]),
                    [true, false] => WordsError::Mistake(LISTS[1]),
                    [false, false] => WordsError::TwoMistakes,
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::epoch::example;

    fn read(text: &str) -> Result<[SecretKey; 2], WordsError> {
        Words::parse(text)?.find_share(&[&example().0], "").map(|(_, share)| share.roots)
    }

    fn plain_words() -> Vec<String> {
        let (epoch, share) = example();
        typed_words(&print(&epoch, &share)).into_iter().map(|typed| typed.word).collect()
    }

    #[test]
    fn the_words_of_a_share_never_change() {
        assert_eq!(plain_words()[22..27].join(" "), "beef release purpose arch flame");
    }

    #[test]
    fn typing_habits_are_forgiven() {
        let ((epoch, share), words) = (example(), plain_words());
        let numbered =
            |order: &mut dyn Iterator<Item = usize>| order.map(|at| format!("{}){} ", at + 1, words[at])).collect();
        for text in [
            print(&epoch, &share),
            print(&epoch, &share).to_uppercase().replace(' ', "\u{a0}\t"),
            words.join(", "),
            format!("Member 2\nA: {}\n\nB: {}", words[..25].join(" "), words[25..].join("\n")),
            words.iter().map(|word| word.chars().take(4).collect::<String>() + " ").collect(),
            numbered(&mut (0..50)),
            numbered(&mut (0..50).map(|at| at / 25 * 25 + at % 5 * 5 + at % 25 / 5)),
        ] {
            assert_eq!(read(&text), Ok(share.roots), "{text}");
        }
    }

    #[test]
    fn any_changed_word_is_blamed_on_its_list() {
        let (words, all) = (plain_words(), Language::English.word_list());
        for position in 0..words.len() {
            let list = LISTS[position / WORDS];
            let changed =
                |word: &str| [&words[..position], &[word.to_owned()], &words[position + 1..]].concat().join(" ");
            for bit in 0..WORD_BITS {
                let other = all[usize::from(look_up(&words[position]).unwrap() ^ 1 << bit)];
                assert_eq!(read(&changed(other)), Err(WordsError::Mistake(list)));
            }
            assert_eq!(read(&changed("zzz")), Err(WordsError::UnknownWord(list, position % WORDS + 1)));
            assert_eq!(read(&changed("")), Err(WordsError::Count(49)));
        }
    }

    #[test]
    fn words_fit_only_their_own_public_data() {
        let (mut epoch, share) = example();
        let words = Words::parse(&print(&epoch, &share)).unwrap();
        assert_eq!(words.find_share(&[], "").err(), Some(WordsError::NoSheet));
        epoch.roots[1].chain_code[0] ^= 1;
        assert!(words.find_share(&[&epoch], "").is_err());
    }
}
