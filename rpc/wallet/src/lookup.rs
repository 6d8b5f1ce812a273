//! Fetches from the other members what a client has learned from one of them: a txid, or a block as a cursor.

use bitcoin::consensus::encode::serialize_hex;
use bitcoin::hashes::Hash;
use bitcoin::{Block, BlockHash, Txid};
use keyless_api::error::Result;
use keyless_api::json::Value;
use keyless_rpc::args;
use keyless_wallet::LoadedWallet;

use super::select;
use crate::Ctx;

/// The most block data that is fetched for one cursor.
const MAX_FETCHED_BYTES: usize = 64 << 20;

/// Asks the other members for a transaction, unless the wallet has it.
pub(super) async fn transaction(wallet: &LoadedWallet, txid: Txid) -> Result<()> {
    if wallet.has_other_nodes() && select::query(wallet, |wallet| wallet.ledger().confirmations(&txid).is_none())? {
        wallet.scans().find_transaction(txid).await?;
    }
    Ok(())
}

/// Gives the node the blocks that it lacks between its active chain and a block, as far as other members have them. Core
/// validates them like any others.
pub(super) async fn branch(ctx: &Ctx, wallet: &LoadedWallet, tip: BlockHash) -> Result<()> {
    if !wallet.has_other_nodes() {
        return Ok(());
    }

    let (mut at, mut fetched, mut bytes) = (tip, Vec::<Block>::new(), 0);
    while bytes < MAX_FETCHED_BYTES {
        let header = ctx.kernel("getblockheader", Value::arr([at])).await;
        let header = header.ok().and_then(|header| Value::parse(&header).ok()).unwrap_or_default();
        let number = |key: &str| header.member(key).as_i64();
        if number("confirmations").is_some_and(|depth| depth >= 0) {
            break;
        }
        // Core counts a block's transactions when it stores them.
        if number("nTx").is_some_and(|count| count > 0) {
            at = BlockHash::from_byte_array(args::hash_of(header.member("previousblockhash"), "previousblockhash")?);
            continue;
        }
        let Some(block) = wallet.scans().find_block(at).await? else { break };
        (at, bytes) = (block.header.prev_blockhash, bytes + block.total_size());
        fetched.push(block);
    }
    if fetched.is_empty() {
        return Ok(());
    }
    for block in fetched.iter().rev() {
        ctx.kernel("submitblock", Value::arr([serialize_hex(block)])).await?;
    }
    wallet.synced().await
}
