//! Follows the operator's handling of an unloaded wallet's directory.
//!
//! The share of an unloaded wallet stays open and co-signs. It is *displaced* once its files are moved, deleted or overwritten.
//! Its database then refuses every write, so it signs nothing, and it is left out of this member's status. It is closed when its
//! name is needed, or when the directory has stopped changing. A directory that comes back is opened as at a start, and is also
//! compared with the closed share's signing counter, which detects an older copy without any other member.

use std::path::Path;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use keyless_signer::error::state::StateError;
use tss_wallet::WalletId;

use crate::context::locks::LockKey;
use crate::context::parts::ShareChanges;
use crate::protocol::{gossip, keygen, warnings};
use crate::session::table::Sessions;
use crate::share::custody::closed::LastState;
use crate::share::custody::directory;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::STOP_TIMEOUT;

/// Ends the sessions of one wallet, and takes its share out of the registry.
pub(crate) async fn release(sessions: &Sessions, shares: &Shares, wallet: WalletId) -> Option<Arc<EpochState>> {
    let mut released = None;
    // A ceremony at its last step may put the next epoch in its place.
    while let Some(share_state) = shares.remove(&wallet) {
        sessions.stop_all(Some(wallet), STOP_TIMEOUT).await;
        share_state.nonces().clear();
        released = Some(share_state);
    }
    released
}

async fn close(cx: ShareChanges<'_>, wallet: WalletId) {
    let Some(share_state) = release(cx.sessions, cx.shares, wallet).await else { return };
    share_state.db().close();
    let last = LastState {
        counter: share_state.synced_counter(),
        freezes: share_state.freezes().record(),
        unwritten_bans: share_state.pair_bans().unwritten(),
    };
    cx.shares.closed.remember(wallet, last);
    cx.changes.fail_wallet(share_state.name(), "the wallet's directory was moved, deleted or replaced");
}

async fn close_displaced(cx: ShareChanges<'_>, share_state: &EpochState) {
    close(cx, share_state.wallet()).await;
    cx.shares.closed.await_return(share_state.name(), share_state.dir());
    tracing::warn!(
        wallet = share_state.name(),
        "the directory of this unloaded wallet was moved, deleted or replaced, so its share is closed. If the share is lost, \
         run restorewallet or repairshare"
    );
}

/// Closes the share of an unloaded wallet, so that another copy of it can be opened.
pub async fn close_for_copy(cx: ShareChanges<'_>, wallet: WalletId) {
    let _changing = cx.shares.closed.changing.lock().await;
    close(cx, wallet).await;
}

/// Before a wallet is created, restored or loaded: closes a displaced share that had its name or directory, or was moved there.
pub fn make_way<'a>(cx: ShareChanges<'a>, name: &'a str, dir: &'a Path) -> LocalBoxFuture<'a, ()> {
    Box::pin(async move {
        let _changing = cx.shares.closed.changing.lock().await;
        for share_state in cx.shares.all() {
            let was_here = share_state.name() == name || share_state.dir() == dir;
            if (was_here || share_state.db().is_at(&dir.join("db"))) && share_state.db().is_displaced() {
                if !directory::is_ours(dir) && share_state.db().recover().is_err() {
                    warnings::send_write_failure(cx.tracking().publishing(), &share_state);
                }
                close_displaced(cx, &share_state).await;
            }
        }
    })
}

/// [`make_way`] for a name that another member has chosen.
pub(crate) async fn make_way_for_peer(cx: ShareChanges<'_>, name: &str) {
    if keygen::is_safe_name(name) {
        make_way(cx, name, &cx.settings.layout.wallet_dir(name)).await;
    }
}

/// The maintenance tick: closes displaced shares, and opens those that have come back.
pub(crate) async fn maintain(cx: ShareChanges<'_>) {
    let closed = &cx.shares.closed;
    let Ok(_changing) = closed.changing.try_lock() else { return };
    for share_state in cx.shares.all() {
        if share_state.db().is_displaced() && closed.is_quiet(share_state.dir()) {
            close_displaced(cx, &share_state).await;
        }
    }
    for (name, dir) in closed.awaited() {
        if cx.host.get().is_some_and(|host| host.is_unloaded_share(&name))
            && closed.is_quiet(&dir)
            && let Some(_name) = cx.locks.try_lock(LockKey::WalletName(name.clone()))
        {
            closed.stop_awaiting(&name);
            reopen(cx, &name, &dir).await;
        }
    }
}

/// Opens a closed share again without loading its wallet.
pub fn reopen<'a>(cx: ShareChanges<'a>, name: &'a str, dir: &'a Path) -> LocalBoxFuture<'a, ()> {
    Box::pin(async move {
        if !directory::is_ours(dir) {
            return;
        }
        if let Err(error) = keygen::open_one(cx.custody(), name, dir).await {
            if !matches!(error, StateError::CopyInUse { .. }) {
                cx.shares.note_unopened(name);
            }
            tracing::error!(wallet = name, %error, "a share cannot be opened again; loadwallet makes another attempt");
        } else if let Some(share_state) = cx.shares.by_name(name) {
            tracing::info!(wallet = name, "the share of this unloaded wallet is open again");
            gossip::ask(cx.gossip(), &share_state);
        }
    })
}
