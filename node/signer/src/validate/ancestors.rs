//! The ancestors of a request that this node's mempool lacks, usually for their fees (ADR 42).
//!
//! Mempools differ after a fee spike, so a signer verifies such ancestors itself, down to coins that its own node knows. Core's
//! package test cannot do that: it applies the fee floor to each transaction, and takes at most 25.

use std::collections::{BTreeMap, HashSet};

use bitcoin::consensus::encode::deserialize;
use bitcoin::{Amount, OutPoint, Transaction, TxOut, Txid};
use tss_wallet::MemberId;
use tss_wallet::wallet::engine::satisfy::{TransactionJob, WalletInput};

use crate::env::Chain;
use crate::env::chain::Tested;
use crate::error::reject_code::RejectCode;
use crate::state::epoch::EpochSigner;
use crate::wire::blob::Blob;
use crate::wire::facts::Topic;

/// Limits on the ancestors of a request: Core's default size of a cluster, and what fits in one message.
pub(super) const MAX_ANCESTORS: usize = 64;
pub(super) const MAX_ANCESTOR_BYTES: usize = 500_000;

/// Another member that asks for a signature, as a source of unverified transactions.
#[derive(Clone, Copy)]
pub struct Coordinator<'a> {
    /// The member that asks.
    pub member: MemberId,
    /// This member's signer, which stores what the coordinator has sent.
    pub signer: &'a EpochSigner,
}

impl Coordinator<'_> {
    /// What it has relayed, or else what any member has reported as the wallet's. Such a fact begins with the transaction.
    pub(super) fn transaction(&self, txid: &Txid) -> Option<Transaction> {
        self.signer.relayed().get(&self.member, txid).or_else(|| {
            let reports = self.signer.replica().versions(Topic::TRANSACTION, txid.as_ref()).ok()?;
            let decode = |value: Vec<u8>| deserialize(&postcard::from_bytes::<Blob>(&value).ok()?.0).ok();
            // One member's false report must not hide another's true one.
            let mut reported = reports.into_iter().filter_map(|report| decode(report.value?));
            reported.find(|tx: &Transaction| tx.compute_txid() == *txid)
        })
    }
}

/// Transactions outside the mempool that could be mined together with a request.
#[derive(Debug, Clone, Default)]
pub struct Ancestors(BTreeMap<Txid, Transaction>);

impl Ancestors {
    /// Verifies the transactions that a request's unknown coins descend from. `None` if any coin stays unknown.
    pub(super) fn of(
        chain: &dyn Chain,
        request: &Transaction,
        find: &dyn Fn(&Txid) -> Option<Transaction>,
    ) -> Option<Self> {
        let mut search = Search { chain, find, verified: Self::default(), spent: HashSet::new(), count: 0, bytes: 0 };
        search.coins_of(request)?;
        Some(search.verified)
    }

    pub(super) fn output(&self, coin: &OutPoint) -> Option<TxOut> {
        self.0.get(&coin.txid)?.output.get(coin.vout as usize).cloned()
    }

    /// Whether they provide the coins that this node lacks now. A block or a replacement may have ruled one of them out.
    pub(super) fn still_fund(&self, chain: &dyn Chain, request: &Transaction) -> bool {
        Self::of(chain, request, &|txid| self.0.get(txid).cloned()).is_some_and(|needed| !needed.0.is_empty())
    }

    /// Their serialized size, in bytes.
    pub fn total_size(&self) -> usize {
        self.0.values().map(Transaction::total_size).sum()
    }
}

struct Search<'a> {
    chain: &'a dyn Chain,
    find: &'a dyn Fn(&Txid) -> Option<Transaction>,
    verified: Ancestors,
    spent: HashSet<OutPoint>,
    count: usize,
    bytes: usize,
}

impl Search<'_> {
    /// The coins that a transaction spends, if they exist, are spent only once, and cover its outputs.
    fn coins_of(&mut self, tx: &Transaction) -> Option<Vec<TxOut>> {
        let coins = tx.input.iter().map(|input| self.spend(input.previous_output)).collect::<Option<Vec<_>>>()?;
        let total =
            |outputs: &[TxOut]| outputs.iter().map(|output| output.value).try_fold(Amount::ZERO, Amount::checked_add);
        (total(&coins)? >= total(&tx.output)?).then_some(coins)
    }

    fn spend(&mut self, coin: OutPoint) -> Option<TxOut> {
        if !self.spent.insert(coin) {
            return None;
        }
        self.chain.output(&coin).or_else(|| self.verified.output(&coin)).or_else(|| {
            self.verify(coin.txid)?;
            self.verified.output(&coin)
        })
    }

    /// Adds an ancestor if it is valid, fully signed, within the limits, and has no rival in the mempool.
    fn verify(&mut self, txid: Txid) -> Option<()> {
        let tx = (self.find)(&txid).filter(|tx| tx.compute_txid() == txid)?;

        self.count += 1;
        self.bytes += tx.total_size();
        let has_rival = || tx.input.iter().any(|input| self.chain.mempool_spender(&input.previous_output).is_some());
        if self.count > MAX_ANCESTORS || self.bytes > MAX_ANCESTOR_BYTES || has_rival() {
            return None;
        }

        // Core checks a transaction's form, standardness and lock time before it looks for its inputs or at its fee.
        if matches!(self.chain.test_accept(&tx), Tested::Refused(reason) if !RejectCode::of(&reason).is_below_floor()) {
            return None;
        }

        let coins = Vec::from_iter(self.coins_of(&tx)?.into_iter().map(Some));
        // Without keys, this only runs Core's script interpreter.
        let job =
            TransactionJob { tx: &tx, sighash: 0, coins: &coins, inputs: vec![WalletInput::default(); coins.len()] };
        let checked = self.chain.scripts().complete_transaction(&job).ok()?;
        if !checked.complete() || checked.tx.compute_txid() != txid {
            return None;
        }

        self.verified.0.insert(txid, tx);
        Some(())
    }
}
