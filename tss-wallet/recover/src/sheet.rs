//! The public sheet: the public data of an epoch, as text that can be printed and typed again.
//!
//! A field is a name, a colon and a value, which may go on in the next lines. Each hexadecimal value ends with two check
//! bytes, so that a mistake can be found, and the last field covers all others.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::str::FromStr;

use bitcoin::Network;
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::hex::{DisplayHex as _, FromHex as _};
use bitcoin::secp256k1::PublicKey;
use keyless_text::escape_controls;

use crate::epoch::{Epoch, ImportedKeys, MAX_MEMBERS, Root, SCHEMES};

const FORMAT: u32 = 1;
const CHECK_BYTES: usize = 2;
const CHECKSUM_BYTES: usize = 4;
const BYTES_PER_LINE: usize = 18;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SheetError {
    #[error("the sheet has format {0}. Use the keyless-recover of the release that printed it")]
    Format(u32),
    #[error("the sheet lacks \"{0}\". Compare it with the paper")]
    Missing(String),
    #[error("the sheet has \"{0}\" twice. Give each sheet in a file of its own")]
    Repeated(String),
    #[error("the sheet's \"{0}\" has a mistake. Compare it with the paper")]
    Mistake(String),
    #[error(
        "the sheet has a mistake in the lines above \"statement\", or in its checksum. Compare them with the paper"
    )]
    Checksum,
}

enum Value {
    Text(String),
    Bytes(Vec<u8>),
}

fn checked(bytes: &[u8]) -> Vec<u8> {
    [bytes, &sha256::Hash::hash(bytes)[..CHECK_BYTES]].concat()
}

fn fields(epoch: &Epoch) -> Vec<(String, Value)> {
    let leased: Vec<String> = epoch.leased.as_flattened().iter().map(u32::to_string).collect();
    let texts = [
        ("format", FORMAT.to_string()),
        ("network", epoch.network.to_core_arg().to_owned()),
        ("threshold", epoch.threshold.to_string()),
        ("members", epoch.members().to_string()),
        ("epoch", epoch.number.to_string()),
        ("birth time", epoch.birth_time.to_string()),
        ("leased", leased.join(" ")),
        ("imported keys", epoch.imported_count.to_string()),
    ];
    let mut fields = Vec::from(texts.map(|(name, text)| (name.to_owned(), Value::Text(text))));
    let mut add = |name: String, bytes: &[u8]| fields.push((name, Value::Bytes(bytes.to_vec())));
    add("statement".to_owned(), &epoch.statement);
    for ((scheme, root), shares) in SCHEMES.iter().zip(&epoch.roots).zip(&epoch.public_shares) {
        add(format!("{scheme} key"), &root.key.serialize());
        add(format!("{scheme} chain code"), &root.chain_code);
        (1..).zip(shares).for_each(|(index, share)| add(format!("{scheme} share {index}"), &share.serialize()));
    }
    fields
}

fn checksum(epoch: &Epoch) -> String {
    let line = |(name, value): (String, Value)| match value {
        Value::Text(text) => format!("{name}:{text}\n"),
        Value::Bytes(bytes) => format!("{name}:{}\n", bytes.as_hex()),
    };
    let text: String = fields(epoch).into_iter().map(line).collect();
    sha256::Hash::hash(text.as_bytes())[..CHECKSUM_BYTES].to_lower_hex_string()
}

pub fn print(epoch: &Epoch) -> String {
    let name = escape_controls(epoch.name.as_deref().unwrap_or_default());
    let mut text = format!(
        "# Keyless public sheet of the wallet \"{name}\", fingerprint {}\n\
         # Keep it with the words: they recover nothing without it. It cannot spend,\n\
         # but it reveals every address. Lines that start with # need not be typed.\n\n",
        epoch.fingerprint()
    );
    for (name, value) in fields(epoch) {
        let _ = match value {
            Value::Text(value) => writeln!(text, "{name}: {value}"),
            Value::Bytes(bytes) => {
                let line = |line: &[u8]| line.chunks(2).map(|pair| format!(" {}", pair.as_hex())).collect::<String>();
                let lines: Vec<String> = checked(&bytes).chunks(BYTES_PER_LINE).map(line).collect();
                writeln!(text, "{:<20}{}", format!("{name}:"), lines.join(&format!("\n{:20}", "")))
            }
        };
    }
    text + &format!("checksum: {}\n", checksum(epoch))
}

