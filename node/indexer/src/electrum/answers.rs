//! The calls that the index answers. Amounts are in satoshis.

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::hashes::{Hash as _, HashEngine as _, sha256};
use bitcoin::hex::DisplayHex as _;
use bitcoin::{OutPoint, Txid};
use serde_json::{Value, json};

use super::error::Error;
use super::request::Query;
use super::version::Protocol;
use crate::fees;
use crate::index::{BlockRef, Index, OutputRef, ScriptHash, TxRef};

/// One difficulty period.
const MAX_HEADERS: u32 = 2_016;

/// The hash of a script's history. `None` if it has none.
pub type Status = Option<sha256::Hash>;

pub fn answer(index: &Index, query: Query, protocol: Protocol) -> Result<Value, Error> {
    Ok(match query {
        Query::Header { height, checkpoint } => {
            let header = json!(serialize_hex(block_at(index, height)?.header()));
            if checkpoint == 0 { header } else { with_proof(json!({ "header": header }), index, height, checkpoint)? }
        }
        Query::Headers { start, count, checkpoint } => headers(index, start, count, checkpoint, protocol)?,
        Query::History(script) => history(index, &script).into_iter().map(history_entry).collect(),
        Query::Mempool(script) => {
            history(index, &script).into_iter().filter(|(_, tx)| !tx.is_confirmed()).map(history_entry).collect()
        }
        Query::Balance(script) => balance(&index.outputs_of(&script)),
        Query::Unspent(script) => {
            index.outputs_of(&script).into_iter().filter(|output| output.spender().is_none()).map(unspent).collect()
        }
        Query::Transaction(txid) => json!(transaction(index, &txid)?.raw().to_lower_hex_string()),
        Query::Merkle { txid, height } => {
            let location = index.tx(&txid).and_then(TxRef::location);
            let (block, position) =
                location.filter(|(block, _)| height.is_none_or(|height| height == block.height)).ok_or_else(|| {
                    let place = height.map_or("a block".to_owned(), |height| format!("the block at height {height}"));
                    Error::refused(format!("Transaction {txid} is not in {place}."))
                })?;
            let branch = block.merkle_branch(position);
            json!({ "block_height": block.height, "merkle": branch, "pos": position })
        }
        Query::TxidAt { height, position, merkle } => {
            let block = block_at(index, height)?;
            let missing = || Error::refused(format!("The block at height {height} has no position {position}."));
            let txid = block.txs().nth(position as usize).ok_or_else(missing)?.txid();
            if merkle {
                json!({ "tx_hash": txid, "merkle": block.merkle_branch(position as usize) })
            } else {
                json!(txid)
            }
        }
        Query::FeeHistogram => json!(fees::histogram(index)),
    })
}

fn transaction<'a>(index: &'a Index, txid: &Txid) -> Result<TxRef<'a>, Error> {
    // Clients look for Core's text.
    index.tx(txid).ok_or_else(|| Error::of_node(format!("No such mempool or blockchain transaction: {txid}")))
}

/// What `getrawtransaction` says beyond `decoderawtransaction`. `None` for a transaction of the mempool.
pub fn confirmation(index: &Index, txid: &Txid) -> Result<Option<Value>, Error> {
    let tx = transaction(index, txid)?;
    Ok(tx.block().map(|block| {
        json!({
            "in_active_chain": true,
            "hex": tx.raw().to_lower_hex_string(),
            "blockhash": block.hash(),
            "confirmations": index.tip().height - block.height + 1,
            "time": block.header().time,
            "blocktime": block.header().time,
        })
    }))
}

pub fn tip(index: &Index) -> Value {
    json!({ "hex": serialize_hex(index.tip().header()), "height": index.tip().height })
}

pub fn status(index: &Index, script: &ScriptHash) -> Status {
    let history = history(index, script);
    let mut engine = sha256::Hash::engine();
    for (height, tx) in &history {
        engine.input(format!("{}:{height}:", tx.txid()).as_bytes());
    }
    (!history.is_empty()).then(|| sha256::Hash::from_engine(engine))
}

/// With heights, in the protocol's order: the chain's, then the mempool's by height, 0 before -1, and by txid as text.
fn history<'a>(index: &'a Index, script: &ScriptHash) -> Vec<(i64, TxRef<'a>)> {
    let height = |tx: TxRef<'_>| match tx.block() {
        Some(block) => i64::from(block.height),
        None => -i64::from(tx.has_unconfirmed_parent()),
    };
    let mut history: Vec<_> = index.history(script).into_iter().map(|tx| (height(tx), tx)).collect();
    let confirmed = history.partition_point(|(_, tx)| tx.is_confirmed());
    history[confirmed..].sort_by_cached_key(|(height, tx)| (-height, tx.txid().to_string()));
    history
}

fn history_entry((height, tx): (i64, TxRef<'_>)) -> Value {
    let mut entry = json!({ "tx_hash": tx.txid(), "height": height });
    if !tx.is_confirmed() {
        entry["fee"] = json!(tx.fee());
    }
    entry
}

/// `unconfirmed` is what the mempool adds to the confirmed balance, so it can be negative.
fn balance(outputs: &[OutputRef<'_>]) -> Value {
    let (mut confirmed, mut total) = (0, 0);
    for output in outputs {
        let value = output.value() as i64;
        if output.tx().is_confirmed() && !output.spender().is_some_and(TxRef::is_confirmed) {
            confirmed += value;
        }
        if output.spender().is_none() {
            total += value;
        }
    }
    json!({ "confirmed": confirmed, "unconfirmed": total - confirmed })
}

fn unspent(output: OutputRef<'_>) -> Value {
    let OutPoint { txid, vout } = output.outpoint();
    let height = output.tx().block().map_or(0, |block| block.height);
    json!({ "tx_hash": txid, "tx_pos": vout, "height": height, "value": output.value() })
}

fn block_at(index: &Index, height: u32) -> Result<BlockRef<'_>, Error> {
    let above_tip = || Error::refused(format!("Height {height} is above the tip, at {}.", index.tip().height));
    index.block_at(height).ok_or_else(above_tip)
}

fn headers(index: &Index, start: u32, count: u32, checkpoint: u32, protocol: Protocol) -> Result<Value, Error> {
    let heights = start..start.saturating_add(count.min(MAX_HEADERS));
    let blocks: Vec<BlockRef<'_>> = heights.map_while(|height| index.block_at(height)).collect();
    let headers: Vec<String> = blocks.iter().map(|block| serialize_hex(block.header())).collect();
    let mut answer = json!({ "count": headers.len(), "max": MAX_HEADERS });
    if protocol >= Protocol::HEADER_LISTS {
        answer["headers"] = json!(headers);
    } else {
        answer["hex"] = json!(headers.concat());
    }
    match blocks.last() {
        Some(last) if checkpoint > 0 => with_proof(answer, index, last.height, checkpoint),
        _ => Ok(answer),
    }
}

/// Adds the proof that the header at `height` is one of those up to `checkpoint`.
fn with_proof(mut answer: Value, index: &Index, height: u32, checkpoint: u32) -> Result<Value, Error> {
    let tip = index.tip().height;
    if !(height..=tip).contains(&checkpoint) {
        return Err(Error::refused(format!(
            "cp_height must be from {height}, the header's height, to {tip}, the tip's."
        )));
    }
    let (root, branch) = block_at(index, checkpoint)?.header_proof(height);
    answer["branch"] = json!(branch);
    answer["root"] = json!(root);
    Ok(answer)
}
