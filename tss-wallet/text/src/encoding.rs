//! Decoding of text that a person has saved or piped. Bytes that are not text are an error, and are never replaced.

use std::borrow::Cow;

/// What some editors put at the start of a file. It names the encoding and is not part of the text.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Why bytes are not text. The message quotes nothing, because the text may be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// Lines count from 1.
    #[error("line {line} is not UTF-8 text")]
    NotUtf8 { line: usize },
    #[error("it is not UTF-8 text, but UTF-16 that is damaged or has no byte order mark")]
    BadUtf16,
}

/// Whether the bytes are UTF-16: they start with its byte order mark, or every second one is zero.
#[must_use]
pub fn is_utf16(bytes: &[u8]) -> bool {
    let is_zero_from = |first| bytes.iter().skip(first).step_by(2).all(|byte| *byte == 0);
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) || (bytes.len() >= 3 && is_zero_from(0) != is_zero_from(1))
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no byte order mark.
///
/// # Errors
/// Fails for any other encoding, which could only be guessed.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        _ if bytes.len().is_multiple_of(2) && is_utf16(bytes) => Err(EncodingError::BadUtf16),
        _ => match str::from_utf8(bytes) {
            Ok(text) => Ok(Cow::Borrowed(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text))),
            Err(error) => {
                let breaks = bytes.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count();
                Err(EncodingError::NotUtf8 { line: breaks + 1 })
            }
        },
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, []) = bytes.as_chunks() else { return Err(EncodingError::BadUtf16) };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().map_err(|_| EncodingError::BadUtf16)
}

/// Writes each byte that is not part of a UTF-8 character as `\xe9`, so that none is lost.
#[must_use]
pub fn escape_invalid(bytes: &[u8]) -> String {
    bytes.utf8_chunks().map(|chunk| format!("{}{}", chunk.valid(), chunk.invalid().escape_ascii())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_marked_encoding_gives_the_same_text() {
        let text = "Grüße 🔑\0\r\n";
        let marked = format!("{BYTE_ORDER_MARK}{text}");
        let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
    }

    #[test]
    fn nothing_is_guessed() {
        assert_eq!(decode(b"a\r\nb\nK\xf6ln\n"), Err(EncodingError::NotUtf8 { line: 3 }));
        let (little, big) = (utf16("Köln", u16::to_le_bytes), utf16("abc\n", u16::to_be_bytes));
        for bytes in [&little[..], &big, b"\xff\xfea\0b", b"\xff\xfe\x00\xd8a\0"] {
            assert_eq!(decode(bytes), Err(EncodingError::BadUtf16));
        }
    }

    #[test]
    fn invalid_bytes_are_spelled_out() {
        assert_eq!(escape_invalid(b"Caf\xe9 \xc3\xa9\xff"), r"Caf\xe9 é\xff");
    }
}
