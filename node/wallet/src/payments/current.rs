//! Follows a signed payment through its replacements, to the version that counts now.

use bitcoin::hashes::Hash;
use bitcoin::{OutPoint, Script, Transaction, Txid};
use keyless_cosigner::wire::idempotency::{RelatedPayment, unsigned_txid};
use keyless_signer::wire::facts::Topic;
use keyless_signer::wire::idempotency::PaymentClaim;
use tss_wallet::invoice::{Invoice, Likeness};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;

use crate::broadcast::gate::{Withdrawal, fee, is_abandoned, withdrawal};
use crate::payments::evidence::Fate;
use crate::payments::versions;
use crate::quorum::{Keys, Quorum};

/// Whether a script is the wallet's change, also if somebody has labelled it since.
pub(crate) fn is_change(wallet: &Wallet, script: &Script) -> bool {
    match wallet.keys().key_of(script) {
        Some(key) => key.chain.branch.is_change(),
        None => wallet.is_change(script) || wallet.keys().imported_script(script).is_some_and(|own| own.internal),
    }
}

pub(crate) fn invoice_of(wallet: &Wallet, tx: &Transaction) -> Invoice {
    Invoice::of_outputs(&tx.output, fee(wallet, tx), |script| is_change(wallet, script))
}

/// The wallet's payments that spend any of these coins, in every state.
pub(crate) fn spending<'a>(wallet: &'a Wallet, coins: &[OutPoint]) -> impl Iterator<Item = &'a TxRecord> + use<'a> {
    let ledger = wallet.ledger();
    versions::distinct_spenders(ledger, coins).filter(|record| ledger.is_from_me(&record.tx, wallet.keys()))
}

/// The signed forms of a claimed transaction. Legacy inputs that were signed twice give it several.
pub(crate) fn claimed<'a>(wallet: &'a Wallet, claim: &'a PaymentClaim) -> impl Iterator<Item = &'a TxRecord> {
    spending(wallet, &claim.inputs).filter(|record| unsigned_txid(&record.tx) == claim.txid)
}

/// For a related wallet: each payment from these coins as it was signed, under the txid of its current version.
pub(crate) fn payments_from(wallet: &Wallet, keys: &Keys, coins: &[OutPoint]) -> Vec<RelatedPayment> {
    let describe = |record: &TxRecord| {
        let txid = version(wallet, keys, record)?.txid;
        Some(RelatedPayment { txid, outputs: record.tx.output.clone(), fee: fee(wallet, &record.tx) })
    };
    spending(wallet, coins).filter_map(describe).collect()
}

/// What became of the transaction that was signed for a call.
pub(crate) fn fate(wallet: &Wallet, keys: &Keys, signed: &TxRecord, call: &Invoice) -> Fate {
    let Some(current) = version(wallet, keys, signed) else {
        let all = all_versions(wallet, keys, signed);
        let open = all.iter().filter(|version| !version.is_block_conflicted());
        let Some(&by) = open.flat_map(|version| rivals(wallet, version)).next() else { return Fate::Lost };
        let rival = wallet.ledger().get(&by).map(|rival| invoice_of(wallet, &rival.tx)).unwrap_or_default();
        return Fate::Displaced { by, rival, is_abandoned: all.iter().any(|version| is_abandoned(wallet, version)) };
    };
    if current.txid == signed.txid {
        return Fate::Current { txid: current.txid, changed: None };
    }
    let pays = invoice_of(wallet, &current.tx);
    let returns_all = current.tx.output.iter().all(|output| wallet.is_mine(&output.script_pubkey));
    if returns_all && call.compare(&pays).likeness == Likeness::Different {
        return Fate::Cancelled { by: current.txid };
    }
    let is_unchanged = !pays.pays_nobody() && invoice_of(wallet, &signed.tx).compare(&pays).likeness == Likeness::Exact;
    Fate::Current { txid: current.txid, changed: (!is_unchanged).then_some(pays) }
}

