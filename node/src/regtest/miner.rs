//! Mines regtest blocks with Core's own handlers.
//!
//! Rewards go to a script that anyone can spend, so they reach no wallet and the faucet needs no key.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::opcodes::OP_TRUE;
use bitcoin::opcodes::all::OP_DROP;
use bitcoin::{Amount, BlockHash, ScriptBuf, Transaction, Txid};
use keyless_api::error::RpcError;
use keyless_kernel::{BlockInfo, Kernel, KernelError, RpcCall};
use serde_json::{Value, json};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::mining_turn::MiningTurn;

/// Blocks between two halvings on regtest.
const HALVING_INTERVAL: u32 = 150;
/// A smaller subsidy is burnt, so that a node that mines for weeks does not pile up worthless coins.
const MIN_REWARD: Amount = Amount::from_sat(1_000);
const MAX_BLOCKS_FOR_MEDIAN: u32 = 100;

/// The witness script of the rewards. The tag keeps them apart from coins that tests send to a plain `OP_TRUE`.
pub fn witness_script() -> ScriptBuf {
    ScriptBuf::builder().push_slice(b"keyless faucet").push_opcode(OP_DROP).push_opcode(OP_TRUE).into_script()
}

pub fn reward_descriptor() -> String {
    format!("raw({:x})", witness_script().to_p2wsh())
}

/// The least that the faucet gets from a block at this height; `None` if the reward is burnt.
pub fn reward_at(height: u32) -> Option<Amount> {
    let subsidy = Amount::from_int_btc(50).to_sat().checked_shr(height / HALVING_INTERVAL)?;
    Some(Amount::from_sat(subsidy)).filter(|subsidy| *subsidy >= MIN_REWARD)
}

pub fn kernel_failed(error: KernelError) -> RpcError {
    RpcError::misc(error.to_string())
}

/// Calls one of Core's handlers.
pub fn call(kernel: &Kernel, method: &str, params: &Value) -> Result<Value, RpcError> {
    let answer = kernel.rpc(RpcCall::internal(method, &keyless_api::json::Value::of(params)));
    let text = answer.map_err(|failure| RpcError::new(failure.code, failure.message))?;
    serde_json::from_str(&text).map_err(|error| RpcError::internal(format!("unreadable result of {method}: {error}")))
}

/// Gives the miner to one caller at a time, so that this node's blocks do not compete with each other.
#[derive(Clone)]
pub struct SharedMiner(Arc<Mutex<Miner>>);

impl SharedMiner {
    pub fn new(kernel: Kernel) -> Self {
        Self(Arc::new(Mutex::new(Miner {
            kernel,
            started: SystemTime::now(),
            unminable: HashSet::new(),
            has_fee_floor: false,
        })))
    }

    /// For a thread that may block.
    pub fn blocking_lock(&self) -> OwnedMutexGuard<Miner> {
        self.0.clone().blocking_lock_owned()
    }

    /// For a blocking thread of the runtime. Fails if another caller keeps the miner for longer than `patience`.
    pub fn blocking_lock_within(&self, patience: Duration) -> Result<OwnedMutexGuard<Miner>, RpcError> {
        let locked = async { tokio::time::timeout(patience, self.0.clone().lock_owned()).await };
        tokio::runtime::Handle::current().block_on(locked).map_err(|_| {
            RpcError::misc(format!(
                "Another call has been mining on this node for {} seconds. Try again when it has returned",
                patience.as_secs()
            ))
        })
    }

    /// Runs `work` on a thread that may block, and on a devnet in this member's turn.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Miner) -> Result<T, RpcError> + Send + 'static,
    ) -> Result<T, RpcError> {
        let mut miner = self.0.clone().lock_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let _turn = MiningTurn::take(&miner.kernel, miner.started);
            work(&mut miner)
        });
        done.await.unwrap_or_else(|_| Err(RpcError::internal("mining was interrupted")))
    }
}

pub struct Miner {
    kernel: Kernel,
    started: SystemTime,
    /// Mempool transactions that Core left out of a block, such as those below `-blockmintxfee`, or took out of an invalidated
    /// one. They cause no further block, but any later block may include them.
    unminable: HashSet<Txid>,
    has_fee_floor: bool,
}

impl Miner {
    pub fn kernel(&self) -> &Kernel {
        &self.kernel
    }

    pub fn call(&self, method: &str, params: &Value) -> Result<Value, RpcError> {
        call(&self.kernel, method, params)
    }

    pub fn height(&self) -> Result<u32, RpcError> {
        Ok(self.kernel.tip().map_err(kernel_failed)?.height)
    }

    /// Leaves what pays less than this for 1,000 vbytes out of all further blocks from the mempool. Zero removes the floor.
    pub fn set_fee_floor(&mut self, floor: Amount) -> Result<(), RpcError> {
        self.has_fee_floor = floor > Amount::ZERO;
        self.kernel.set_block_fee_floor(floor).map_err(kernel_failed)
    }