fn normalized(text: &str) -> String {
    text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Whether a text is meant as a sheet. These names are no words of a paper share.
pub fn is_sheet(text: &str) -> bool {
    let text = text.to_lowercase();
    ["statement", "threshold", "schnorr"].iter().any(|name| text.contains(name))
}

struct Fields(BTreeMap<String, String>);

impl Fields {
    fn parse(text: &str) -> Result<Self, SheetError> {
        let (mut fields, mut current) = (BTreeMap::<String, String>::new(), String::new());
        for line in text.lines().filter(|line| !line.trim_start().starts_with('#')) {
            let value = match line.split_once(':') {
                Some((name, _)) if fields.contains_key(&normalized(name)) => {
                    return Err(SheetError::Repeated(normalized(name)));
                }
                Some((name, value)) => {
                    current = normalized(name);
                    value
                }
                None => line,
            };
            let _ = write!(fields.entry(current.clone()).or_default(), " {value}");
        }
        Ok(Self(fields))
    }

    fn get<T>(&self, name: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, SheetError> {
        let value = self.0.get(name).ok_or_else(|| SheetError::Missing(name.to_owned()))?;
        parse(&normalized(value)).ok_or_else(|| SheetError::Mistake(name.to_owned()))
    }

    fn number<T: FromStr>(&self, name: &str) -> Result<T, SheetError> {
        self.get(name, |text| text.parse().ok())
    }

    fn bytes<T>(&self, name: &str, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<T, SheetError> {
        self.get(name, |text| {
            let bytes = Vec::from_hex(&text.replace(' ', "")).ok()?;
            let value = bytes.get(..bytes.len().checked_sub(CHECK_BYTES)?)?;
            (checked(value) == bytes).then(|| parse(value))?
        })
    }

    fn key(&self, name: &str) -> Result<PublicKey, SheetError> {
        self.bytes(name, |bytes| PublicKey::from_slice(bytes).ok())
    }

    fn hash(&self, name: &str) -> Result<[u8; 32], SheetError> {
        self.bytes(name, |bytes| bytes.try_into().ok())
    }
}

pub fn parse(text: &str) -> Result<Epoch, SheetError> {
    let fields = Fields::parse(text)?;
    match fields.number("format")? {
        FORMAT => {}
        other => return Err(SheetError::Format(other)),
    }
    let members = fields.get("members", |text| text.parse().ok().filter(|count| *count <= MAX_MEMBERS))?;
    let root = |scheme: &str| {
        Ok(Root {
            key: fields.key(&format!("{scheme} key"))?,
            chain_code: fields.hash(&format!("{scheme} chain code"))?,
        })
    };
    let shares = |scheme: &str| {
        (1..=members).map(|index| fields.key(&format!("{scheme} share {index}"))).collect::<Result<_, _>>()
    };
    let leased = |text: &str| {
        let numbers: Vec<u32> = text.split(' ').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let (pairs, []) = numbers.as_chunks() else { return None };
        pairs.try_into().ok()
    };
    let epoch = Epoch {
        number: fields.number("epoch")?,
        statement: fields.hash("statement")?,
        network: fields.get("network", |text| Network::from_core_arg(text).ok())?,
        threshold: fields.number("threshold")?,
        roots: [root(SCHEMES[0])?, root(SCHEMES[1])?],
        public_shares: [shares(SCHEMES[0])?, shares(SCHEMES[1])?],
        name: None,
        imported: ImportedKeys::default(),
        imported_count: fields.number("imported keys")?,
        birth_time: fields.number("birth time")?,
        leased: fields.get("leased", leased)?,
    };
    let typed = fields.get("checksum", |text| Some(text.replace(' ', "")))?;
    if typed == checksum(&epoch) { Ok(epoch) } else { Err(SheetError::Checksum) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::epoch::example;

    #[test]
    fn a_sheet_is_read_back_in_any_case_and_spacing() {
        let (epoch, _) = example();
        let text = print(&epoch);
        assert!(text.ends_with("checksum: 886fcf8d\n"), "{text}");
        for typed in [text.clone(), text.to_uppercase(), text.replace(' ', " \t").replace('\n', "\n\n")] {
            assert!(is_sheet(&typed));
            assert_eq!(parse(&typed).as_ref(), Ok(&epoch));
        }
    }

    #[test]
    fn any_changed_character_of_a_field_is_refused() {
        let text = print(&example().0);
        for at in text.find("format:").unwrap()..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[at] = if bytes[at] == b'7' { b'3' } else { b'7' };
            assert!(parse(&String::from_utf8(bytes).unwrap()).is_err(), "byte {at}");
        }
        let typo = text.replace("0707 0707\n", "0707 0701\n");
        assert_eq!(parse(&typo), Err(SheetError::Mistake("schnorr chain code".to_owned())));
    }
}
