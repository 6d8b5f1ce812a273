//! Paper shares from standard input. On a terminal each line is checked as it is typed, and a wrong list is asked for again.

use std::io::{self, BufRead, IsTerminal as _};

use zeroize::Zeroizing;

use crate::epoch::{Epoch, Share};
use crate::output::Failure;
use crate::words::{self, LISTS, List, WORDS, Words, WordsError};

#[derive(Debug, thiserror::Error)]
enum TypingError {
    #[error(transparent)]
    Words(#[from] WordsError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The share, and the position of its epoch.
pub fn read_paper(epochs: &[&Epoch], source: &str) -> Result<(usize, Share), Failure> {
    let (is_terminal, mut input) = (io::stdin().is_terminal(), io::stdin().lock());
    let read = if is_terminal { ask } else { read_piped };
    read(&mut input, epochs, source).map_err(|error| Failure::new(source, error))
}

fn read_piped(input: &mut dyn BufRead, epochs: &[&Epoch], source: &str) -> Result<(usize, Share), TypingError> {
    let mut text = Zeroizing::new(String::new());
    while !words::is_complete(&text) && input.read_line(&mut text)? > 0 {}
    Ok(Words::parse(&text)?.find_share(epochs, source)?)
}

fn ask(input: &mut dyn BufRead, epochs: &[&Epoch], source: &str) -> Result<(usize, Share), TypingError> {
    eprintln!(
        "Type the words of {source} in the order of their numbers. A line with only \"-\" starts the list again."
    );
    let mut lists = [ask_list(input, LISTS[0])?, ask_list(input, LISTS[1])?];
    loop {
        match Words::of(lists).find_share(epochs, source) {
            Err(error @ (WordsError::Mistake(_) | WordsError::TwoMistakes)) => {
                eprintln!("Not yet: {error}, and type it again.");
                for (list, name) in lists.iter_mut().zip(LISTS) {
                    if [WordsError::Mistake(name), WordsError::TwoMistakes].contains(&error) {
                        *list = ask_list(input, name)?;
                    }
                }
            }
            outcome => return Ok(outcome?),
        }
    }
}

fn ask_list(input: &mut dyn BufRead, name: char) -> Result<List, TypingError> {
    let mut typed: Vec<u16> = Vec::new();
    loop {
        if let Ok(list) = typed.as_slice().try_into() {
            return Ok(list);
        }
        eprint!("List {name}, from word {} of {WORDS}: ", typed.len() + 1);
        let mut line = Zeroizing::new(String::new());
        if input.read_line(&mut line)? == 0 {
            return Err(WordsError::ListLength(name, typed.len()).into());
        }
        match words::parse_line(&line) {
            _ if line.trim() == "-" => typed.clear(),
            Err(position) => {
                eprintln!("Word {} is not in the word list. Type that line again.", typed.len() + position + 1)
            }
            Ok(words) if typed.len() + words.len() > WORDS => {
                eprintln!("That makes more than {WORDS} words. Type that line again.")
            }
            Ok(words) => typed.extend(words),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::epoch::example;

    #[test]
    fn a_typo_costs_one_line_and_a_wrong_word_one_list() {
        let (epoch, share) = example();
        let paper = words::print(&epoch, &share);
        let (first, second) = paper.split_once("List B").unwrap();
        let wrong = second.replace("arch", "zoo");
        let session = format!("zoo eqiup\nzoo\n-\n{first}{wrong}{second}");
        let mut input = session.as_bytes();
        assert_eq!(ask(&mut input, &[&epoch], "").unwrap().1.roots, share.roots);
        assert!(input.is_empty());
        let ended = ask(&mut first.as_bytes(), &[&epoch], "").err();
        assert!(matches!(ended, Some(TypingError::Words(WordsError::ListLength('B', 0)))));
    }
}
