//! Decodes the PSBT of a signing request, within size limits. Source: BIP174.

use bitcoin::consensus::Decodable;
use bitcoin::consensus::encode::VarInt;
use bitcoin::{Network, Psbt};

use crate::wire::refusal::Refusal;

/// A block holds at most 1,000,000 non-witness bytes, and a standard transaction a tenth of that.
const MAX_BLOCK_BYTES: u64 = 1_000_000;
const MAX_STANDARD_BYTES: u64 = 100_000;
/// Maximum key-value pairs in a PSBT. A pair can take four bytes on the wire but a hundred in memory. The limit allows
/// several for each input of the largest transaction.
const MAX_PAIRS: usize = 200_000;
const PSBT_MAGIC_BYTES: usize = 5;

/// Decodes a PSBT whose transaction is within the standard size limit (on regtest, the block limit). Sizes are checked
/// before decoding, because a few bytes on the wire can take many in memory and every coin is looked up.
pub(super) fn decode(bytes: &[u8], network: Network) -> Result<Psbt, Refusal> {
    let most = if network == Network::Regtest { MAX_BLOCK_BYTES } else { MAX_STANDARD_BYTES };
    // The magic bytes, then the one-byte key 0x00 of the unsigned transaction.
    let size = bytes.strip_prefix(b"psbt\xff\x01\x00").and_then(|rest| VarInt::consensus_decode(&mut &rest[..]).ok());
    match size {
        Some(VarInt(size)) if size > most => {
            Err(Refusal::Malformed(format!("a transaction of more than {most} bytes without its signatures")))
        }
        Some(_) if pairs(bytes) > MAX_PAIRS => {
            Err(Refusal::Malformed(format!("a PSBT of more than {MAX_PAIRS} entries")))
        }
        Some(_) => Psbt::deserialize(bytes).map_err(|error| Refusal::Malformed(error.to_string())),
        None => Err(Refusal::Malformed("a PSBT that does not begin with its transaction".to_owned())),
    }
}

/// Counts the key-value pairs of a PSBT, up to the first malformed one.
fn pairs(psbt: &[u8]) -> usize {
    let skip = |rest: &mut &[u8]| {
        let VarInt(length) = VarInt::consensus_decode(rest).ok()?;
        *rest = rest.get(usize::try_from(length).ok()?..)?;
        Some(length)
    };

    let mut rest = psbt.get(PSBT_MAGIC_BYTES..).unwrap_or_default();
    let mut count = 0;
    while let Some(key_length) = skip(&mut rest) {
        // The separator between maps is an empty key with no value.
        if key_length == 0 {
            continue;
        }
        if skip(&mut rest).is_none() {
            break;
        }
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_a_psbt_are_counted_and_the_ends_of_its_maps_are_not() {
        let (entry, end) = ([1, 0xfc, 2, 7, 7].as_slice(), [0].as_slice());
        assert_eq!(pairs(&[b"psbt\xff", entry, entry, entry, end, end, entry, end].concat()), 4);
    }
}
