//! The byte strings under which a passphrase may have sealed a share.
//!
//! `bitcoin-cli -stdin` and earlier releases of `keyless-cli` keep a file's byte order mark and a carriage return at its
//! end. Those releases also replaced the bytes of an argument that were not UTF-8. The owner of such a share knows only
//! the passphrase as it was typed.

use zeroize::Zeroizing;

use crate::encoding::BYTE_ORDER_MARK;

/// What to try when opening a share, the passphrase itself first. Sealing uses only the passphrase itself.
///
/// The others differ from it only by marks that nobody types, so a wrong passphrase opens nothing that was sealed as typed.
#[must_use]
pub fn passphrase_readings(passphrase: &str) -> Vec<Zeroizing<String>> {
    let marks = [("", ""), (BYTE_ORDER_MARK, ""), ("", "\r"), (BYTE_ORDER_MARK, "\r")];
    let marked = marks.into_iter().map(|(before, after)| Zeroizing::new([before, passphrase, after].concat()));
    marked.chain(typed_in_latin1(passphrase)).collect()
}

/// The passphrase as it arrived from a terminal that uses Latin-1, if that lost some of it.
fn typed_in_latin1(passphrase: &str) -> Option<Zeroizing<String>> {
    let bytes: Option<Vec<u8>> = passphrase.chars().map(|character| u8::try_from(character).ok()).collect();
    let bytes = Zeroizing::new(bytes?);
    str::from_utf8(&bytes).is_err().then(|| Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_only_add_marks() {
        let readings = |text| passphrase_readings(text).iter().map(|one| one.as_str().to_owned()).collect::<Vec<_>>();
        assert_eq!(readings("a "), ["a ", "\u{feff}a ", "a \r", "\u{feff}a \r"]);
        assert_eq!(readings("Köln")[4..], ["K\u{fffd}ln"]);
        assert_eq!(readings("Köln €").len(), 4);
    }
}
