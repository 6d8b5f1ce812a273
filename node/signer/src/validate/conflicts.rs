//! What a request would do to the payments in this node's mempool. For a member that did not sign a conflicting transaction, the
//! mempool is the only evidence of it.

use std::collections::HashSet;

use bitcoin::{OutPoint, Script, ScriptBuf, Transaction};
use tss_wallet::invoice::Invoice;
use tss_wallet::policy::Spend;
use tss_wallet::wallet::spend::replacement::unsigned_txid;

use crate::env::chain::Chain;
use crate::policy::descriptors::Registered;
use crate::validate::keys::WalletView;
use crate::wire::subject::OutputKey;

/// The most outputs of conflicting transactions that one request makes this member search its change addresses for.
const MAX_CHANGE_SEARCHES: usize = 8;

/// Each mempool transaction that spends one of the coins, once, with the first such coin.
pub fn conflicts<'a>(
    chain: &'a dyn Chain,
    coins: &'a [OutPoint],
) -> impl Iterator<Item = (OutPoint, Transaction)> + 'a {
    let mut seen = HashSet::new();
    coins.iter().filter_map(move |coin| {
        if seen.contains(coin) {
            return None;
        }
        let conflict = chain.mempool_spender(coin)?;
        seen.extend(conflict.input.iter().map(|input| input.previous_output));
        Some((*coin, conflict))
    })
}

/// The numbers and scripts of a transaction's outputs beyond the spend's payments. `None` if it lacks one of those payments.
fn other_outputs<'a>(tx: &'a Transaction, spend: &Spend) -> Option<Vec<(u32, &'a Script)>> {
    // Without fees, only equal amounts cover a payment.
    let comparison = Invoice::paid(&spend.recipients, None).compare(&Invoice::of_outputs(&tx.output, None, |_| false));
    let paying: HashSet<usize> = comparison.pairs.iter().map(|pair| pair.other).collect();
    let others = (0_u32..).zip(&tx.output).filter(|(number, _)| !paying.contains(&(*number as usize)));
    comparison.is_covered.then(|| others.map(|(number, output)| (number, output.script_pubkey.as_script())).collect())
}

/// The scripts of a transaction's verified `change`, and those of the change of the transactions that it replaces.
pub(super) fn change_scripts(
    view: WalletView<'_>,
    tx: &Transaction,
    change: &[OutputKey],
    spend: &Spend,
    paying: Option<&Registered>,
) -> HashSet<ScriptBuf> {
    let outputs = change.iter().filter_map(|claim| tx.output.get(claim.output as usize));
    let mut scripts: HashSet<ScriptBuf> = outputs.map(|output| output.script_pubkey.clone()).collect();

    let is_registered = |script: &Script| paying.is_some_and(|descriptor| descriptor.is_change(script));
    scripts
        .extend(tx.output.iter().map(|output| &output.script_pubkey).filter(|script| is_registered(script)).cloned());

    // The request makes no claim about a replaced transaction's change, so this member searches for it.
    let others = conflicts(view.chain, &spend.inputs).flat_map(|(_, conflict)| {
        Vec::from_iter(other_outputs(&conflict, spend).into_iter().flatten().map(|(_, script)| script.to_owned()))
    });
    let unknown = others.filter(|script| !scripts.contains(script)).take(MAX_CHANGE_SEARCHES);
    // One output that is not change already makes the request more than a fee bump.
    let found: Vec<ScriptBuf> =
        unknown.take_while(|script| is_registered(script) || view.is_recent_change(script)).collect();
    scripts.extend(found);
    scripts
}

/// Finds an input that a mempool transaction spends too, unless the request only bumps its fee: adds, changes and drops no
/// payment, and evicts no transaction that spends its change. If the sighash types let others change what is signed, any
/// conflicting input counts.
pub(crate) fn redirected(chain: &dyn Chain, spend: &Spend, change: &HashSet<ScriptBuf>) -> Option<OutPoint> {
    let is_bumped = |conflict: &Transaction| {
        let txid = conflict.compute_txid();
        let is_same = unsigned_txid(conflict) == spend.txid;
        let is_unspent_change = |(number, script): (u32, &Script)| {
            change.contains(script) && chain.mempool_spender(&OutPoint::new(txid, number)).is_none()
        };
        is_same || other_outputs(conflict, spend).is_some_and(|others| others.into_iter().all(is_unspent_change))
    };

    for (position, (coin, conflict)) in conflicts(chain, &spend.inputs).enumerate() {
        // One payment cannot stand in for those of two transactions.
        let is_merged = position > 0 && !spend.recipients.is_empty();
        if spend.is_loose || is_merged || !is_bumped(&conflict) {
            return Some(coin);
        }
    }
    None
}
