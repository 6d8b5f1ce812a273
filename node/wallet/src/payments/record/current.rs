//! Follows a signed payment through its replacements, to the version that counts now.

use bitcoin::hashes::Hash;
use bitcoin::{OutPoint, Script, Transaction, Txid};
use keyless_cosigner::wire::idempotency::{RelatedPayment, unsigned_txid};
use keyless_signer::wire::facts::Topic;
use keyless_signer::wire::idempotency::PaymentClaim;
use tss_wallet::invoice::{Invoice, Likeness};
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::record::TxRecord;

use crate::payments::record::versions;
use crate::state::quorum::{Keys, Quorum};
use crate::sync::broadcast::gate::{fee, is_abandoned, withdrawal};
use crate::sync::broadcast::standing::{abandoned_source, rivals, stands};

/// What became of a signed transaction.
#[derive(Debug, Clone)]
pub(crate) enum Fate {
    /// It or this later version has confirmed, or still can. `changed` is what the version pays, if that differs.
    Current {
        txid: Txid,
        changed: Option<Invoice>,
    },
    Cancelled {
        by: Txid,
    },
    /// An unconfirmed transaction, which stands and is no known version of it, spends one of its coins.
    Displaced {
        by: Txid,
        rival: Invoice,
        is_abandoned: bool,
    },
    /// Every version is abandoned, or ruled out by a block.
    Lost,
}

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
    let Some(current) = version(wallet, keys, signed) else { return displacement(wallet, keys, signed) };
    if current.txid == signed.txid {
        return Fate::Current { txid: current.txid, changed: None };
    }
    if cancels(wallet, current, call) {
        return Fate::Cancelled { by: current.txid };
    }

    let pays = invoice_of(wallet, &current.tx);
    let is_unchanged = !pays.pays_nobody() && invoice_of(wallet, &signed.tx).compare(&pays).likeness == Likeness::Exact;
    Fate::Current { txid: current.txid, changed: (!is_unchanged).then_some(pays) }
}

/// What became of a payment that has no current version.
fn displacement(wallet: &Wallet, keys: &Keys, signed: &TxRecord) -> Fate {
    let ledger = wallet.ledger();
    let all = later_versions(wallet, keys, signed);
    let open = all.iter().filter(|version| !version.is_block_conflicted());

    let is_standing_rival = |txid: &Txid| {
        all.iter().all(|version| version.txid != *txid) && ledger.get(txid).is_some_and(|rival| stands(wallet, rival))
    };
    let in_mempool = open.clone().flat_map(|version| rivals(wallet, version)).next().copied();
    let evicted = || open.flat_map(|version| ledger.conflicts(version)).find(is_standing_rival);
    let Some(by) = in_mempool.or_else(evicted) else { return Fate::Lost };

    let rival = ledger.get(&by).map(|rival| invoice_of(wallet, &rival.tx)).unwrap_or_default();
    Fate::Displaced { by, rival, is_abandoned: all.iter().any(|version| is_abandoned(wallet, version)) }
}

/// Whether a version pays everything back to the wallet, and nothing to a recipient of this invoice.
fn cancels(wallet: &Wallet, version: &TxRecord, invoice: &Invoice) -> bool {
    version.tx.output.iter().all(|output| wallet.is_mine(&output.script_pubkey))
        && invoice.compare(&invoice_of(wallet, &version.tx)).likeness == Likeness::Different
}

/// The version that spends a payment's coins now. `None` if every version is abandoned or has lost a coin.
pub(crate) fn version<'a>(wallet: &'a Wallet, keys: &Keys, signed: &'a TxRecord) -> Option<&'a TxRecord> {
    let all = later_versions(wallet, keys, signed);
    let possible = || all.iter().copied().filter(|version| !version.is_block_conflicted());

    // A cancellation is final, also after it has left the mempool or was abandoned.
    let is_cancellation = |version: &&TxRecord| {
        version.txid != signed.txid && version.tx.output.iter().all(|output| wallet.is_change(&output.script_pubkey))
    };
    let is_current =
        |version: &&TxRecord| rivals(wallet, version).next().is_none() && withdrawal(wallet, version.txid).is_none();

    possible()
        .find(|version| was_mined(wallet, version))
        .or_else(|| possible().find(|version| version.in_mempool() && abandoned_source(wallet, version).is_none()))
        .or_else(|| possible().max_by_key(|version| version.order).filter(is_cancellation))
        .or_else(|| possible().find(is_current))
}

/// Whether a transaction is confirmed, or was in a block that the node has yet to get back. Until then it may look abandoned,
/// because the coinbase that it spends from is missing too.
pub(crate) fn was_mined(wallet: &Wallet, record: &TxRecord) -> bool {
    record.is_confirmed() || wallet.awaits_block_of(&record.txid)
}

/// A transaction, and the versions that have replaced it.
fn later_versions<'a>(wallet: &'a Wallet, keys: &Keys, signed: &'a TxRecord) -> Vec<&'a TxRecord> {
    versions::linked(wallet.ledger(), signed, |old, new| {
        is_marked_version(old, new) || is_unmarked_version(wallet, keys, old, new)
    })
}

/// A transaction with all earlier and later versions of its payment, oldest first, except those that cancel it.
pub(crate) fn paying_versions<'a>(wallet: &'a Wallet, keys: &Keys, record: &'a TxRecord) -> Vec<&'a TxRecord> {
    let mut all = versions::linked(wallet.ledger(), record, |one, other| {
        let (old, new) = if one.order <= other.order { (one, other) } else { (other, one) };
        is_marked_version(old, new) || is_marked_version(new, old) || is_unmarked_version(wallet, keys, old, new)
    });

    let invoice = invoice_of(wallet, &record.tx);
    all.retain(|version| !cancels(wallet, version, &invoice));
    all.sort_by_key(|version| version.order);
    all
}

fn is_marked_version(old: &TxRecord, new: &TxRecord) -> bool {
    old.replaced_by == Some(new.txid) || new.replaces == Some(old.txid)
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

    // Without change to compare, only a higher fee for the same invoice shows a replacement.
    was_abandoned == Some(false)
        && fee(wallet, &new.tx) > fee(wallet, &old.tx)
        && invoice_of(wallet, &old.tx).compare(&invoice_of(wallet, &new.tx)).is_same()
}

/// Whether anybody has ever abandoned a transaction. The ledger forgets that once a block rules the transaction out, and only
/// members of a network keep a fact of it.
pub(crate) fn was_abandoned(keys: &Keys, record: &TxRecord) -> Option<bool> {
    match keys.quorum {
        _ if record.is_abandoned() => Some(true),
        Quorum::Embedded(_) => (!record.is_block_conflicted()).then_some(false),
        Quorum::Network(_) => {
            let facts = keys.share_state.facts().versions(Topic::ABANDONED, record.txid.as_byte_array());
            facts.ok().map(|facts| !facts.is_empty())
        }
    }
}