    /// Mines one block from the mempool.
    pub fn mine(&self) -> Result<(), RpcError> {
        self.generate(|output| {
            let hashes = self.call("generatetodescriptor", &json!([1, output]))?;
            block_hash(&hashes[0]).map(drop)
        })
    }

    /// Mines until the median time has reached `time`, which the clock must have reached. Returns the last block.
    pub fn mine_until_median_time(&self, time: i64) -> Result<BlockInfo, RpcError> {
        // Six blocks are enough, unless a peer's compete with them.
        for _ in 0..MAX_BLOCKS_FOR_MEDIAN {
            let tip = self.kernel.block_info(&self.kernel.tip().map_err(kernel_failed)?.hash).map_err(kernel_failed)?;
            match tip.filter(|tip| i64::from(tip.median_time) >= time) {
                Some(tip) => return Ok(tip),
                None => self.mine()?,
            }
        }
        Err(RpcError::misc(
            "The clock has moved, but the median time has not followed. Pause mining on other peers, and try again",
        ))
    }

    /// Mines a block with only this transaction, which bypasses the mempool. False if a competing block won.
    pub fn mine_transaction(&self, tx: &Transaction) -> Result<bool, RpcError> {
        let block = self.generate(|output| self.call("generateblock", &json!([output, [serialize_hex(tx)]])))?;
        let hash = block_hash(&block["hash"])?;
        let Some(info) = self.kernel.block_info(&hash).map_err(kernel_failed)? else { return Ok(false) };
        Ok(self.kernel.block_hash(info.height).map_err(kernel_failed)? == Some(hash))
    }

    /// Calls `mine` with the descriptor that takes the reward.
    fn generate<T>(&self, mine: impl Fn(&str) -> Result<T, RpcError>) -> Result<T, RpcError> {
        let burnt = || mine(&format!("raw(6a08{:016x})", rand::random::<u64>()));
        if reward_at(self.height()? + 1).is_none() {
            return burnt();
        }
        // After `invalidateblock` the new block can be identical to the invalid one. A random coinbase makes it differ.
        mine(&reward_descriptor()).or_else(|_| burnt())
    }

    /// The transactions in the mempool that call for a block.
    pub fn waiting(&mut self) -> Result<HashSet<Txid>, RpcError> {
        let listed = self.kernel.mempool_list().map_err(kernel_failed)?;
        let mempool: HashSet<Txid> = listed.iter().map(|entry| entry.txid).collect();
        self.unminable.retain(|txid| mempool.contains(txid));
        Ok(&mempool - &self.unminable)
    }

    /// Whether the fee floor keeps the whole mempool out of blocks. Each arrival asks, so the cost must not grow with the mempool.
    fn is_all_below_floor(&self) -> Result<bool, RpcError> {
        Ok(self.has_fee_floor && !self.kernel.mempool_reaches_fee_floor().map_err(kernel_failed)?)
    }

    /// The waiting transactions that the fee floor lets into the next block. The others cause no block, so it is never empty.
    pub fn due(&mut self) -> Result<HashSet<Txid>, RpcError> {
        if self.is_all_below_floor()? {
            return Ok(HashSet::new());
        }

        let waiting = self.waiting()?;
        if !self.has_fee_floor || waiting.is_empty() {
            return Ok(waiting);
        }
        let next_block = self.kernel.next_block_txids().map_err(kernel_failed)?;
        Ok(next_block.into_iter().filter(|txid| waiting.contains(txid)).collect())
    }

    /// The transactions that call for no block.
    pub fn unminable(&mut self) -> &mut HashSet<Txid> {
        &mut self.unminable
    }

    /// Runs `call`. The transactions that it returns to the mempool call for no block.
    pub fn ignoring_arrivals<T>(&mut self, call: impl FnOnce() -> T) -> T {
        let before = self.waiting();
        let result = call();
        // The mempool is unreadable only while the node stops.
        if let (Ok(before), Ok(after)) = (before, self.waiting()) {
            self.unminable.extend(&after - &before);
        }
        result
    }

    /// Mines until the transactions that wait now are confirmed or below the fee floor, or a block takes none of them.
    pub fn mine_mempool(&mut self) -> Result<(), RpcError> {
        if self.is_all_below_floor()? {
            return Ok(());
        }

        let mut waiting = self.waiting()?;
        while !waiting.is_empty() && !self.due()?.is_disjoint(&waiting) {
            self.mine()?;
            let left = &waiting & &self.waiting()?;
            if left.len() == waiting.len() {
                tracing::info!(
                    "-automine: {} transactions were left out of the block and stay in the mempool; see -blockmintxfee",
                    left.len()
                );
                self.unminable.extend(left);
                break;
            }
            waiting = left;
        }
        Ok(())
    }
}

/// Core returns no hash when a shutdown interrupts it.
fn block_hash(value: &Value) -> Result<BlockHash, RpcError> {
    value.as_str().and_then(|text| text.parse().ok()).ok_or_else(|| RpcError::misc("The node is shutting down"))
}
