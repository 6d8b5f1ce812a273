//! Reading the index. It has caught up at least once, so it has the genesis block.

use bitcoin::block::Header;
use bitcoin::hashes::sha256d;
use bitcoin::{BlockHash, OutPoint, Transaction, Txid};

use super::{BlockRow, Changes, Index, MempoolRow, OutputRow, Place, ScriptHash, TxRow};
use crate::merkle::Tree;

/// How many block times the median time covers (BIP 113).
const MEDIAN_TIME_SPAN: usize = 11;

/// A block of the active chain.
#[derive(Clone, Copy)]
pub struct BlockRef<'a> {
    index: &'a Index,
    pub height: u32,
}

/// A transaction of the active chain or the mempool.
#[derive(Clone, Copy)]
pub struct TxRef<'a> {
    index: &'a Index,
    number: u32,
}

#[derive(Clone, Copy)]
pub struct OutputRef<'a> {
    index: &'a Index,
    number: u32,
}

impl Index {
    pub fn tip(&self) -> BlockRef<'_> {
        BlockRef { index: self, height: self.blocks.len() as u32 - 1 }
    }

    pub fn block_at(&self, height: u32) -> Option<BlockRef<'_>> {
        ((height as usize) < self.blocks.len()).then_some(BlockRef { index: self, height })
    }

    pub fn block(&self, hash: &BlockHash) -> Option<BlockRef<'_>> {
        self.block_at(*self.heights.get(hash)?)
    }

    pub fn tx(&self, txid: &Txid) -> Option<TxRef<'_>> {
        Some(TxRef { index: self, number: *self.tx_numbers.get(txid)? })
    }

    pub fn output(&self, outpoint: &OutPoint) -> Option<OutputRef<'_>> {
        Some(OutputRef { index: self, number: self.output_number(outpoint)? })
    }

    /// In the order of arrival.
    pub fn mempool(&self) -> impl DoubleEndedIterator<Item = TxRef<'_>> + ExactSizeIterator {
        self.arrivals.iter().map(|&(_, number)| TxRef { index: self, number })
    }

    /// Spent and unspent, the oldest first. The genesis block's output is no coin, and is left out.
    pub fn outputs_of(&self, script: &ScriptHash) -> Vec<OutputRef<'_>> {
        let latest = self.latest_outputs.get(script).copied();
        let numbers = std::iter::successors(latest, |number| self.outputs[*number as usize].earlier);
        let mut outputs: Vec<_> =
            numbers.filter(|number| *number > 0).map(|number| OutputRef { index: self, number }).collect();
        outputs.retain(|output| output.tx().row().place != Place::Gone);
        outputs.sort_by_cached_key(|output| (output.tx().order(), output.number));
        outputs
    }

    /// What pays to the script or spends from it: the chain's in their order, then the mempool's in the order of arrival.
    pub fn history(&self, script: &ScriptHash) -> Vec<TxRef<'_>> {
        let outputs = self.outputs_of(script).into_iter();
        let mut txs: Vec<_> = outputs.flat_map(|output| [Some(output.tx()), output.spender()]).flatten().collect();
        txs.sort_by_key(|tx| tx.order());
        txs.dedup_by_key(|tx| tx.number);
        txs
    }

    pub fn changes(&self) -> &Changes {
        &self.changes
    }
}

