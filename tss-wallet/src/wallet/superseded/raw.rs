//! Signing a raw transaction that anyone may have made.
//!
//! Knows the scripts of the wallet's four address types; a foreign input is left as it is. Nothing here runs scripts: whether
//! an input that someone else signed is complete is asked of [`ScriptCheck`].
//! Source: Core's `SignTransaction` for order and words.

use std::collections::BTreeMap;

use bitcoin::sighash::SighashCache;
use bitcoin::{Amount, OutPoint, ScriptBuf, Transaction, TxOut};

use crate::wallet::Wallet;
use crate::wallet::engine::satisfy::{InputError, RawSigned};
use crate::wallet::signing::item::{SighashChoice, SigningItem, item_for};
use crate::wallet::signing::signature::{GroupSignature, SignatureError, apply_signatures};

const UNABLE: &str = "Unable to sign input, invalid stack size (possibly missing key)";

/// Asks whether an input is complete: the transaction, the input, what it spends, and all that is spent if known.
/// The error is Core's name for what the script said.
#[deprecated(since = "0.2.0", note = "`Satisfier::complete_transaction` runs the scripts itself")]
pub type ScriptCheck<'a> = dyn Fn(&Transaction, usize, &TxOut, Option<&[TxOut]>) -> Result<(), String> + 'a;

/// A coin that a transaction to be signed spends.
#[derive(Debug, Clone, PartialEq, Eq)]
#[deprecated(since = "0.2.0", note = "use `TransactionJob::coins`")]
pub struct PrevCoin {
    pub script: ScriptBuf,
    /// Not known where a caller described the coin without it.
    pub amount: Option<Amount>,
}

impl PrevCoin {
    fn output(&self) -> TxOut {
        TxOut { value: self.amount.unwrap_or(Amount::MAX_MONEY), script_pubkey: self.script.clone() }
    }
}

/// A raw transaction on its way to being signed.
#[derive(Debug, Clone)]
#[deprecated(since = "0.2.0", note = "use `TransactionJob` with `Satisfier::complete_transaction`")]
pub struct RawSigning {
    tx: Transaction,
    coins: Vec<Option<PrevCoin>>,
    /// All that is spent, when every coin is known.
    outputs: Option<Vec<TxOut>>,
    /// In the order of the inputs.
    items: Vec<SigningItem>,
}

impl Wallet {
    /// Looks at a transaction that anyone may have made: which inputs are ours and still want a signature. `coins`
    /// are those the node knows to be unspent, and those the caller described.
    #[deprecated(since = "0.2.0", note = "use `Satisfier::survey_transaction`")]
    pub fn raw_signing(
        &self,
        tx: Transaction,
        coins: &BTreeMap<OutPoint, PrevCoin>,
        choice: SighashChoice,
        check: &ScriptCheck<'_>,
    ) -> RawSigning {
        let coins: Vec<Option<PrevCoin>> =
            tx.input.iter().map(|input| coins.get(&input.previous_output).cloned()).collect();
        let outputs: Option<Vec<TxOut>> = coins.iter().map(|coin| coin.as_ref().map(PrevCoin::output)).collect();
        let mut cache = SighashCache::new(&tx);
        let mut items = Vec::new();
        for (index, coin) in coins.iter().enumerate() {
            let Some(output) = coin.as_ref().map(PrevCoin::output) else { continue };
            let Some(key) = self.key_info(&output.script_pubkey) else { continue };
            let filled =
                tx.input.get(index).is_some_and(|input| !input.script_sig.is_empty() || !input.witness.is_empty());
            if filled && check(&tx, index, &output, outputs.as_deref()).is_ok() {
                continue;
            }
            items.extend(item_for(&mut cache, index, &output, outputs.as_deref(), key, choice));
        }
        RawSigning { tx, coins, outputs, items }
    }
}

impl RawSigning {
    /// What the quorum must sign; may be empty.
    pub fn items(&self) -> &[SigningItem] {
        &self.items
    }

    pub fn transaction(&self) -> &Transaction {
        &self.tx
    }

    /// Puts the signatures in place and says of each input what is missing, in Core's words.
    pub fn finish(
        mut self,
        signatures: &[GroupSignature],
        check: &ScriptCheck<'_>,
    ) -> Result<RawSigned, SignatureError> {
        apply_signatures(&mut self.tx, &self.items, signatures)?;
        let mut errors = Vec::new();
        for (index, coin) in self.coins.iter().enumerate() {
            let text = match coin {
                None => Some("Input not found or already spent".to_owned()),
                Some(coin) => self.fault(index, coin, check),
            };
            errors.extend(text.map(|text| InputError { input: index, text }));
        }
        Ok(RawSigned { tx: self.tx, errors })
    }

    fn fault(&self, index: usize, coin: &PrevCoin, check: &ScriptCheck<'_>) -> Option<String> {
        let input = self.tx.input.get(index)?;
        if coin.amount.is_none() && !input.witness.is_empty() {
            return Some("Missing amount".to_owned());
        }
        if self.items.binary_search_by_key(&index, |item| item.input).is_ok() {
            return None;
        }
        let unsigned = input.script_sig.is_empty() && input.witness.is_empty();
        if unsigned && (coin.script.is_p2pkh() || coin.script.is_p2sh() || coin.script.is_p2pk()) {
            return Some(UNABLE.to_owned());
        }
        let verdict = check(&self.tx, index, &coin.output(), self.outputs.as_deref());
        verdict.err().map(|text| match text.as_str() {
            "Operation not valid with the current stack size" => UNABLE.to_owned(),
            "Signature must be zero for failed CHECK(MULTI)SIG operation" => {
                "CHECK(MULTI)SIG failing with non-zero signature (possibly need more signatures)".to_owned()
            }
            _ => text,
        })
    }
}
