//! Core 32's `vsize_adjusted`, which counts signature operations as the mempool does, and `vsize_bip141`, which does not.

use std::fmt::Write as _;

use bitcoin::Transaction;
use bitcoin::consensus::encode::deserialize_hex;
use keyless_api::error::RpcError;
use keyless_api::json::Value;

use super::params::{argument, parse};
use crate::backend::Ctx;

const ENTRY_START: &str = r#"{"vsize":"#;

/// Adds the sizes to a reply of Core's.
pub(super) async fn complete(ctx: &Ctx, method: &str, params: Value, text: String) -> Result<String, RpcError> {
    // Lists of txids and raw transactions have no sizes.
    if !text.contains("\"vsize\"") {
        return Ok(text);
    }
    if !matches!(method, "getrawtransaction" | "testmempoolaccept" | "submitpackage") {
        return Ok(complete_entries(&text));
    }

    let mut reply = parse(&text)?;
    if method == "getrawtransaction" {
        add_if_in_mempool(ctx, &mut reply).await?;
    } else if method == "testmempoolaccept" {
        add_to_results(&mut reply, &transactions(params, "rawtxs"));
    } else if let Some(results) = reply.find_mut("tx-results") {
        add_to_results(results, &transactions(params, "package"));
    }
    Ok(reply.compact())
}

/// Adds the sizes to each mempool entry in `text`. To parse and write a whole mempool would take as long again as Core has taken.
/// An entry holds no text of a user, and Core begins it with `vsize` and `weight`.
pub(super) fn complete_entries(text: &str) -> String {
    let mut pieces = text.split(ENTRY_START);
    let mut completed = String::with_capacity(text.len() + text.len() / 8);
    completed.extend(pieces.next());

    for piece in pieces {
        completed.push_str(ENTRY_START);
        let Some((adjusted, weight, rest)) = leading_sizes(piece) else {
            completed.push_str(piece);
            continue;
        };
        let bip141 = weight.div_ceil(4);
        // Writing to a string cannot fail.
        let _ = write!(
            completed,
            r#"{adjusted},"vsize_adjusted":{adjusted},"vsize_bip141":{bip141},"weight":{weight},{rest}"#
        );
    }
    completed
}

/// The virtual size and the weight at the start of an entry, and what follows them.
fn leading_sizes(entry: &str) -> Option<(u64, u64, &str)> {
    let (vsize, rest) = entry.split_once(',')?;
    let (weight, rest) = rest.strip_prefix(r#""weight":"#)?.split_once(',')?;
    Some((vsize.parse().ok()?, weight.parse().ok()?, rest))
}

fn rows(list: &mut Value) -> Vec<&mut Value> {
    match list {
        Value::Arr(rows) => rows.iter_mut().collect(),
        Value::Obj(rows) => rows.iter_mut().map(|(_, row)| row).collect(),
        _ => Vec::new(),
    }
}

/// In the mempool's replies, `vsize` is the adjusted size.
fn add(row: &mut Value, weight: u64) {
    if let Some(adjusted) = row.member("vsize").as_i64() {
        row.push("vsize_adjusted", adjusted);
        row.push("vsize_bip141", weight.div_ceil(4));
    }
}

fn add_to_results(results: &mut Value, submitted: &[Transaction]) {
    let mut results = rows(results);
    for tx in submitted {
        let txid = tx.compute_txid().to_string();
        if let Some(result) = results.iter_mut().find(|result| result.member("txid").val_str() == txid) {
            add(result, tx.weight().to_wu());
        }
    }
}

async fn add_if_in_mempool(ctx: &Ctx, tx: &mut Value) -> Result<(), RpcError> {
    if tx.find("blockhash").is_none()
        && let Ok(entry) = ctx.kernel("getmempoolentry", Value::arr([tx.member("txid").clone()])).await
    {
        tx.push("vsize_adjusted", parse(&entry)?.member("vsize").clone());
    }
    Ok(())
}

/// The transactions of the call's first argument.
fn transactions(mut params: Value, name: &str) -> Vec<Transaction> {
    let list = argument(&mut params, 0, name).and_then(|list| list.as_arr()).unwrap_or_default();
    list.iter().filter_map(|hex| deserialize_hex(hex.val_str()).ok()).collect()
}
