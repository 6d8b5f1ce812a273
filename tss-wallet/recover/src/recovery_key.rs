//! Makes a recovery key, and gets the words of existing ones from files or from standard input.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use keyless_recovery_key::{KeyFingerprint, RecoveryKey, WORD_COUNT, WordsError};
use keyless_text::escape_controls;
use rand::RngCore as _;
use rand::rngs::OsRng;
use zeroize::Zeroizing;

use crate::output::{self, Failure};
use crate::transcript;

const WORDS_PER_LINE: usize = 6;
/// A terminal's second screen, which has no scrollback and is erased when the program leaves it.
const ENTER_SECOND_SCREEN: &str = "\x1b[?1049h\x1b[H";
const LEAVE_SECOND_SCREEN: &str = "\x1b[2J\x1b[?1049l";

fn read_line(prompt: &str) -> Result<Option<Zeroizing<String>>, Failure> {
    let failed = |error| Failure::new("standard input", error);
    if io::stdin().is_terminal() {
        return match rpassword::prompt_password(prompt) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            line => Ok(Some(Zeroizing::new(line.map_err(failed)?))),
        };
    }
    let mut line = Zeroizing::new(String::new());
    Ok((io::stdin().read_line(&mut line).map_err(failed)? > 0).then_some(line))
}

/// An empty line gives up on a terminal.
fn type_words() -> Result<Result<RecoveryKey, WordsError>, Failure> {
    RecoveryKey::from_lines(|next| {
        let line = read_line(&format!("From word {next} of {WORD_COUNT} (not shown): "))?;
        Ok(line.filter(|line| !line.is_empty()))
    })
}

fn numbered(key: &RecoveryKey) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::new());
    for (number, word) in (1..).zip(key.words()) {
        let _ = match number % WORDS_PER_LINE {
            0 => writeln!(text, "{number:>2}. {word}"),
            _ => write!(text, "{number:>2}. {word:<9}"),
        };
    }
    text
}

/// `--new-key`. Prints the public key only after the words were typed back, unless they go to `file`.
pub fn make(file: Option<&Path>) -> Result<(), Failure> {
    let mut entropy = Zeroizing::new([0; 32]);
    OsRng.try_fill_bytes(entropy.as_mut()).map_err(|error| Failure::new("the random generator", error))?;
    let key = RecoveryKey::from_entropy(&entropy);
    match file {
        Some(file) => output::write_new(file, numbered(&key).as_bytes())?,
        None if io::stdin().is_terminal() => dictate(&key)?,
        None => return Err(Failure::new("--new-key", "it needs a terminal, or --words-file to write the words to")),
    }
    print_public(&key)
}

fn dictate(key: &RecoveryKey) -> Result<(), Failure> {
    loop {
        eprintln!("{ENTER_SECOND_SCREEN}Write these words on paper. With your backup folder, they give your shares.\n");
        eprintln!("{}", numbered(key).as_str());
        let answer = read_line("Press Enter when you have written them down: ");
        eprint!("{LEAVE_SECOND_SCREEN}");
        answer?;
        eprintln!("Type the words from your paper.");
        let problem = match type_words()? {
            Ok(typed) if typed.backup_key() == key.backup_key() => return Ok(()),
            Ok(_) => "those are other words".to_owned(),
            Err(error) => error.to_string(),
        };
        if read_line(&format!("Not yet: {problem}. Press Enter to see the words again: "))?.is_none() {
            return Err(Failure::new("--new-key", "the words were not confirmed. Destroy the paper, and start again"));
        }
    }
}

fn print_public(key: &RecoveryKey) -> Result<(), Failure> {
    let public = key.backup_key();
    eprintln!("Recovery key {}. Give this public key to keyless-cli -setup, or as -backupkey:", public.fingerprint());
    output::print(&format!("{public}\n"))
}

fn read_file(path: &Path) -> Result<RecoveryKey, Failure> {
    let bytes = Zeroizing::new(fs::read(path).map_err(|error| Failure::new(path.display(), error))?);
    RecoveryKey::from_words(&Zeroizing::new(transcript::decode(&bytes)))
        .map_err(|error| Failure::new(path.display(), error))
}

/// `--public-key`.
pub fn show_public(file: Option<&Path>) -> Result<(), Failure> {
    let key = match file {
        Some(file) => read_file(file)?,
        None => type_words()?.map_err(|error| Failure::new("the words", error))?,
    };
    print_public(&key)
}

/// The recovery keys that the user has given.
pub struct Keys {
    known: BTreeMap<KeyFingerprint, RecoveryKey>,
    may_ask: bool,
}

impl Keys {
    /// Without files, the words are asked for when they are needed.
    pub fn new(files: &[PathBuf]) -> Result<Self, Failure> {
        let read = |file: &PathBuf| read_file(file).map(|key| (key.backup_key().fingerprint(), key));
        Ok(Self { known: files.iter().map(read).collect::<Result<_, _>>()?, may_ask: files.is_empty() })
    }

    /// Asks for the words of one of the `wanted` keys, unless one is known. A folder has several after a change of keys.
    pub fn obtain(&mut self, source: &Path, wanted: &[KeyFingerprint]) -> Result<(), Failure> {
        let names = Vec::from_iter(wanted.iter().map(KeyFingerprint::to_string)).join(" or ");
        let other_key = |given: &str| {
            format!(
                "it is encrypted to the recovery key {names}, and the words are those of {given}. Use its operator's words"
            )
        };
        while !wanted.iter().any(|fingerprint| self.known.contains_key(fingerprint)) {
            if !self.may_ask {
                let given = Vec::from_iter(self.known.keys().map(KeyFingerprint::to_string));
                return Err(Failure::new(source.display(), other_key(&given.join(" and "))));
            }
            eprintln!(
                "Type the words of the recovery key {names}, for {}.",
                escape_controls(&source.to_string_lossy())
            );
            let problem = match type_words()?.map(|key| (key.backup_key().fingerprint(), key)) {
                Ok((fingerprint, key)) if wanted.contains(&fingerprint) => {
                    self.known.insert(fingerprint, key);
                    break;
                }
                Ok((fingerprint, _)) => other_key(&fingerprint.to_string()),
                Err(WordsError::Count(0)) => {
                    return Err(Failure::new(source.display(), "it needs 24 words. Type them, or use --words-file"));
                }
                Err(error) => error.to_string(),
            };
            if !io::stdin().is_terminal() {
                return Err(Failure::new(source.display(), problem));
            }
            eprintln!("Not yet: {problem}.");
        }
        Ok(())
    }

    pub fn get(&self, fingerprint: &KeyFingerprint) -> Option<&RecoveryKey> {
        self.known.get(fingerprint)
    }
}
