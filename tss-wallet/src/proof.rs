//! The two virtual transactions by which an address signs a text. Source: BIP322.
//!
//! `to_spend` commits to the text and pays the address nothing. `to_sign` spends that output first, and may add real coins to prove
//! funds. No block can contain `to_spend`: it has the form of a coinbase of height 0 (BIP34). So signatures that commit to all inputs
//! of `to_sign` move no coin.

use bitcoin::absolute::LockTime;
use bitcoin::consensus::Decodable;
use bitcoin::hashes::{Hash, HashEngine, sha256};
use bitcoin::opcodes::OP_0;
use bitcoin::opcodes::all::OP_RETURN;
use bitcoin::psbt::raw::Key;
use bitcoin::script::Builder;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, Psbt, Script, Sequence, Transaction, TxIn, TxOut};

/// The type of the global PSBT field that holds the text.
const TEXT_FIELD: u8 = 0x09;

fn text_hash(text: &str) -> [u8; 32] {
    let (tag, mut engine) = (sha256::Hash::hash(b"BIP0322-signed-message"), sha256::Hash::engine());
    [tag.as_ref(), tag.as_ref(), text.as_bytes()].into_iter().for_each(|part| engine.input(part));
    sha256::Hash::from_engine(engine).to_byte_array()
}

fn virtual_transaction(input: Vec<TxIn>, script: &Script) -> Transaction {
    let output = vec![TxOut { value: Amount::ZERO, script_pubkey: script.to_owned() }];
    Transaction { version: Version(0), lock_time: LockTime::ZERO, input, output }
}

fn spending(previous_output: OutPoint) -> TxIn {
    TxIn { previous_output, sequence: Sequence::ZERO, ..TxIn::default() }
}

/// The transaction that binds a text to the script of an address.
pub fn to_spend(script: &Script, text: &str) -> Transaction {
    let script_sig = Builder::new().push_opcode(OP_0).push_slice(text_hash(text)).into_script();
    virtual_transaction(vec![TxIn { script_sig, ..spending(OutPoint::null()) }], script)
}

/// The unsigned proof. It spends the output of `to_spend`, and then `coins`.
pub fn to_sign(to_spend: &Transaction, coins: &[OutPoint]) -> Transaction {
    let spent = [OutPoint::new(to_spend.compute_txid(), 0)].into_iter().chain(coins.iter().copied());
    virtual_transaction(spent.map(spending).collect(), Script::from_bytes(&[OP_RETURN.to_u8()]))
}

/// Whether the only output is a bare `OP_RETURN` of no value.
pub fn has_proof_output(tx: &Transaction) -> bool {
    matches!(&tx.output[..], [only] if only.value == Amount::ZERO && only.script_pubkey.as_bytes() == [OP_RETURN.to_u8()])
}

fn text_key() -> Key {
    Key { type_value: TEXT_FIELD, key: Vec::new() }
}

/// The text that a PSBT claims to sign.
pub fn text(psbt: &Psbt) -> Option<&[u8]> {
    psbt.unknown.get(&text_key()).map(Vec::as_slice)
}

/// Adds the text to a PSBT.
pub fn set_text(psbt: &mut Psbt, text: Vec<u8>) {
    psbt.unknown.insert(text_key(), text);
}

/// [`text`] of a serialized PSBT of any version.
pub fn text_in(psbt: &[u8]) -> Option<Vec<u8>> {
    let mut rest = psbt.strip_prefix(b"psbt\xff")?;
    let mut next = || Vec::<u8>::consensus_decode(&mut rest).ok();
    // An empty key ends the global map.
    let mut pairs = std::iter::from_fn(|| Some((next().filter(|key| !key.is_empty())?, next()?)));
    pairs.find(|(key, _)| *key == [TEXT_FIELD]).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_text_is_read_from_the_global_map_alone() {
        let tx = to_sign(&to_spend(Script::new(), "club"), &[]);
        assert!(has_proof_output(&tx));
        let mut psbt = Psbt::from_unsigned_tx(tx).unwrap();
        psbt.inputs[0].unknown.insert(Key { type_value: 0xf0, key: Vec::new() }, vec![TEXT_FIELD]);
        assert_eq!(text_in(&psbt.serialize()), None);
        set_text(&mut psbt, b"club".to_vec());
        assert_eq!(text_in(&psbt.serialize()).as_deref(), Some(b"club".as_slice()));
        assert_eq!(text(&Psbt::deserialize(&psbt.serialize()).unwrap()), Some(b"club".as_slice()));
    }
}
