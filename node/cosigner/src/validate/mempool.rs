//! Asks this node's mempool whether it would accept a transaction.

use bitcoin::Transaction;

use crate::context::Context;
use crate::env::chain::{PoolMark, Tested};
use crate::env::sleep;
use crate::timeouts::PARENT_POLL;
use crate::validate::request::Checked;
use crate::wire::refusal::Refusal;

pub(crate) const PARENT_POLLS: usize = 20;

/// Bitcoin Core's reject reasons for a transaction that is already confirmed, or already in the mempool (possibly with
/// a different witness).
pub(crate) const ALREADY_KNOWN: [&str; 3] =
    ["txn-already-known", "txn-already-in-mempool", "txn-same-nonwitness-data-in-mempool"];

/// Tests a transaction against the local mempool, waiting briefly for recently broadcast parents to arrive.
pub(crate) async fn test_with_parents(cx: &Context, transaction: &Transaction) -> Tested {
    for _ in 0..PARENT_POLLS {
        match cx.chain().test_accept(transaction) {
            Tested::MissingInputs => sleep(PARENT_POLL).await,
            tested => return tested,
        }
    }
    Tested::MissingInputs
}

/// Checks that Bitcoin Core's rules would admit the transaction to the local mempool, ignoring its signatures. Returns
/// the mempool state for which the answer holds.
pub(crate) async fn acceptable(cx: &Context, checked: &Checked) -> Result<Option<PoolMark>, Refusal> {
    // Read before the test, so that a mempool change during the test invalidates the result.
    let mark = cx.chain().pool_mark();
    let Some(dummy) = &checked.dummy else { return Ok(mark) };
    match test_with_parents(cx, dummy).await {
        Tested::Accepted | Tested::ScriptsFail => Ok(mark),
        Tested::MissingInputs => Err(Refusal::Mempool("bad-txns-inputs-missingorspent".to_owned())),
        Tested::Refused(reason) => Err(Refusal::Mempool(reason)),
    }
}

/// Returns the reason, if any, why the local mempool rejects a finished transaction.
pub(crate) fn objection(tested: Tested) -> Option<String> {
    match tested {
        Tested::Accepted => None,
        Tested::ScriptsFail => Some("its scripts fail".to_owned()),
        Tested::MissingInputs => Some("it spends coins that are not there".to_owned()),
        // The transaction has already arrived by another route.
        Tested::Refused(reason) if ALREADY_KNOWN.iter().any(|there| reason.starts_with(there)) => None,
        Tested::Refused(reason) => Some(format!("refused by the mempool: {reason}")),
    }
}
