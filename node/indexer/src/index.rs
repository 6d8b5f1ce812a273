//! The chain and the mempool in memory, by txid, script and spent output.
//!
//! Each transaction has one row, from its arrival until it leaves both the chain and the mempool. A block only changes the rows
//! of its own transactions, and removes those that conflict with them. A removal takes the descendants along, so a reorganization,
//! an eviction and a replacement are one operation.

mod catch_up;
mod changes;
mod query;

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use bitcoin::block::Header;
use bitcoin::consensus::{Decodable as _, deserialize, encode, serialize};
use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::{BlockHash, OutPoint, Script, Transaction, Txid, VarInt, Wtxid};

pub use self::changes::{Changes, Mark, ScriptTag};
pub use self::query::{BlockRef, OutputRef, TxRef};
use crate::merkle::Tree;
use crate::node::{MempoolEntry, Version};

/// The SHA-256 of a script, in the order of bytes that the hash function gives.
pub type ScriptHash = sha256::Hash;

/// Transactions that have left the index's mempool, and may still be in the node's.
type Removed = HashMap<Wtxid, MempoolEntry>;

#[derive(Default)]
pub struct Index {
    /// The state of the node that this is at least as new as.
    version: Option<Version>,
    blocks: Vec<BlockRow>,
    heights: HashMap<BlockHash, u32>,
    txs: Vec<TxRow>,
    /// The rows of `txs` that are not [gone](Place::Gone).
    tx_numbers: HashMap<Txid, u32>,
    mempool: HashMap<u32, MempoolRow>,
    /// The sequence and number of each row of `mempool`.
    arrivals: BTreeSet<(u64, u32)>,
    outputs: Vec<OutputRow>,
    /// The latest output of each script. [`OutputRow::earlier`] leads to the others.
    latest_outputs: HashMap<ScriptHash, u32>,
    changes: Changes,
    /// The tree of the headers up to the last checkpoint that a client named, with that block's hash. Clients keep one checkpoint.
    header_tree: RefCell<Option<(BlockHash, Tree)>>,
}

struct BlockRow {
    hash: BlockHash,
    header: Header,
    txs: Box<[u32]>,
    size: u32,
    weight: u32,
    /// Built for the first proof of one of its transactions.
    tree: OnceCell<Tree>,
}

struct TxRow {
    txid: Txid,
    raw: Box<[u8]>,
    first_output: u32,
    fee: u64,
    place: Place,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Block {
        height: u32,
        position: u32,
    },
    Mempool,
    /// The row and its outputs stay, because other rows are known by their numbers.
    Gone,
}

struct MempoolRow {
    wtxid: Wtxid,
    vsize: u64,
    sequence: u64,
}

struct OutputRow {
    value: u64,
    tx: u32,
    spender: Option<u32>,
    /// The previous output to the same script.
    earlier: Option<u32>,
    tag: ScriptTag,
}

impl TxRow {
    #[expect(clippy::expect_used, reason = "only bytes that were decoded or encoded here are stored")]
    fn decode(&self) -> Transaction {
        deserialize(&self.raw).expect("an indexed transaction decodes")
    }
}

/// As other indexers do, this one does not list data outputs by their script.
fn indexed_hash(script: &Script) -> Option<ScriptHash> {
    (!script.is_op_return()).then(|| script_hash(script))
}

pub fn script_hash(script: &Script) -> ScriptHash {
    ScriptHash::hash(script.as_bytes())
}

impl Index {
    /// Changes nothing if the block does not decode.
    fn push_block(&mut self, hash: BlockHash, raw: &[u8], removed: &mut Removed) -> Result<(), encode::Error> {
        let mut rest = raw;
        let header = Header::consensus_decode(&mut rest)?;
        let count = VarInt::consensus_decode(&mut rest)?.0;
        let mut base_size = raw.len() - rest.len();
        let mut transactions = Vec::new();
        for _ in 0..count {
            let start = rest;
            let transaction = Transaction::consensus_decode_from_finite_reader(&mut rest)?;
            base_size += transaction.base_size();
            transactions.push((transaction, &start[..start.len() - rest.len()]));
        }

        let height = self.blocks.len() as u32;
        let confirm = |((transaction, raw), position): ((Transaction, &[u8]), u32)| {
            self.confirm(&transaction, raw.into(), Place::Block { height, position }, removed)
        };
        let txs = transactions.into_iter().zip(0..).map(confirm).collect();

        self.heights.insert(hash, height);
        self.blocks.push(BlockRow {
            hash,
            header,
            txs,
            size: raw.len() as u32,
            weight: (3 * base_size + raw.len()) as u32,
            tree: OnceCell::new(),
        });
        Ok(())
    }

    fn pop_block(&mut self, removed: &mut Removed) {
        let Some(block) = self.blocks.pop() else { return };
        self.heights.remove(&block.hash);
        block.txs.iter().rev().for_each(|number| self.remove(*number, removed));
    }

