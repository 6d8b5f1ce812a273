//! Transactions with placeholder signatures of the right size, for testing mempool acceptance before anyone has signed.
//!
//! Source: the standard input forms (BIP141, BIP341). ECDSA placeholders have the size of a low-S, low-R signature, the
//! smallest expected, so that the fee rate is not underestimated.

use bitcoin::script::{PushBytesBuf, ScriptBuf};
use bitcoin::{Psbt, Transaction, Witness};
use tss_wallet::wallet::keychain::AddressType;
use tss_wallet::wallet::psbt::is_final;

use crate::validate::request::CheckedItem;
use crate::wire::InputKey;

/// A placeholder ECDSA signature: DER with 32-byte r and s.
fn ecdsa(sighash: u8) -> Vec<u8> {
    const INTEGER: [u8; 2] = [0x02, 32];
    let number = [1_u8; 32];
    let mut out = vec![0x30, 68];
    for _ in 0..2 {
        out.extend_from_slice(&INTEGER);
        out.extend_from_slice(&number);
    }
    out.push(sighash);
    out
}

fn schnorr(sighash: u8) -> Vec<u8> {
    let mut out = vec![1; 64];
    if sighash != 0 {
        out.push(sighash);
    }
    out
}

/// A push-only script. Parts that are too long for a push are omitted.
fn pushes(parts: &[Vec<u8>]) -> ScriptBuf {
    let mut script = ScriptBuf::new();
    for part in parts {
        if let Ok(bytes) = PushBytesBuf::try_from(part.clone()) {
            script.push_slice(bytes);
        }
    }
    script
}

/// An unsigned transaction with placeholder signatures.
pub struct Dummy {
    /// Has placeholders in the inputs to be signed, and the request's data in the other inputs.
    pub transaction: Transaction,
    /// The virtual size without the scripts and witnesses of other parties' inputs, which could be padded to make any
    /// fee rate look low.
    pub own_vsize: usize,
}

/// Puts placeholder signatures into the inputs to be signed.
pub fn sign(psbt: &Psbt, inputs: &[InputKey], items: &[CheckedItem]) -> Dummy {
    let mut tx = psbt.unsigned_tx.clone();
    for (named, item) in inputs.iter().zip(items) {
        let Some(input) = tx.input.get_mut(named.input as usize) else { continue };
        let coin = psbt.inputs.get(named.input as usize).and_then(|input| input.witness_utxo.as_ref());
        // Skip a script that involves other keys: its complete satisfaction is unknown here.
        if coin.is_some_and(|coin| coin.script_pubkey != item.key.script) {
            continue;
        }
        let key = item.key.public_key.serialize().to_vec();
        let signature = ecdsa(named.sighash);
        let (script, witness) = match item.key.address_type() {
            AddressType::Legacy => (pushes(&[signature, key]), Witness::new()),
            AddressType::P2shSegwit => {
                let redeem = item.key.redeem_script().unwrap_or_default().into_bytes();
                (pushes(&[redeem]), Witness::from_slice(&[signature, key]))
            }
            AddressType::Bech32 => (ScriptBuf::new(), Witness::from_slice(&[signature, key])),
            AddressType::Bech32m => (ScriptBuf::new(), Witness::from_slice(&[schnorr(named.sighash)])),
        };
        input.script_sig = script;
        input.witness = witness;
    }
    let own_vsize = tx.vsize();
    for (input, described) in tx.input.iter_mut().zip(&psbt.inputs) {
        if !input.script_sig.is_empty() || !input.witness.is_empty() {
            continue;
        }
        if is_final(described) {
            input.script_sig = described.final_script_sig.clone().unwrap_or_default();
            input.witness = described.final_script_witness.clone().unwrap_or_default();
        } else if let Some(script) = &described.redeem_script {
            // Bitcoin Core inspects the redeem script before any signature.
            input.script_sig = pushes(&[script.to_bytes()]);
        }
    }
    Dummy { transaction: tx, own_vsize }
}
