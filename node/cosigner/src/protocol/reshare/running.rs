//! The reshare that a wallet is running: waits for its end, or stops it.

use std::time::Duration;

use tss_wallet::{MemberId, WalletId};

use crate::context::locks::{Lock, LockKey, Locks};
use crate::context::shutdown::Shutdown;
use crate::env::{Instant, sleep};
use crate::session::table::{SessionKind, Sessions};
use crate::timeouts::{CEREMONY_LOCK_POLL, CEREMONY_LOCK_TIMEOUT};

/// Runs an action on a wallet's share while no reshare is running. Waits for a running one to end; returns `None` if
/// that takes longer than any reshare should.
pub async fn with_ceremony_lock<T>(
    locks: &Locks,
    shutdown: &Shutdown,
    wallet: &WalletId,
    act: impl FnOnce() -> T,
) -> Option<T> {
    let _alone = ceremony_lock(locks, shutdown, wallet, CEREMONY_LOCK_TIMEOUT).await?;
    Some(act())
}

pub(super) async fn ceremony_lock(
    locks: &Locks,
    shutdown: &Shutdown,
    wallet: &WalletId,
    timeout: Duration,
) -> Option<Lock> {
    let deadline = Instant::now() + timeout;
    loop {
        match locks.try_lock(LockKey::Ceremony(*wallet)) {
            Some(lock) => return Some(lock),
            None if Instant::now() < deadline && !shutdown.is_stopping() => sleep(CEREMONY_LOCK_POLL).await,
            None => return None,
        }
    }
}

/// Stops a wallet's reshare sessions that include a newly suspended member.
pub(crate) fn abort_ceremonies_with(sessions: &Sessions, wallet: WalletId, member: &MemberId) {
    for row in sessions.list() {
        if row.kind == SessionKind::Reshare && row.wallet == Some(wallet) && row.signers.contains(member) {
            sessions.stop(&row.id);
        }
    }
}