    /// Gives a transaction its place in a block, and returns its number.
    fn confirm(&mut self, transaction: &Transaction, raw: Box<[u8]>, place: Place, removed: &mut Removed) -> u32 {
        let txid = transaction.compute_txid();
        let Some(number) = self.tx_numbers.get(&txid).copied().filter(|number| self.mempool.contains_key(number))
        else {
            for input in &transaction.input {
                let rival =
                    self.output_number(&input.previous_output).and_then(|spent| self.outputs[spent as usize].spender);
                rival.into_iter().for_each(|rival| self.remove(rival, removed));
            }
            return self.push_tx(transaction, txid, raw, place);
        };

        // The block may have another witness.
        self.leave_mempool(number);
        let row = &mut self.txs[number as usize];
        row.raw = raw;
        row.place = place;

        // A child's history says whether it has an unconfirmed parent.
        let children =
            BTreeSet::from_iter(self.output_numbers(number).filter_map(|own| self.outputs[own as usize].spender));
        self.touch(number, transaction);
        children.into_iter().for_each(|child| self.touch(child, &self.txs[child as usize].decode()));
        number
    }

    /// Leaves out a transaction whose inputs are not all unspent here: a block has confirmed it or a conflicting one.
    fn push_unconfirmed(&mut self, wtxid: Wtxid, MempoolEntry { transaction, vsize, sequence }: &MempoolEntry) {
        let is_unspent = |outpoint| self.output(outpoint).is_some_and(|output| output.spender().is_none());
        if transaction.input.iter().all(|input| is_unspent(&input.previous_output)) {
            let number =
                self.push_tx(transaction, transaction.compute_txid(), serialize(transaction).into(), Place::Mempool);
            self.mempool.insert(number, MempoolRow { wtxid, vsize: *vsize, sequence: *sequence });
            self.arrivals.insert((*sequence, number));
        }
    }

    fn leave_mempool(&mut self, number: u32) -> Option<MempoolRow> {
        let row = self.mempool.remove(&number)?;
        self.arrivals.remove(&(row.sequence, number));
        Some(row)
    }

    fn push_tx(&mut self, transaction: &Transaction, txid: Txid, raw: Box<[u8]>, place: Place) -> u32 {
        let number = self.txs.len() as u32;
        let spent = self.set_spender(transaction, Some(number));
        let first_output = self.outputs.len() as u32;
        let mut paid = 0;
        for (output, output_number) in transaction.output.iter().zip(first_output..) {
            let hash = indexed_hash(&output.script_pubkey);
            let earlier = hash.and_then(|hash| self.latest_outputs.insert(hash, output_number));
            let tag = hash.as_ref().map(ScriptTag::of).unwrap_or_default();
            self.changes.touch(tag);
            self.outputs.push(OutputRow { value: output.value.to_sat(), tx: number, spender: None, earlier, tag });
            paid += output.value.to_sat();
        }

        self.tx_numbers.insert(txid, number);
        // A coinbase spends nothing, and has no fee.
        self.txs.push(TxRow { txid, raw, first_output, fee: spent.saturating_sub(paid), place });
        number
    }

    /// Removes a transaction and its descendants.
    fn remove(&mut self, number: u32, removed: &mut Removed) {
        let mut due = vec![number];
        while let Some(number) = due.pop() {
            let row = &mut self.txs[number as usize];
            if std::mem::replace(&mut row.place, Place::Gone) == Place::Gone {
                continue;
            }
            let transaction = row.decode();
            row.raw = Box::default();
            self.tx_numbers.remove(&row.txid);

            self.set_spender(&transaction, None);
            for own in self.output_numbers(number) {
                let output = &self.outputs[own as usize];
                self.changes.touch(output.tag);
                due.extend(output.spender);
            }
            if let Some(MempoolRow { wtxid, vsize, sequence }) = self.leave_mempool(number) {
                removed.insert(wtxid, MempoolEntry { transaction, vsize, sequence });
            }
        }
    }

    /// Notes a change in the history of each script that a transaction spends from or pays to.
    fn touch(&mut self, number: u32, transaction: &Transaction) {
        let spent =
            Vec::from_iter(transaction.input.iter().filter_map(|input| self.output_number(&input.previous_output)));
        for output in spent.into_iter().chain(self.output_numbers(number)) {
            self.changes.touch(self.outputs[output as usize].tag);
        }
    }

    fn output_numbers(&self, tx: u32) -> Range<u32> {
        let end = self.txs.get(tx as usize + 1).map_or(self.outputs.len() as u32, |next| next.first_output);
        self.txs[tx as usize].first_output..end
    }

    /// Marks the outputs that `transaction` spends. Returns their value.
    fn set_spender(&mut self, transaction: &Transaction, spender: Option<u32>) -> u64 {
        let mut value = 0;
        for input in &transaction.input {
            if let Some(number) = self.output_number(&input.previous_output) {
                let output = &mut self.outputs[number as usize];
                output.spender = spender;
                self.changes.touch(output.tag);
                value += output.value;
            }
        }
        value
    }

    fn output_number(&self, outpoint: &OutPoint) -> Option<u32> {
        let tx = *self.tx_numbers.get(&outpoint.txid)?;
        let number = self.txs[tx as usize].first_output.checked_add(outpoint.vout)?;
        (self.outputs.get(number as usize)?.tx == tx).then_some(number)
    }
}
