//! A word to search for. A search may visit every output of the history, so it never encodes an address.

use bitcoin::bech32::{ByteIterExt as _, Fe32};
use bitcoin::{Amount, Network, Script, ScriptBuf, Txid};

use crate::json::Value;
use crate::wallet::params;

/// A shorter word would occur by chance in many transaction IDs.
const MIN_ID_DIGITS: usize = 6;
const TXID_DIGITS: usize = 64;
const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";

pub(super) struct Word {
    /// In lower case.
    text: String,
    /// Set if the word is an address.
    script: Option<ScriptBuf>,
    /// Set if the word starts like a SegWit address: its characters from the witness version on.
    witness: Option<Vec<Fe32>>,
    is_hex: bool,
    /// Set if the word is an amount in BTC, with any sign and either decimal mark.
    amount: Option<Amount>,
}

impl Word {
    /// The words of the option "search".
    pub(super) fn all(options: &Value, network: Network) -> Vec<Self> {
        let typed = options.member("search").as_str().unwrap_or_default();
        typed.split_whitespace().map(|word| Self::new(word, network)).collect()
    }

    fn new(typed: &str, network: Network) -> Self {
        let text = typed.to_lowercase();
        let prefix = match network {
            Network::Bitcoin => "bc1",
            Network::Regtest => "bcrt1",
            _ => "tb1",
        };
        let witness =
            text.strip_prefix(prefix).and_then(|data| data.chars().map(|c| Fe32::from_char(c).ok()).collect());
        let number = text.trim_start_matches(['-', '−', '+']).replace(',', ".");
        Self {
            script: params::script_of(typed, network),
            witness,
            is_hex: (MIN_ID_DIGITS..=TXID_DIGITS).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_hexdigit()),
            amount: Amount::from_str_in(&number, bitcoin::Denomination::Bitcoin).ok(),
            text,
        }
    }

    pub(super) fn is_in(&self, text: &str) -> bool {
        !text.is_empty() && text.to_lowercase().contains(&self.text)
    }

    pub(super) fn is_in_id(&self, txid: &Txid) -> bool {
        self.is_hex && {
            // A search calls this for every transaction, so it neither allocates nor uses a formatter.
            let bytes: &[u8; 32] = txid.as_ref();
            let mut digits = [0; TXID_DIGITS];
            for (pair, byte) in digits.rchunks_exact_mut(2).zip(bytes) {
                pair.copy_from_slice(&[HEX_DIGITS[usize::from(byte >> 4)], HEX_DIGITS[usize::from(byte & 0xf)]]);
            }
            std::str::from_utf8(&digits).is_ok_and(|digits| digits.contains(&self.text))
        }
    }

    /// False if [`Self::is_amount`] and [`Self::starts_address`] are false for every output.
    pub(super) fn is_amount_or_address(&self) -> bool {
        self.amount.is_some() || self.script.is_some() || self.witness.is_some()
    }

    pub(super) fn is_amount(&self, amount: Amount) -> bool {
        self.amount == Some(amount)
    }

    /// Whether the word is the script's address, or the start of its SegWit address.
    pub(super) fn starts_address(&self, script: &Script) -> bool {
        if let Some(whole) = &self.script {
            return whole.as_script() == script;
        }
        let Some((typed, version)) = self.witness.as_ref().zip(script.witness_version()) else { return false };
        let program = script.as_bytes().iter().skip(2).copied().bytes_to_fes();
        let mut data = std::iter::once(Fe32::from(version)).chain(program);
        typed.iter().all(|character| data.next() == Some(*character))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_word_finds_addresses_by_their_start_and_amounts_by_their_value() {
        let word = |typed: &str| Word::new(typed, Network::Bitcoin);
        let address = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
        let script = params::script_of(address, Network::Bitcoin).unwrap();
        for (typed, is_found) in
            [(address, true), ("BC1QW508D6", true), ("bc1qw509", false), ("bc1p", false), ("zar", false)]
        {
            assert_eq!(word(typed).starts_address(&script), is_found, "{typed}");
        }
        for (typed, is_found) in [("0.015", true), ("-0,01500", true), ("0.01", false), ("rent", false)] {
            assert_eq!(word(typed).is_amount(Amount::from_sat(1_500_000)), is_found, "{typed}");
        }
        assert_eq!(
            [address, "bc1qw5", "1111111111111111111114oLvT2", "0,5", "rent"]
                .map(|typed| word(typed).is_amount_or_address()),
            [true, true, true, true, false]
        );
        let txid: Txid = format!("abcdef01{}", "0".repeat(56)).parse().unwrap();
        assert_eq!(
            ["ABCDEF", "cdef0100", "abc", "01efcd"].map(|typed| word(typed).is_in_id(&txid)),
            [true, true, false, false]
        );
    }
}
