//! Percent-decoding of a request's target.

/// Decodes `%xx`; what is not such a triple stays as it is. Fails if the result is not UTF-8.
pub(super) fn url_decode(text: &str) -> Result<String, std::string::FromUtf8Error> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        let hex = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        match (first, tail) {
            (b'%', [high, low, after @ ..]) if hex(*high).is_some() && hex(*low).is_some() => {
                bytes.push(hex(*high).unwrap_or(0) << 4 | hex(*low).unwrap_or(0));
                rest = after;
            }
            _ => {
                bytes.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8(bytes)
}

#[cfg(test)]
mod tests {
    use super::url_decode;

    #[test]
    fn wallet_names_are_decoded() {
        for (encoded, name) in [("a%20b", "a b"), ("%C3%A9", "é"), ("a%2", "a%2"), ("%zz", "%zz"), ("", "")] {
            assert_eq!(url_decode(encoded).as_deref(), Ok(name));
        }
    }
}
