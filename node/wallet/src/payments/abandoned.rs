//! What abandoned payments mean for a new call. Anybody who kept one can still get it confirmed.
//!
//! Among members, the replicated fact says what is abandoned. The ledger follows it at every load and change.

use std::collections::HashSet;

use bitcoin::{OutPoint, Txid};
use tss_wallet::invoice::{Invoice, Likeness};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;
use tss_wallet::wallet::spend::SpendParams;

use crate::broadcast::gate::is_abandoned;
use crate::payments::current::{abandoned_source, invoice_of};
use crate::payments::decision::{Decision, decide};
use crate::payments::evidence::{Attempt, CoinState, Evidence, History};
use crate::payments::versions;

/// How a call relates to an abandoned payment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    /// The call repeats a row, or has exactly the same recipients, as a correction does. It must spend one of the coins.
    Repeats,
    /// It may take the coins where they are free, but must not fail for them.
    SharesAddress,
    /// Spending a coin would cancel that payment. A policy asks about that, and a retry under its key would fail.
    Unrelated,
}

fn relation(call: &Invoice, abandoned: &Invoice) -> Relation {
    let comparison = call.compare(abandoned);
    if comparison.likeness == Likeness::Different || call.pays_nobody() {
        Relation::Unrelated
    } else if comparison.repeats() || call.scripts_digest() == abandoned.scripts_digest() {
        Relation::Repeats
    } else {
        Relation::SharesAddress
    }
}

/// The coins of each abandoned payment that has this relation to a call.
pub(crate) fn coins(wallet: &Wallet, call: &Invoice, wanted: Relation) -> Vec<Vec<OutPoint>> {
    let abandoned = wallet.ledger().unconfirmed().filter(|record| is_abandoned(wallet, record));
    let related = abandoned.filter(|record| relation(call, &invoice_of(wallet, &record.tx)) == wanted);
    related.map(|record| own_coins(wallet, record)).collect()
}

fn own_coins(wallet: &Wallet, record: &TxRecord) -> Vec<OutPoint> {
    let inputs = record.tx.input.iter().map(|input| input.previous_output);
    inputs.filter(|coin| wallet.ledger().own_output(*coin).is_some()).collect()
}

pub(crate) fn requested(params: &SpendParams) -> Invoice {
    let rows = params.recipients.iter().map(|to| (to.script.clone(), to.amount, to.subtract_fee));
    Invoice::requested(&Vec::from_iter(rows))
}

/// The abandoned payments that a call repeats, as attempts at that call.
pub(crate) fn attempts(wallet: &Wallet, call: &Invoice) -> Vec<(Attempt, Vec<OutPoint>)> {
    coins(wallet, call, Relation::Repeats).into_iter().map(|coins| (Attempt::Abandoned, coins)).collect()
}

/// Adds attempts to a history, with the present state of their coins.
pub(crate) fn add_attempts(
    history: &mut History,
    wallet: &Wallet,
    params: &SpendParams,
    mut attempts: Vec<(Attempt, Vec<OutPoint>)>,
) {
    // A caller that names coins has decided which payments to rule out.
    let selects_coins = params.add_inputs && params.inputs.is_empty();
    attempts.retain(|(attempt, _)| selects_coins || *attempt != Attempt::Abandoned);
    if attempts.is_empty() {
        return;
    }

    let selectable = wallet.unspent(&params.coin_filter()).into_iter().map(|coin| coin.outpoint).collect();
    for (attempt, coins) in attempts {
        let coins = coins.into_iter().map(|coin| (coin, coin_state(wallet, &selectable, coin))).collect();
        history.add_without_rows(Evidence::Unfinished { attempt, coins });
    }
}

