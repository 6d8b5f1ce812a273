//! Text that was typed or scanned from paper. All that matters in it is ASCII and has a check, so decoding never fails.

use keyless_text::encoding;

/// Stands for a character or a word that cannot be read.
pub const ILLEGIBLE: char = '?';

/// [`decode_with_capitals`] in lowercase.
pub fn decode(bytes: &[u8]) -> String {
    decode_with_capitals(bytes).to_lowercase()
}

/// The text with line feeds, and without what editors and scanners put in place of ASCII.
pub fn decode_with_capitals(bytes: &[u8]) -> String {
    let mut text = String::new();
    for character in encoding::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes)).chars() {
        match character {
            '\0' | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {}
            'ﬀ'..='ﬄ' => text.push_str(["ff", "fi", "fl", "ffi", "ffl"][character as usize - 'ﬀ' as usize]),
            '！'..='～' => text.extend(char::from_u32(u32::from(character) - u32::from('！') + u32::from('!'))),
            _ => text.push(character),
        }
    }
    text.replace("\r\n", "\n").replace(['\r', '\u{c}', '\u{85}', '\u{2028}', '\u{2029}'], "\n")
}

/// The runs of letters and digits.
pub fn pieces(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != ILLEGIBLE)
        .filter(|piece| !piece.is_empty())
}
