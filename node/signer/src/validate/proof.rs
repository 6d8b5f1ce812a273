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
    pub signing_address: ScriptBuf,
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

    // The first input must spend the virtual transaction that commits to the text, and no real coin.
    let Some(first @ Prevout { is_local: false, output: Some(claimed), .. }) = prevouts.first() else {
        return Err(malformed("without the output that its first input spends"));
    };
    let parent = to_spend(&claimed.script_pubkey, text);
    if first.outpoint != OutPoint::new(parent.compute_txid(), 0) || claimed.value != Amount::ZERO {
        return Err(malformed("whose text is not the one that it signs"));
    }

    if !has_proof_output(&psbt.unsigned_tx) {
        return Err(malformed("with another output than one OP_RETURN of no value"));
    }

    // A signature that does not cover the first input could be reused in a real transaction.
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
        amount += coin.output.as_ref().filter(|_| coin.is_local).ok_or(Refusal::UnknownPrevout(input))?.value;
    }
    Ok(Some(Statement { text: text.to_owned(), signing_address: claimed.script_pubkey.clone(), amount }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use bitcoin::TxOut;
    use tss_wallet::keys::KeyRef;
    use tss_wallet::proof::{set_text, to_sign};
    use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

    use super::*;
    use crate::wire::script_input::SpendPath;

    const TEXT: &str = "ours";

    struct Request {
        psbt: Psbt,
        prevouts: Vec<Prevout>,
        inputs: Vec<ScriptInput>,
    }

    /// The proven amount in satoshis, after an edit of a proof of two coins.
    fn proven(edit: impl FnOnce(&mut Request)) -> Result<Option<u64>, Refusal> {
        let script = ScriptBuf::from_bytes(vec![0x51]);
        let coins = [1, 2].map(|vout| OutPoint { vout, ..OutPoint::null() });
        let mut psbt = Psbt::from_unsigned_tx(to_sign(&to_spend(&script, TEXT), &coins)).unwrap();
        set_text(&mut psbt, TEXT.into());
        let prevouts = psbt.unsigned_tx.input.iter().zip([0, 20, 300]).map(|(input, sat)| Prevout {
            outpoint: input.previous_output,
            output: Some(TxOut { value: Amount::from_sat(sat), script_pubkey: script.clone() }),
            is_local: sat > 0,
            is_certain: sat > 0,
        });
        let key = KeyRef::Generated(KeyId { chain: ChainId::new(AddressType::Bech32, Branch::External), index: 0 });
        let inputs = Vec::from_iter((0..2).map(|input| ScriptInput { input, key, path: SpendPath::Ecdsa, sighash: 1 }));
        let mut request = Request { prevouts: prevouts.collect(), inputs, psbt };
        edit(&mut request);
        let statement = recognize(&request.psbt, &request.prevouts, &request.inputs, TEXT.len())?;
        assert!(
            statement.as_ref().is_none_or(|statement| statement.text == TEXT && statement.signing_address == script)
        );
        Ok(statement.map(|statement| statement.amount.to_sat()))
    }

    #[test]
    fn a_proof_states_all_its_coins_if_the_wallet_signs_for_the_address() {
        assert_eq!(proven(|_| {}), Ok(Some(320)));
        assert_eq!(proven(|request| request.inputs.truncate(1)), Ok(Some(320)));
        assert_eq!(proven(|request| request.psbt.unknown.clear()), Ok(None));
        assert_eq!(proven(|request| request.inputs[0].input = 2), Ok(None));
        assert_eq!(proven(|request| request.prevouts[2].is_local = false), Err(Refusal::UnknownPrevout(2)));
    }

    #[test]
    fn a_text_on_anything_but_a_proof_is_refused() {
        type Edit = fn(&mut Request);
        let cases: [(Edit, &str); 7] = [
            (|request| set_text(&mut request.psbt, "ours and more".into()), "more than 4 bytes"),
            (|request| set_text(&mut request.psbt, vec![0xff]), "not UTF-8"),
            (|request| set_text(&mut request.psbt, "mine".into()), "not the one that it signs"),
            (
                |request| request.prevouts[0].output.as_mut().unwrap().value = Amount::ONE_SAT,
                "not the one that it signs",
            ),
            (|request| request.prevouts[0].is_local = true, "without the output"),
            (|request| request.psbt.unsigned_tx.output[0].value = Amount::ONE_SAT, "another output"),
            (|request| request.inputs[1].sighash = 0x81, "sighash type"),
        ];
        for (edit, reason) in cases {
            let result = proven(edit);
            assert!(matches!(&result, Err(Refusal::Malformed(text)) if text.contains(reason)), "{reason}: {result:?}");
        }
    }
}
