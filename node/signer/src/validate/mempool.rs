//! Asks this node's mempool whether it would accept a transaction.

use std::collections::HashSet;

use bitcoin::absolute::LockTime;
use bitcoin::{OutPoint, Transaction, Txid};
use tss_wallet::policy::Denial;

use crate::env::chain::{MempoolState, Tested};
use crate::env::{Chain, sleep};
use crate::error::reject_code::{MISSING_INPUTS, RejectCode};
use crate::timeouts::PARENT_POLL;
use crate::validate::ancestors::{MAX_ANCESTOR_BYTES, MAX_ANCESTORS};
use crate::validate::request::Findings;
use crate::wire::refusal::Refusal;

pub(crate) const PARENT_POLLS: usize = 20;

/// Core's default for `-minrelaytxfee`.
const DEFAULT_RELAY_SAT_PER_KVB: u64 = 100;

/// The bit of a sequence number that disables its relative lock time (BIP68).
const NO_RELATIVE_LOCK: u32 = 1 << 31;

/// Tests a transaction against the local mempool, waiting briefly for recently broadcast parents to arrive.
pub async fn test_with_parents(chain: &dyn Chain, transaction: &Transaction) -> Tested {
    for _ in 0..PARENT_POLLS {
        match chain.test_accept(transaction) {
            Tested::MissingInputs => sleep(PARENT_POLL).await,
            tested => return tested,
        }
    }
    Tested::MissingInputs
}

/// Checks that Bitcoin Core's rules would admit the transaction to the local mempool, ignoring its signatures. Returns
/// the mempool state for which the answer holds. A spend of a timelocked script may be signed ahead of its time, so it is
/// tested as if that time had come.
pub async fn acceptable(chain: &dyn Chain, checked: &Findings) -> Result<Option<MempoolState>, Refusal> {
    // Read before the test, so that a mempool change during the test invalidates the result.
    let state = chain.mempool_state();
    let Some(dummy) = &checked.dummy else { return Ok(state) };

    let mut tested = test_request(chain, checked, dummy).await;
    let is_premature = matches!(&tested, Tested::Refused(reason) if RejectCode::of(reason).is_time_locked());
    if is_premature && checked.has_timelock {
        tested = test_request(chain, checked, &without_lock_times(dummy)).await;
    }

    match tested {
        Tested::Accepted | Tested::ScriptsFail => Ok(state),
        Tested::MissingInputs => Err(Refusal::Mempool(MISSING_INPUTS.to_owned())),
        Tested::Refused(reason) => Err(Refusal::Mempool(reason)),
    }
}

/// This node's fee floor is no veto on a request that other nodes would relay. As in Core's wallet, this member's own request
/// must pay its `-minrelaytxfee`.
async fn test_request(chain: &dyn Chain, checked: &Findings, transaction: &Transaction) -> Tested {
    let fee_and_size = checked.spend.as_ref().and_then(|spend| spend.fee.zip(spend.vsize));
    let pays_default_relay_fee =
        fee_and_size.is_some_and(|(fee, vsize)| fee.to_sat() >= (vsize * DEFAULT_RELAY_SAT_PER_KVB).div_ceil(1_000));
    if !pays_default_relay_fee {
        return test_with_parents(chain, transaction).await;
    }

    // `ScriptsFail` stands for success here: it is the best result that placeholder signatures can get.
    let is_funded = || checked.ancestors.as_ref().is_some_and(|ancestors| ancestors.still_fund(chain, transaction));
    let tested = match chain.test_accept(transaction) {
        Tested::MissingInputs if is_funded() => Tested::ScriptsFail,
        Tested::MissingInputs => test_with_parents(chain, transaction).await,
        tested => tested,
    };

    let Tested::Refused(reason) = &tested else { return tested };
    let is_from_another_member = checked.ancestors.is_some();
    match RejectCode::of(reason) {
        RejectCode::BelowMempoolFee => Tested::ScriptsFail,
        RejectCode::BelowRelayFee if is_from_another_member => Tested::ScriptsFail,
        _ => tested,
    }
}

fn without_lock_times(transaction: &Transaction) -> Transaction {
    let mut unlocked = Transaction { lock_time: LockTime::ZERO, ..transaction.clone() };
    unlocked.input.iter_mut().for_each(|input| input.sequence.0 |= NO_RELATIVE_LOCK);
    unlocked
}

/// Returns the reason, if any, why the local mempool rejects a finished transaction.
pub fn objection(tested: Tested) -> Option<String> {
    match tested {
        Tested::Accepted => None,
        Tested::ScriptsFail => Some("its scripts fail".to_owned()),
        Tested::MissingInputs => Some("it spends coins that are not there".to_owned()),
        // The transaction has already arrived by another route.
        Tested::Refused(reason) if RejectCode::of(&reason) == RejectCode::AlreadyKnown => None,
        Tested::Refused(reason) => Some(format!("refused by the mempool: {reason}")),
    }
}

fn is_unknown_coin(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::UnknownPrevout(_) | Refusal::Policy(Denial::UnknownPrevout(_) | Denial::UnprovenPrevout(_)) => true,
        Refusal::Policy(missing @ Denial::Missing { .. }) => !missing.is_cross_scheme(),
        _ => false,
    }
}

/// Whether a member may refuse like this because another transaction spends one of the coins.
pub fn is_about_coins(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Mempool(_)) || is_unknown_coin(refusal)
}

/// Whether a member may refuse like this only because it lacks a block or an unconfirmed parent.
pub fn may_need_a_block(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Mempool(reason) => RejectCode::of(reason).may_pass_later(),
        Refusal::Policy(Denial::NotCurrent) => true,
        other => is_unknown_coin(other),
    }
}