impl<'a> BlockRef<'a> {
    fn row(self) -> &'a BlockRow {
        &self.index.blocks[self.height as usize]
    }

    pub fn hash(self) -> BlockHash {
        self.row().hash
    }

    pub fn header(self) -> &'a Header {
        &self.row().header
    }

    pub fn size(self) -> u32 {
        self.row().size
    }

    pub fn weight(self) -> u32 {
        self.row().weight
    }

    pub fn median_time(self) -> u32 {
        let latest = self.index.blocks[..=self.height as usize].iter().rev().take(MEDIAN_TIME_SPAN);
        let mut times: Vec<u32> = latest.map(|block| block.header.time).collect();
        times.sort_unstable();
        times[times.len() / 2]
    }

    pub fn txs(self) -> impl ExactSizeIterator<Item = TxRef<'a>> {
        self.row().txs.iter().map(move |&number| TxRef { index: self.index, number })
    }

    pub fn merkle_branch(self, position: usize) -> Vec<sha256d::Hash> {
        let build = || Tree::new(self.txs().map(|tx| tx.txid().to_raw_hash()).collect());
        self.row().tree.get_or_init(build).branch(position)
    }

    /// The root of the headers up to this block, and the branch of the one at `height`.
    pub fn header_proof(self, height: u32) -> (sha256d::Hash, Vec<sha256d::Hash>) {
        let mut cached = self.index.header_tree.borrow_mut();
        // A block's hash commits to all earlier headers, so no reorganization outdates its tree.
        cached.take_if(|(checkpoint, _)| *checkpoint != self.hash());

        let blocks = (0..=self.height).filter_map(|height| self.index.block_at(height));
        let leaves = blocks.map(|block| block.hash().to_raw_hash());
        let (_, tree) = cached.get_or_insert_with(|| (self.hash(), Tree::new(leaves.collect())));
        (tree.root(), tree.branch(height as usize))
    }

    pub fn txids(self) -> Vec<Txid> {
        self.txs().map(TxRef::txid).collect()
    }
}

impl<'a> TxRef<'a> {
    fn row(self) -> &'a TxRow {
        &self.index.txs[self.number as usize]
    }

    fn mempool_row(self) -> Option<&'a MempoolRow> {
        self.index.mempool.get(&self.number)
    }

    fn order(self) -> (Place, Option<u64>, u32) {
        let sequence = if self.is_confirmed() { None } else { self.mempool_row().map(|row| row.sequence) };
        (self.row().place, sequence, self.number)
    }

    pub fn txid(self) -> Txid {
        self.row().txid
    }

    pub fn raw(self) -> &'a [u8] {
        &self.row().raw
    }

    pub fn decode(self) -> Transaction {
        self.row().decode()
    }

    /// In satoshis.
    pub fn fee(self) -> u64 {
        self.row().fee
    }

    /// The virtual size that the mempool counts. 0 for a confirmed transaction.
    pub fn mempool_vsize(self) -> u64 {
        self.mempool_row().map_or(0, |row| row.vsize)
    }

    pub fn is_confirmed(self) -> bool {
        matches!(self.row().place, Place::Block { .. })
    }

    /// Its block, and its position there.
    pub fn location(self) -> Option<(BlockRef<'a>, usize)> {
        let Place::Block { height, position } = self.row().place else { return None };
        Some((BlockRef { index: self.index, height }, position as usize))
    }

    pub fn block(self) -> Option<BlockRef<'a>> {
        self.location().map(|(block, _)| block)
    }

    pub fn has_unconfirmed_parent(self) -> bool {
        let is_unconfirmed = |txid| self.index.tx(txid).is_some_and(|parent| !parent.is_confirmed());
        self.decode().input.iter().any(|input| is_unconfirmed(&input.previous_output.txid))
    }

    pub fn outputs(self) -> impl Iterator<Item = OutputRef<'a>> {
        self.index.output_numbers(self.number).map(move |number| OutputRef { index: self.index, number })
    }
}

impl<'a> OutputRef<'a> {
    fn row(self) -> &'a OutputRow {
        &self.index.outputs[self.number as usize]
    }

    pub fn tx(self) -> TxRef<'a> {
        TxRef { index: self.index, number: self.row().tx }
    }

    pub fn outpoint(self) -> OutPoint {
        let tx = self.tx().row();
        OutPoint { txid: tx.txid, vout: self.number - tx.first_output }
    }

    /// In satoshis.
    pub fn value(self) -> u64 {
        self.row().value
    }

    pub fn spender(self) -> Option<TxRef<'a>> {
        Some(TxRef { index: self.index, number: self.row().spender? })
    }
}
