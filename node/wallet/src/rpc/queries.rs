//! The queries of `keyless-api` that a loaded wallet answers. A new method's work is registered here.

use bitcoin::hex::FromHex;
use keyless_api::approvals::{NoteShown, ObstacleOf};
use keyless_api::scans::{AcceptGap, CursorLimit};
use keyless_rpc::wallet::backend::Asked;

use crate::loaded_wallet::{LoadedWallet, NodeServices};
use crate::payments::parse_id;
use crate::rpc::{cursor, obstacles, requests};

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
            requests::note_shown(&keys, &request, node.chain.now());
        }
        Ok(())
    };
    asked.on(note_shown).await;

    asked.on(async |CursorLimit(height)| Ok(cursor::limit(wallet, node, height).await)).await;
    asked.on(async |AcceptGap| cursor::accept_gap(wallet, node).await).await;
}
