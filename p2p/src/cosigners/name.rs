//! A member's name: a label for operators. It comes from another machine, so only text that displays safely is a name.

use std::fmt;
use std::str::FromStr;

use icu_normalizer::ComposingNormalizerBorrowed;
use icu_properties::props::{DefaultIgnorableCodePoint, GeneralCategory, GeneralCategoryGroup};
use icu_properties::{CodePointMapData, CodePointSetData};

const MAX_CHARS: usize = 32;
const MAX_BYTES: usize = 64;
/// No brackets: they enclose the fingerprint beside a name.
const PUNCTUATION: [char; 7] = [' ', '-', '_', '.', '@', '\'', '\u{2019}'];
/// The start of every peer ID, in lower case.
const PEER_ID_START: &str = "12d3koo";

/// Why a text is not a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameError {
    #[error("a name must start with a letter or digit")]
    BadStart,
    #[error("a name has at most {MAX_CHARS} characters and {MAX_BYTES} bytes")]
    TooLong,
    #[error("a name may contain letters, digits, single spaces and - _ . @ ' but not {}", shown(*.0))]
    BadCharacter(char),
    #[error("a name must not look like a peer ID or a fingerprint")]
    LooksLikeId,
}

fn shown(character: char) -> String {
    if character.is_ascii_graphic() { format!("'{character}'") } else { format!("U+{:04X}", u32::from(character)) }
}

/// A valid name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(String);

impl Name {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether a text is this name, ignoring letter case and Unicode compatibility variants.
    pub fn matches(&self, text: &str) -> bool {
        folded(&self.0) == folded(text.trim())
    }
}

fn folded(text: &str) -> String {
    ComposingNormalizerBorrowed::new_nfkc().normalize(text).to_uppercase().to_lowercase()
}

fn is_allowed(character: char) -> bool {
    let category = CodePointMapData::<GeneralCategory>::new().get(character);
    let is_invisible = CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character);
    let is_text = GeneralCategoryGroup::Letter.contains(category)
        || matches!(
            category,
            GeneralCategory::DecimalNumber | GeneralCategory::NonspacingMark | GeneralCategory::SpacingMark
        );
    PUNCTUATION.contains(&character) || (is_text && !is_invisible)
}

/// Two groups of four hex digits in a row are a short fingerprint.
fn has_fingerprint(text: &str) -> bool {
    let is_group = |word: &&str| word.len() == 4 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    text.split(' ').collect::<Vec<_>>().windows(2).any(|pair| pair.iter().all(is_group))
}

/// Surrounding white space is dropped.
impl FromStr for Name {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let text = text.trim();
        let plain = folded(text);
        if plain.contains(PEER_ID_START) || has_fingerprint(&plain) {
            return Err(NameError::LooksLikeId);
        }
        if text.len() > MAX_BYTES || text.chars().count() > MAX_CHARS {
            return Err(NameError::TooLong);
        }
        if let Some(character) = text.chars().find(|character| !is_allowed(*character)) {
            return Err(NameError::BadCharacter(character));
        }
        if text.contains("  ") {
            return Err(NameError::BadCharacter(' '));
        }
        if !text.starts_with(char::is_alphanumeric) {
            return Err(NameError::BadStart);
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_any_script_are_accepted() {
        for text in ["alice", "Bob's laptop", "hsm-2.eu_west", "Müller", "Rene\u{301}", "金庫", "प्रिया", "cafe", "7"]
        {
            assert_eq!(format!(" {text}\r\n").parse::<Name>().unwrap().as_str(), text);
        }
    }

    #[test]
    fn text_that_could_mislead_is_refused() {
        for (text, expected) in [
            ("", NameError::BadStart),
            ("-alice", NameError::BadStart),
            (&"a".repeat(33), NameError::TooLong),
            (&"金".repeat(22), NameError::TooLong),
            ("carol (old)", NameError::BadCharacter('(')),
            ("a\nb", NameError::BadCharacter('\n')),
            ("a  b", NameError::BadCharacter(' ')),
            ("a\u{202e}b", NameError::BadCharacter('\u{202e}')),
            ("a\u{200b}b", NameError::BadCharacter('\u{200b}')),
            ("a\u{3164}", NameError::BadCharacter('\u{3164}')),
            ("a\u{fe0f}", NameError::BadCharacter('\u{fe0f}')),
            ("alice 1a2b 3C4D", NameError::LooksLikeId),
            ("12D3KooWabc", NameError::LooksLikeId),
        ] {
            assert_eq!(text.parse::<Name>(), Err(expected), "{text:?}");
        }
    }

    #[test]
    fn case_and_encoding_do_not_make_another_name() {
        for (name, other) in [("alice", "ALICE"), ("René", "rene\u{301}"), ("Straße", "STRASSE"), ("bob", "ｂｏｂ")]
        {
            assert!(name.parse::<Name>().unwrap().matches(other), "{other}");
        }
        assert!(!"alice".parse::<Name>().unwrap().matches("alice2"));
    }
}