/// Finds a transaction in the mempool.
type Lookup<'a> = &'a dyn Fn(&Txid) -> Option<Transaction>;

/// The mempool transactions that these coins descend from, parents first, as far as they fit in one message.
pub fn unconfirmed_ancestors(mempool: Lookup<'_>, coins: &[OutPoint]) -> Vec<Transaction> {
    fn visit(mempool: Lookup<'_>, txid: Txid, seen: &mut HashSet<Txid>, found: &mut Vec<Transaction>) {
        if seen.len() >= MAX_ANCESTORS || seen.contains(&txid) {
            return;
        }
        let Some(tx) = mempool(&txid) else { return };
        seen.insert(txid);
        tx.input.iter().for_each(|input| visit(mempool, input.previous_output.txid, seen, found));
        found.push(tx);
    }

    let mut seen = HashSet::new();
    let mut found = Vec::new();
    let mut bytes = 0;
    coins.iter().for_each(|coin| visit(mempool, coin.txid, &mut seen, &mut found));

    found.retain(|tx| {
        bytes += tx.total_size();
        bytes <= MAX_ANCESTOR_BYTES
    });
    found
}

#[cfg(test)]
mod tests {
    use bitcoin::transaction::Version;
    use bitcoin::{Amount, ScriptBuf, Sequence, TxIn, TxOut};

    use super::*;

    fn coin_of(tx: &Transaction) -> OutPoint {
        OutPoint::new(tx.compute_txid(), 0)
    }

    fn spending(coins: &[OutPoint], script_bytes: usize) -> Transaction {
        let input = coins.iter().map(|coin| TxIn { previous_output: *coin, ..TxIn::default() }).collect();
        let output = vec![TxOut { value: Amount::ZERO, script_pubkey: ScriptBuf::from_bytes(vec![0; script_bytes]) }];
        Transaction { version: Version::TWO, lock_time: LockTime::ZERO, input, output }
    }

    fn chain_of(length: usize, script_bytes: usize) -> Vec<Transaction> {
        let child = |parent: &Transaction| Some(spending(&[coin_of(parent)], script_bytes));
        std::iter::successors(Some(spending(&[OutPoint::null()], script_bytes)), child).take(length).collect()
    }

    /// The ancestors of a spend of the last transaction.
    fn ancestors(mempool: &[Transaction]) -> Vec<Transaction> {
        let find = |txid: &Txid| mempool.iter().find(|tx| tx.compute_txid() == *txid).cloned();
        unconfirmed_ancestors(&find, &Vec::from_iter(mempool.last().map(coin_of)))
    }

    #[test]
    fn ancestors_come_once_each_and_parents_first() {
        let root = spending(&[OutPoint::null()], 0);
        let [left, right] = [1, 2].map(|bytes| spending(&[coin_of(&root)], bytes));
        let child = spending(&[coin_of(&left), coin_of(&right)], 0);
        let mempool = [root, left, right, child];
        assert_eq!(ancestors(&mempool), mempool);
    }

    #[test]
    fn ancestors_are_limited_in_number_and_size() {
        let long = chain_of(MAX_ANCESTORS + 1, 0);
        assert_eq!(ancestors(&long), long[1..]);
        let large = chain_of(3, MAX_ANCESTOR_BYTES * 2 / 5);
        assert!(ancestors(&large) == large[..2]);
    }

    #[test]
    fn both_kinds_of_lock_time_are_removed_and_nothing_else() {
        let with = |lock_time, sequence| {
            let mut tx = spending(&[OutPoint::null()], 1);
            (tx.lock_time, tx.input[0].sequence) = (LockTime::from_consensus(lock_time), Sequence(sequence));
            tx
        };
        assert_eq!(without_lock_times(&with(500, 9)), with(0, 0x8000_0009));
        assert_eq!(without_lock_times(&with(500, 0xffff_fffd)), with(0, 0xffff_fffd));
    }

    #[test]
    fn only_some_refusals_can_come_from_spent_coins_or_a_missing_block() {
        let mempool = |reason: &str| Refusal::Mempool(reason.to_owned());
        for (refusal, about_coins, needs_a_block) in [
            (Refusal::UnknownPrevout(0), true, true),
            (Refusal::Policy(Denial::UnknownPrevout(0)), true, true),
            (Refusal::Policy(Denial::UnprovenPrevout(0)), true, true),
            (Refusal::Policy(Denial::Missing { what: "the fee".to_owned() }), true, true),
            (Refusal::Policy(Denial::cross_scheme(0)), false, false),
            (Refusal::Policy(Denial::NotCurrent), false, true),
            (mempool("non-final"), true, true),
            (mempool(MISSING_INPUTS), true, true),
            (mempool("bad-txns-premature-spend-of-coinbase"), true, true),
            (mempool("insufficient fee"), true, false),
            (Refusal::Nothing, false, false),
        ] {
            assert_eq!(
                (is_about_coins(&refusal), may_need_a_block(&refusal)),
                (about_coins, needs_a_block),
                "{refusal:?}"
            );
        }
    }

    #[test]
    fn a_transaction_that_is_there_already_is_no_objection() {
        let refused = |reason: &str| objection(Tested::Refused(reason.to_owned()));
        assert_eq!(refused("txn-already-in-mempool"), None);
        assert_eq!(refused("txn-already-known"), None);
        assert_eq!(refused("min relay fee not met"), Some("refused by the mempool: min relay fee not met".to_owned()));
        assert_eq!([Tested::Accepted, Tested::ScriptsFail].map(|tested| objection(tested).is_some()), [false, true]);
    }
}
