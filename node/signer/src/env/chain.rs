//! What a co-signer needs from its node's chain and mempool. `keylessd` implements it over Bitcoin Core's kernel.
//!
//! Every call may block, so it is made from work started by the spawner and never from the event loop.

use std::sync::Arc;

use bitcoin::{BlockHash, Network, OutPoint, Transaction, TxOut, Txid};
use tss_wallet::wallet::engine::ScriptEngine;

/// A block of the active chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockRef {
    /// The block's hash.
    pub hash: BlockHash,
    /// Its height.
    pub height: u32,
}

/// Header data and chain status of a known block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockFacts {
    /// The block's hash.
    pub hash: BlockHash,
    /// The hash of the previous block.
    pub parent: BlockHash,
    /// Its height.
    pub height: u32,
    /// Header time, seconds.
    pub time: u32,
    /// Median time past, seconds.
    pub median_time: u32,
    /// False for a block of a stale branch.
    pub in_active_chain: bool,
}

/// A mempool rejection, with Core's message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MempoolRefusal(pub String);

/// Identifies a state of the chain and mempool. Test acceptance gives the same result while this value is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MempoolState {
    /// The hash of the last block.
    pub tip: BlockHash,
    /// Increases with every mempool change except those caused by blocks.
    pub sequence: u64,
}

/// The result of a mempool acceptance test, which leaves the mempool unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tested {
    /// The transaction would be accepted or is already in the mempool.
    Accepted,
    /// Only script verification failed. This is the best possible result with dummy signatures.
    ScriptsFail,
    /// An input is unknown or already spent.
    MissingInputs,
    /// Rejected, with Core's message.
    Refused(String),
}

/// The node's chain and mempool.
pub trait Chain: Send + Sync + 'static {
    /// The network that the node runs on.
    fn network(&self) -> Network;

    /// Hash of the genesis block, used to distinguish chains.
    fn genesis(&self) -> BlockHash;

    /// Seconds since the Unix epoch; follows mock time.
    fn now(&self) -> u64;

    /// The last block of the active chain.
    fn tip(&self) -> BlockRef;

    /// Core's descriptor, PSBT and script satisfaction code.
    fn scripts(&self) -> Arc<dyn ScriptEngine>;

    /// Whether the node is still catching up with the chain.
    fn is_initial_block_download(&self) -> bool;

    /// The block at `height` on the active chain.
    fn active_hash(&self, height: u32) -> Option<BlockHash>;

    /// `None` for a block that this node does not know.
    fn block_facts(&self, hash: &BlockHash) -> Option<BlockFacts>;

    /// An unspent output of the chain, or an output of the mempool (spent there or not).
    fn output(&self, outpoint: &OutPoint) -> Option<TxOut>;

    /// The transaction with this txid, if the mempool has it.
    fn mempool_transaction(&self, txid: &Txid) -> Option<Transaction>;

    /// The transaction in the mempool that spends a coin.
    fn mempool_spender(&self, coin: &OutPoint) -> Option<Transaction>;

    /// Submits a transaction to the mempool, and announces it to peers if `relay` is set. An already known transaction
    /// counts as success.
    fn submit(&self, transaction: &Transaction, relay: bool) -> Result<(), MempoolRefusal>;

    /// Runs Core's mempool acceptance test.
    fn test_accept(&self, transaction: &Transaction) -> Tested;

    /// The current state that test acceptance depends on. `None` if it is unknown; callers must then assume that it has
    /// changed.
    fn mempool_state(&self) -> Option<MempoolState>;
}
