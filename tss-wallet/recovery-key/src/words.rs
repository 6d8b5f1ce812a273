//! Reads a recovery key from its words, and repairs one word by the key's fingerprint, which each backup carries.

use std::fmt;

use bitcoin::hashes::{Hash as _, sha256};
use zeroize::Zeroizing;

use crate::key::{KeyFingerprint, RecoveryKey, WORD_COUNT, word_index};

const BITS_PER_WORD: usize = 11;

/// No variant quotes a word, because a message may end up in a log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum WordsError {
    #[error("a recovery key has 24 words, and this has {0}")]
    Count(usize),
    #[error("word {0} is not in the word list. Compare it with the paper")]
    Unknown(usize),
    #[error("the words fail their checksum, so one is wrong or out of order. Compare them with the paper")]
    Checksum,
}

/// The number of the word that was illegible, wrong or left out.
#[derive(Debug, PartialEq, Eq)]
pub struct Repair(pub usize);

impl fmt::Display for Repair {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.0;
        write!(
            formatter,
            "word {number} was wrong or missing, and is repaired. If the paper is at fault, replace the key"
        )
    }
}

/// Words as somebody typed them: each is a position in BIP39's English list, or illegible.
pub struct Words(Zeroizing<Vec<Option<usize>>>);

impl Words {
    /// Reads any letter case. Four letters of each word are enough, and `?` stands for what is illegible. Numbers and other
    /// punctuation are ignored.
    pub fn parse(text: &str) -> Self {
        let text = Zeroizing::new(text.to_lowercase());
        let typed = text.split(|letter: char| !letter.is_alphabetic() && letter != '?').filter(|word| !word.is_empty());
        // A question mark after a whole word only marks it as doubtful.
        Self(Zeroizing::new(typed.map(|word| word_index(word.trim_end_matches('?'))).collect()))
    }

    /// Reads lines until they hold all words, or more illegible ones than can be repaired. The lines end with `None`.
    pub fn from_lines<E>(mut next_line: impl FnMut(usize) -> Result<Option<Zeroizing<String>>, E>) -> Result<Self, E> {
        let mut words = Self(Zeroizing::new(Vec::with_capacity(2 * WORD_COUNT)));
        while words.0.len() < WORD_COUNT && words.0.iter().filter(|word| word.is_none()).count() < 2 {
            let Some(line) = next_line(words.0.len() + 1)? else { break };
            words.0.extend_from_slice(&Self::parse(&line).0);
        }
        Ok(words)
    }

    /// The key of exactly these words.
    pub fn key(&self) -> Result<RecoveryKey, WordsError> {
        if let Some(position) = self.0.iter().position(Option::is_none) {
            return Err(WordsError::Unknown(position + 1));
        }
        if self.0.len() != WORD_COUNT {
            return Err(WordsError::Count(self.0.len()));
        }

        // BIP39: 256 bits of entropy, and then the first byte of their hash.
        let mut entropy = Zeroizing::new([0; 32]);
        let mut indexes = self.0.iter().flatten();
        let mut pending = 0;
        let mut pending_bits = 0;
        for byte in entropy.iter_mut() {
            if pending_bits < 8 {
                pending = (pending << BITS_PER_WORD) | indexes.next().unwrap_or(&0);
                pending_bits += BITS_PER_WORD;
            }
            pending_bits -= 8;
            *byte = (pending >> pending_bits) as u8;
        }

        if sha256::Hash::hash(entropy.as_slice())[0] != pending as u8 {
            return Err(WordsError::Checksum);
        }
        Ok(RecoveryKey::from_entropy(&entropy))
    }

    /// The `wanted` key that differs from these words in at most one word, or else [`Self::key`].
    pub fn key_among(&self, wanted: &[KeyFingerprint]) -> Result<(RecoveryKey, Option<Repair>), WordsError> {
        let is_wanted = |key: &RecoveryKey| wanted.contains(&key.backup_key().fingerprint());
        let exact = self.key();
        let is_near = (WORD_COUNT - 1..=WORD_COUNT).contains(&self.0.len());
        if exact.as_ref().is_ok_and(is_wanted) || !is_near {
            return Ok((exact?, None));
        }

        for position in 0..WORD_COUNT {
            let mut candidate = Self(Zeroizing::new(Vec::with_capacity(WORD_COUNT)));
            candidate.0.extend_from_slice(&self.0);
            if candidate.0.len() < WORD_COUNT {
                candidate.0.insert(position, None);
            }
            for index in 0..1 << BITS_PER_WORD {
                candidate.0[position] = Some(index);
                if let Some(key) = candidate.key().ok().filter(is_wanted) {
                    return Ok((key, Some(Repair(position + 1))));
                }
            }
        }
        Ok((exact?, None))
    }
}