/// The version that spends a payment's coins now. `None` if every version is abandoned or has lost a coin.
pub(crate) fn version<'a>(wallet: &'a Wallet, keys: &Keys, signed: &'a TxRecord) -> Option<&'a TxRecord> {
    let all = all_versions(wallet, keys, signed);
    let possible = || all.iter().copied().filter(|version| !version.is_block_conflicted());
    // A cancellation is final, also after it has left the mempool or was abandoned.
    let is_cancellation = |version: &&TxRecord| {
        version.txid != signed.txid && version.tx.output.iter().all(|output| wallet.is_change(&output.script_pubkey))
    };
    let stands =
        |version: &&TxRecord| rivals(wallet, version).next().is_none() && withdrawal(wallet, version.txid).is_none();
    possible()
        .find(|version| version.is_confirmed() || (version.in_mempool() && abandoned_source(wallet, version).is_none()))
        .or_else(|| possible().max_by_key(|version| version.order).filter(is_cancellation))
        .or_else(|| possible().find(stands))
}

/// The transactions in the mempool that have taken a coin of this one. Nobody resends an abandoned one, so it is no rival.
fn rivals<'a>(wallet: &'a Wallet, record: &'a TxRecord) -> impl Iterator<Item = &'a Txid> {
    record.mempool_conflicts.iter().filter(|rival| !wallet.is_withdrawn(rival))
}

/// The transaction itself if it is abandoned, or else an abandoned one from which it spends.
pub(crate) fn abandoned_source(wallet: &Wallet, record: &TxRecord) -> Option<Txid> {
    let source = match withdrawal(wallet, record.txid)? {
        Withdrawal::Descends { from } => wallet.ledger().get(&from)?,
        _ => record,
    };
    is_abandoned(wallet, source).then_some(source.txid)
}

fn all_versions<'a>(wallet: &'a Wallet, keys: &Keys, signed: &'a TxRecord) -> Vec<&'a TxRecord> {
    versions::linked(wallet.ledger(), signed, |old, new| {
        old.replaced_by == Some(new.txid)
            || new.replaces == Some(old.txid)
            || is_unmarked_version(wallet, keys, old, new)
    })
}

/// A replacement by `psbtbumpfee` or a raw transaction leaves no mark. It must not be confused with another customer's equal
/// payment, which can take the coins of an abandoned one, and which has a change address of its own.
fn is_unmarked_version(wallet: &Wallet, keys: &Keys, old: &TxRecord, new: &TxRecord) -> bool {
    let is_kept = |coin: OutPoint| new.tx.input.iter().any(|input| input.previous_output == coin);
    let was_abandoned = was_abandoned(keys, old);
    if was_abandoned == Some(true) || !old.tx.input.iter().all(|input| is_kept(input.previous_output)) {
        return false;
    }
    let [old_change, new_change] = [old, new].map(|record| {
        record.tx.output.iter().map(|output| &output.script_pubkey).find(|script| is_change(wallet, script))
    });
    if old_change.is_some() && new_change.is_some() {
        return old_change == new_change;
    }
    was_abandoned == Some(false)
        && fee(wallet, &new.tx) > fee(wallet, &old.tx)
        && invoice_of(wallet, &old.tx).compare(&invoice_of(wallet, &new.tx)).is_same()
}

/// Whether anybody has ever abandoned a transaction. The ledger forgets that once a block rules the transaction out, and only
/// members of a network keep a fact of it.
fn was_abandoned(keys: &Keys, record: &TxRecord) -> Option<bool> {
    match keys.quorum {
        _ if record.is_abandoned() => Some(true),
        Quorum::Embedded(_) => (!record.is_block_conflicted()).then_some(false),
        Quorum::Network(_) => {
            let facts = keys.share_state.facts().versions(Topic::ABANDONED, record.txid.as_byte_array());
            facts.ok().map(|facts| !facts.is_empty())
        }
    }
}
