//! The reshare that a wallet is running: waits for its end, or stops it.

use std::sync::Arc;
use std::time::Duration;

use tss_wallet::{MemberId, WalletId};

use crate::context::Context;
use crate::context::locks::{Lock, LockKey};
use crate::env::{Instant, sleep};
use crate::session::table::SessionKind;
use crate::timeouts::{CEREMONY_LOCK_POLL, CEREMONY_LOCK_TIMEOUT};

/// Runs an action on a wallet's share while no reshare is running. Waits for a running one to end; returns `None` if
/// that takes longer than any reshare should.
pub async fn with_ceremony_lock<T>(cx: &Arc<Context>, wallet: &WalletId, act: impl FnOnce() -> T) -> Option<T> {
    let _alone = ceremony_lock(cx, wallet, CEREMONY_LOCK_TIMEOUT).await?;
    Some(act())
}

pub(super) async fn ceremony_lock(cx: &Context, wallet: &WalletId, timeout: Duration) -> Option<Lock> {
    let deadline = Instant::now() + timeout;
    loop {
        match cx.locks.try_lock(LockKey::Ceremony(*wallet)) {
            Some(lock) => return Some(lock),
            None if Instant::now() < deadline && !cx.is_stopping() => sleep(CEREMONY_LOCK_POLL).await,
            None => return None,
        }
    }
}

/// Stops a wallet's reshare sessions that include a newly suspended member.
pub(crate) fn abort_ceremonies_with(cx: &Context, wallet: WalletId, member: &MemberId) {
    for row in cx.sessions.list() {
        if row.kind == SessionKind::Reshare && row.wallet == Some(wallet) && row.signers.contains(member) {
            cx.sessions.stop(&row.id);
        }
    }
}
