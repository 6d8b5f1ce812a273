//! The outputs that a transaction spends, and the fee that follows from them.
//!
//! They are looked up in this node's chain and mempool. For unknown outputs the PSBT is used, as in Bitcoin Core's signing.

use bitcoin::{Amount, OutPoint, Psbt, Transaction, TxOut};

use crate::env::chain::Chain;
use crate::validate::ancestors::{Ancestors, Coordinator};
use crate::wire::refusal::Refusal;

/// The output that an input spends, and how reliably it is known.
pub(super) struct Prevout {
    pub outpoint: OutPoint,
    pub output: Option<TxOut>,
    /// Whether the output is in this node's chain or mempool, or in a verified ancestor.
    pub is_local: bool,
    /// Whether the amount is certain: known locally, or proven by the full parent transaction.
    pub is_certain: bool,
}

/// For another member's request, also returns the ancestors that this node's mempool lacks.
pub(super) fn prevouts(
    chain: &dyn Chain,
    coordinator: Option<Coordinator<'_>>,
    psbt: &Psbt,
) -> Result<(Vec<Prevout>, Option<Ancestors>), Refusal> {
    let tx = &psbt.unsigned_tx;
    let known = Vec::from_iter(tx.input.iter().map(|input| chain.output(&input.previous_output)));

    let ancestors = coordinator.map(|coordinator| {
        let find = |txid: &_| coordinator.transaction(txid);
        if !known.contains(&None) {
            return Ancestors::default();
        }
        Ancestors::of(chain, tx, &find).unwrap_or_default()
    });

    let prevouts = known.into_iter().zip(&tx.input).enumerate().map(|(index, (known, input))| {
        prevout(psbt, index, known.or_else(|| ancestors.as_ref()?.output(&input.previous_output)))
    });
    Ok((prevouts.collect::<Result<_, _>>()?, ancestors))
}

/// The output that an input spends, from this node's own view or else from the PSBT.
fn prevout(psbt: &Psbt, index: usize, known: Option<TxOut>) -> Result<Prevout, Refusal> {
    // The number of inputs fits in a u32.
    let number = index as u32;
    let (Some(input), Some(spent)) = (psbt.inputs.get(index), psbt.unsigned_tx.input.get(index)) else {
        return Err(Refusal::NoSuchInput(number));
    };
    let outpoint = spent.previous_output;

    // A `witness_utxo` is only a claim. A whole parent proves the output, because the input names its hash.
    let mut claimed = input.witness_utxo.clone();
    let mut proven = false;
    if let Some(parent) = &input.non_witness_utxo {
        let output = parent.output.get(outpoint.vout as usize);
        let fits =
            parent.compute_txid() == outpoint.txid && claimed.as_ref().is_none_or(|claimed| Some(claimed) == output);
        match output {
            Some(output) if fits => claimed = Some(output.clone()),
            _ => return Err(Refusal::OtherPrevout(number)),
        }
        proven = true;
    }

    // A false amount could hide a large fee, so a request that contradicts this node is refused.
    match (known, claimed) {
        (Some(known), Some(claimed)) if known != claimed => Err(Refusal::OtherPrevout(number)),
        (Some(known), _) => Ok(Prevout { outpoint, output: Some(known), is_local: true, is_certain: true }),
        (None, claimed) => Ok(Prevout { outpoint, output: claimed, is_local: false, is_certain: proven }),
    }
}

/// Inputs minus outputs. `None` unless every input amount is certain.
pub(super) fn fee(tx: &Transaction, prevouts: &[Prevout]) -> Option<Amount> {
    let certain_value =
        |prevout: &Prevout| prevout.output.as_ref().filter(|_| prevout.is_certain).map(|output| output.value);
    let add = |sum: Amount, value: Amount| sum.checked_add(value);
    let spent = prevouts.iter().map(certain_value).try_fold(Amount::ZERO, |sum, value| add(sum, value?))?;
    let paid = tx.output.iter().map(|output| output.value).try_fold(Amount::ZERO, add)?;
    spent.checked_sub(paid)
}

/// The input amounts known locally or stated in the request, minus all outputs. A coin with no stated amount is not the
/// wallet's and costs it nothing. Wallets put `MAX_MONEY` where the user gave no amount.
pub(super) fn fee_at_most(tx: &Transaction, prevouts: &[Prevout]) -> Option<Amount> {
    let values = prevouts.iter().filter_map(|prevout| prevout.output.as_ref()).map(|output| output.value);
    let claimed = values.filter(|value| *value < Amount::MAX_MONEY).try_fold(Amount::ZERO, Amount::checked_add)?;
    let paid = tx.output.iter().map(|output| output.value).try_fold(Amount::ZERO, Amount::checked_add)?;
    Some(claimed.checked_sub(paid).unwrap_or(Amount::ZERO))
}
