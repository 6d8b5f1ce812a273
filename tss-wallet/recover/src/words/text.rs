//! The words in a transcript. A heading can hold words of the list too, so the search gets several readings to try.

use bip39::Language;

use super::{LISTS, WORDS};
use crate::transcript::{ILLEGIBLE, pieces};

/// BIP39's words differ within this many letters.
const PREFIX_LETTERS: usize = 4;
const MAX_LETTERS: usize = 8;

/// A position in BIP39's list, or `None` for anything else.
pub type Word = Option<u16>;

struct Typed {
    word: Word,
    /// The number before it.
    number: Option<usize>,
    is_illegible: bool,
}

fn look_up(typed: &str) -> Word {
    let all = Language::English.word_list();
    let position = all.partition_point(|word| *word < typed);
    let word = all.get(position)?;
    (*word == typed || (typed.len() >= PREFIX_LETTERS && word.starts_with(typed))).then_some(position as u16)
}

/// Two words that a lost line break has joined.
fn split_joined(typed: &str) -> Option<[u16; 2]> {
    (1..=MAX_LETTERS).rev().find_map(|at| {
        let (first, second) = typed.split_at_checked(at)?;
        Some([Language::English.find_word(first)?, Language::English.find_word(second)?])
    })
}

struct Line {
    words: Vec<Typed>,
    /// Whether it looks like a heading or a footer.
    is_prose: bool,
}

impl Line {
    fn parse(line: &str) -> Self {
        let mut tokens: Vec<String> = Vec::new();
        for piece in pieces(line) {
            let characters: Vec<char> = piece.chars().collect();
            tokens
                .extend(characters.chunk_by(|one, next| one.is_numeric() == next.is_numeric()).map(String::from_iter));
        }
        let tokens: Vec<&str> = tokens.iter().map(String::as_str).collect();
        let (["list", "a" | "b", rest @ ..] | ["a" | "b", rest @ ..] | rest) = tokens.as_slice();
        let (mut words, mut number) = (Vec::new(), None);
        for token in rest {
            if let Ok(parsed) = token.parse() {
                number = Some(parsed);
                continue;
            }
            let found = match (look_up(token), split_joined(token)) {
                (None, Some(both)) => both.map(Some).to_vec(),
                (word, _) => vec![word],
            };
            let is_illegible = token.contains(ILLEGIBLE);
            words.extend(found.into_iter().map(|word| Typed { word, number: number.take(), is_illegible }));
        }
        let known = words.iter().filter(|typed| typed.word.is_some()).count();
        Self { is_prose: is_title(line) || number.is_some() || 2 * known <= words.len(), words }
    }
}

fn is_title(line: &str) -> bool {
    match pieces(line).collect::<Vec<_>>().as_slice() {
        ["keyless", ..] => true,
        ["member", number] => number.parse::<u8>().is_ok(),
        _ => false,
    }
}

/// The words of a line from the keyboard, or the position of the first that is neither known nor marked as illegible.
pub fn parse_line(line: &str) -> Result<Vec<Word>, usize> {
    let words = if is_title(line) { Vec::new() } else { Line::parse(line).words };
    match words.iter().position(|typed| typed.word.is_none() && !typed.is_illegible) {
        Some(position) => Err(position),
        None => Ok(words.iter().map(|typed| typed.word).collect()),
    }
}

/// A transcript of one or more papers.
pub struct Words {
    /// Sequences in which a list may be a run of words.
    pub(super) readings: Vec<Vec<Word>>,
    /// The line and the place in it of the first word that is not in the word list, from 1.
    pub(super) first_unknown: Option<(usize, usize)>,
}

impl Words {
    pub fn of(words: Vec<Word>) -> Self {
        Self { readings: vec![words], first_unknown: None }
    }

    pub fn parse(text: &str) -> Self {
        let lines: Vec<Line> = text.lines().map(Line::parse).collect();
        let all = || lines.iter().flat_map(|line| &line.words);
        let known = || all().filter(|typed| typed.word.is_some());
        let body = || (1..).zip(&lines).filter(|(_, line)| !line.is_prose);
        // For lists in columns or side by side: the first word with each number, then the last.
        let numbered =
            |place: usize| known().filter(move |typed| [Some(place), Some(place + WORDS)].contains(&typed.number));
        let first = (1..=WORDS).map(|place| numbered(place).next()?.word);
        let last = (1..=WORDS).map(|place| numbered(place).next_back()?.word);
        let readings = vec![
            all().map(|typed| typed.word).collect(),
            body().flat_map(|(_, line)| &line.words).map(|typed| typed.word).collect(),
            first.chain(last).collect(),
            known().map(|typed| typed.word).collect(),
        ];
        let unknown = |(number, line): (usize, &Line)| {
            Some((number, line.words.iter().position(|typed| typed.word.is_none())? + 1))
        };
        Self { readings, first_unknown: body().find_map(unknown) }
    }

    /// The number of different words of the word list.
    pub(super) fn count(&self) -> usize {
        self.readings[0].iter().flatten().collect::<std::collections::BTreeSet<_>>().len()
    }

    /// Whether there are more words than a sheet's comments and names account for.
    pub fn are_enough_for_a_paper(&self) -> bool {
        self.count() >= LISTS.len() * WORDS
    }
}
