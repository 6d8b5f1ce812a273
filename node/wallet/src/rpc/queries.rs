//! The queries of `keyless-api` that a loaded wallet answers. A new method's work is registered here.

use std::sync::Arc;

use bitcoin::Amount;
use bitcoin::hex::FromHex;
use keyless_api::approvals::{NoteShown, ObstacleOf};
use keyless_api::books::FallbackSpends;
use keyless_api::payments::{FixedFeeRate, SetFixedFeeRate, ShareNotes, UnconfirmedSpends};
use keyless_api::quorum::{LacksPredecessor, Relative, Relatives, SupersededBy};
use keyless_api::scans::{AcceptGap, AwaitCoins, CursorLimit, LockTimeHeight};
use keyless_api::shares::CurrentBackupFile;
use keyless_cosigner::protocol::requests::{handover, row_notes};
use keyless_cosigner::wire::course::RowNotes;
use keyless_rpc::error::{RpcError, explain};
use keyless_rpc::wallet::backend::Asked;
use tss_wallet::wallet::spend::fees::FeeRate;

use crate::database::DatabaseError;
use crate::loaded_wallet::{LoadedWallet, NodeServices};
use crate::open_coins;
use crate::payments::parse_id;
use crate::rpc::{blocking, cursor, obstacles, requests};

pub(super) async fn answer(wallet: &LoadedWallet, node: &NodeServices, asked: &mut Asked) {
    let obstacle = async |ObstacleOf(session)| {
        Ok(wallet
            .keys()
            .zip(parse_id(&session))
            .and_then(|(keys, id)| obstacles::of_session(&keys, &wallet.payments, id)))
    };
    asked.on(obstacle).await;

    let note_shown = async |NoteShown(id)| {
        if let Some((keys, request)) = wallet.keys().zip(<[u8; 32]>::from_hex(&id).ok()) {
            requests::note_shown(&keys, &request);
        }
        Ok(())
    };
    asked.on(note_shown).await;

    let share_notes = async |ShareNotes { txid, notes }| {
        let Some(keys) = wallet.keys() else { return Ok(()) };
        let notes = RowNotes { notes: notes.rows.into_iter().collect(), warnings: notes.warnings };
        let published = blocking(&node.env, async move || {
            let cx = keys.quorum.core().publishing();
            Ok(row_notes::publish(cx, &keys.share_state, txid, notes).map_err(DatabaseError::from)?)
        });
        Ok(published.await?)
    };
    asked.on(share_notes).await;

    let backup_file = || wallet.automatic_backup.current_file().map(|file| file.display().to_string());
    asked.on(async |CurrentBackupFile| Ok(backup_file())).await;

    let fixed_rate = wallet.payments.fixed_rate();
    asked.on(async |FixedFeeRate| Ok(Amount::from_sat(fixed_rate.get().unwrap_or_default().0))).await;
    let set_fixed_rate = async |SetFixedFeeRate { per_kvb }| {
        let set = fixed_rate.set(&node.options, node.chain.as_ref(), FeeRate(per_kvb.to_sat()));
        set.map_err(|error| RpcError::invalid_parameter(error.to_string()).into())
    };
    asked.on(set_fixed_rate).await;

    asked.on(async |CursorLimit(height)| Ok(cursor::limit(wallet, node, height).await)).await;
    asked.on(async |AcceptGap| cursor::accept_gap(wallet, node).await).await;
    let await_coins = async |AwaitCoins| {
        let payments = Arc::clone(&wallet.payments);
        explain(blocking(&node.env, async move || Ok(payments.await_all_coins().await?))).await
    };
    asked.on(await_coins).await;
    asked.on(async |LockTimeHeight(tip)| Ok(wallet.catch_up.lock_time_height(tip))).await;
    let relatives = async |Relatives| {
        let found = wallet.keys().map(|keys| node.lineage.relatives(&keys)).unwrap_or_default().into_iter();
        Ok(found.map(|other| Relative { name: other.name, is_predecessor: other.is_predecessor }).collect())
    };
    asked.on(relatives).await;
    let superseded_by =
        async |SupersededBy| Ok(wallet.keys().and_then(|keys| node.lineage.superseded_by(&keys)).map(|last| last.name));
    asked.on(superseded_by).await;
    let lacks_predecessor = async |LacksPredecessor| {
        let lacks = wallet.keys().map(|keys| {
            let held = Vec::from_iter(node.lineage.relatives(&keys).iter().map(|other| other.share_state.wallet()));
            handover::holders(&keys.share_state).keys().any(|predecessor| !held.contains(predecessor))
        });
        Ok(lacks.unwrap_or_default())
    };
    asked.on(lacks_predecessor).await;
    let unconfirmed_spends = async |UnconfirmedSpends { min_conf }| {
        let ledger = wallet.wallet();
        let due = open_coins::of(&ledger).filter(|coin| i64::from(coin.confirmations) >= min_conf);
        Ok(due.filter_map(|coin| coin.spender).collect())
    };
    asked.on(unconfirmed_spends).await;
    asked
        .on(async |FallbackSpends| Ok(wallet.wallet().fallback_spends().iter().map(|spend| spend.txid).collect()))
        .await;
}