fn coin_state(wallet: &Wallet, selectable: &HashSet<OutPoint>, coin: OutPoint) -> CoinState {
    let ledger = wallet.ledger();
    let standing = || ledger.spenders(coin).filter(|spender| stands(wallet, spender));
    if versions::is_gone(ledger, coin) {
        CoinState::Gone
    } else if let Some(parent) = ledger.get(&coin.txid).and_then(|parent| abandoned_source(wallet, parent)) {
        CoinState::OfAbandoned(parent)
    } else if selectable.contains(&coin) {
        CoinState::Selectable
    } else if let Some(spender) = standing().find(|spender| spender.in_mempool()) {
        CoinState::SpentInMempool(spender.txid)
    } else if standing().next().is_some() {
        CoinState::Spent
    } else if wallet.locks().is_claimed(coin) {
        CoinState::Reserved
    } else if ledger.is_spent(coin) {
        // Only by an abandoned payment that this node's mempool still holds.
        CoinState::Selectable
    } else {
        CoinState::Unavailable
    }
}

/// Whether a transaction keeps its coins from other payments.
pub(crate) fn stands(wallet: &Wallet, record: &TxRecord) -> bool {
    record.is_live() && !is_abandoned(wallet, record)
}

/// The payment that a call was to replace by spending one of `coins`, if it has confirmed or stands again. Other coins would then
/// pay the recipients twice.
pub(crate) fn revived(wallet: &Wallet, params: &SpendParams, coins: &[OutPoint], given_up: &[Txid]) -> Option<Txid> {
    versions::distinct_spenders(wallet.ledger(), coins)
        .filter(|record| record.is_confirmed() || (given_up.contains(&record.txid) && stands(wallet, record)))
        .find(|record| relation(&requested(params), &invoice_of(wallet, &record.tx)) == Relation::Repeats)
        .map(|record| record.txid)
}

/// The coins that a draft must spend. Its history has only abandoned payments, because a draft has no key and joins no call.
pub(crate) fn for_draft(wallet: &Wallet, params: &SpendParams) -> Vec<OutPoint> {
    let mut history = History::new(requested(params));
    let attempts = attempts(wallet, history.invoice());
    add_attempts(&mut history, wallet, params, attempts);
    match decide(&history, None) {
        Decision::Pay { must_spend } => must_spend,
        _ => Vec::new(),
    }
}

/// The inputs for a coin that must be spent: none if another payment has taken it. While this node's mempool holds an abandoned
/// spender, selection sees all of its coins as spent, so they come along.
pub(crate) fn inputs_for(wallet: &Wallet, coin: OutPoint) -> Vec<OutPoint> {
    let is_free = |coin: &OutPoint| !wallet.ledger().spenders(*coin).any(|spender| stands(wallet, spender));
    if !is_free(&coin) {
        return Vec::new();
    }
    let held = wallet.ledger().spenders(coin).find(|spender| spender.in_mempool());
    held.map_or_else(|| vec![coin], |spender| own_coins(wallet, spender).into_iter().filter(is_free).collect())
}

/// The outputs of the abandoned payments in this node's mempool. Spending one would help its payment to confirm.
pub(crate) fn outputs(wallet: &Wallet) -> impl Iterator<Item = OutPoint> {
    let in_mempool = |txid: &Txid| wallet.ledger().get(txid).filter(|record| record.in_mempool());
    let records = wallet.withdrawn().filter_map(in_mempool);
    records.flat_map(|record| (0..).take(record.tx.output.len()).map(|vout| OutPoint::new(record.txid, vout)))
}

#[cfg(test)]
mod tests {
    use bitcoin::{Amount, ScriptBuf};

    use super::*;

    #[test]
    fn a_correction_repeats_a_payment_and_a_new_amount_for_one_of_its_recipients_does_not() {
        let rows = |rows: &[(u8, u64)]| {
            Vec::from_iter(
                rows.iter().map(|(to, btc)| (ScriptBuf::from(vec![0x51, *to]), Amount::from_int_btc(*btc), false)),
            )
        };
        let batch = Invoice::requested(&rows(&[(1, 1), (2, 2)]));
        for (call, expected) in [
            (&[(2, 2), (1, 1)][..], Relation::Repeats),
            (&[(2, 2)], Relation::Repeats),
            (&[(2, 3), (1, 7)], Relation::Repeats),
            (&[(2, 3)], Relation::SharesAddress),
            (&[(3, 2)], Relation::Unrelated),
        ] {
            assert_eq!(relation(&Invoice::requested(&rows(call)), &batch), expected, "{call:?}");
        }
    }
}
