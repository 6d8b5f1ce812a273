//! Recognizes a BIP322 proof, by nothing but the transaction and the text.
//!
//! A proof of funds signs for real coins. Only its impossible first input keeps them from miners, so every signature must commit to
//! all inputs, whatever the policy says of sighash types.

use bitcoin::{Amount, OutPoint, Psbt, ScriptBuf};
use tss_wallet::proof::{has_proof_output, text, to_spend};

use crate::validate::prevouts::Prevout;
use crate::wire::refusal::Refusal;
use crate::wire::script_input::ScriptInput;

/// What a proof states.
pub(super) struct Statement {
    pub text: String,
    /// The script of the address.
    pub signer: ScriptBuf,
    /// The value of its coins.
    pub amount: Amount,
}

/// `None` for a PSBT without a text, and for one that the wallet adds only coins to. Those are judged as transactions.
pub(super) fn recognize(
    psbt: &Psbt,
    prevouts: &[Prevout],
    inputs: &[ScriptInput],
    max_text_bytes: usize,
) -> Result<Option<Statement>, Refusal> {
    let Some(bytes) = text(psbt) else { return Ok(None) };
    let malformed = |what: &str| Refusal::Malformed(format!("a BIP322 proof {what}"));
    if bytes.len() > max_text_bytes {
        return Err(malformed(&format!("with a text of more than {max_text_bytes} bytes")));
    }
    let text = std::str::from_utf8(bytes).map_err(|_| malformed("whose text is not UTF-8"))?;
    let first = prevouts.first().filter(|first| !first.own).and_then(|first| Some((first, first.output.as_ref()?)));
    let Some((first, claimed)) = first else { return Err(malformed("without the output that its first input spends")) };
    let parent = to_spend(&claimed.script_pubkey, text);
    if first.outpoint != OutPoint::new(parent.compute_txid(), 0) || claimed.value != Amount::ZERO {
        return Err(malformed("whose text is not the one that it signs"));
    }
    if !has_proof_output(&psbt.unsigned_tx) {
        return Err(malformed("with another output than one OP_RETURN of no value"));
    }
    if inputs.iter().any(|item| !matches!(item.sighash, 0 | 1)) {
        return Err(malformed("with a sighash type other than DEFAULT and ALL"));
    }
    // The operator would take another party's address for the wallet's.
    if inputs.iter().all(|item| item.input != 0) {
        return Ok(None);
    }
    // All coins count, and not only the named ones, because an approval is bound to the transaction.
    let mut amount = Amount::ZERO;
    for (input, coin) in (0..).zip(prevouts).skip(1) {
        amount += coin.output.as_ref().filter(|_| coin.own).ok_or(Refusal::UnknownPrevout(input))?.value;
    }
    Ok(Some(Statement { text: text.to_owned(), signer: claimed.script_pubkey.clone(), amount }))
}
