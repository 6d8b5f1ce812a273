//! Passphrase protection of this member's share: encryption, timed unlocking and relocking.
//!
//! A locked member neither coordinates nor takes part in sessions. Public data (addresses, balances, history) stays
//! available.

use std::sync::{Arc, Weak};
use std::time::Duration;

use keyless_cosigner::{Holding, redeal};
use keyless_rpc::error::{RpcError, code};
use keyless_rpc::wallet::backend::Encryption;

use crate::last_backup;
use crate::loaded::{Loaded, storage_error};

/// When an unlocked share is locked again.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Relock {
    /// Unix time in seconds.
    until: i64,
    /// Incremented on every unlock and lock, so that a stale timer has no effect.
    turn: u64,
}

fn incorrect() -> RpcError {
    let text = "Error: The wallet passphrase entered was incorrect.";
    RpcError::new(code::RPC_WALLET_PASSPHRASE_INCORRECT, text)
}

impl Loaded {
    pub(super) fn encryption(&self) -> Encryption {
        let Some(keys) = self.keys().filter(|keys| keys.holding.is_encrypted()) else { return Encryption::None };
        if keys.holding.share().is_none() {
            return Encryption::Locked;
        }
        Encryption::Unlocked { until: self.relock.lock().until }
    }

    /// Seals the share with a passphrase, and locks it.
    pub(super) async fn encrypt(&self, passphrase: &str) -> Result<(), RpcError> {
        let failed = |error| {
            tracing::error!(wallet = self.name, %error, "the share could not be sealed with the passphrase");
            RpcError::new(code::RPC_WALLET_ENCRYPTION_FAILED, "Error: Failed to encrypt the wallet.")
        };
        self.undisturbed(|holding| holding.encrypt(passphrase.as_bytes())).await?.map_err(failed)?;
        last_backup::warn_if_outdated(&self.signing_keys()?.holding);
        Ok(())
    }

    /// Runs `act` while no ceremony can replace the share. Resealing must not race with a reshare.
    async fn undisturbed<T>(&self, act: impl FnOnce(&Holding) -> T) -> Result<T, RpcError> {
        let keys = self.signing_keys()?;
        let done =
            redeal::undisturbed(keys.quorum.core(), &keys.holding.wallet(), || Ok(act(&self.signing_keys()?.holding)))
                .await;
        done.ok_or_else(|| RpcError::wallet("Error: A change of the wallet's shares is under way. Try again after it"))?
    }

    /// Unlocks the share for `seconds`.
    pub(super) fn unlock(self: &Arc<Self>, passphrase: &str, seconds: i64) -> Result<(), RpcError> {
        let holding = &self.signing_keys()?.holding;
        if !holding.unlock(passphrase.as_bytes()).map_err(storage_error)? {
            return Err(incorrect());
        }
        let turn = {
            let mut relock = self.relock.lock();
            let now = i64::try_from(self.chain.now()).unwrap_or(i64::MAX);
            *relock = Relock { until: now.saturating_add(seconds), turn: relock.turn + 1 };
            relock.turn
        };
        let wallet: Weak<Self> = Arc::downgrade(self);
        let pause = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        // Detached task: it ends after the delay or at shutdown, and has no result.
        self.env.spawner.spawn_nonblocking(Box::pin(async move {
            tokio::time::sleep(pause).await;
            if let Some(wallet) = wallet.upgrade() {
                wallet.lock_turn(Some(turn));
            }
        }));
        Ok(())
    }

    /// Locks the share. If `turn` is given, does so only if there has been no unlock or lock since.
    pub(super) fn lock_turn(&self, turn: Option<u64>) {
        let mut relock = self.relock.lock();
        if turn.is_some_and(|turn| turn != relock.turn) {
            return;
        }
        *relock = Relock { until: 0, turn: relock.turn + 1 };
        // Loop, because a reshare may have replaced the share meanwhile.
        let is_open = |holding: &Holding| holding.is_encrypted() && holding.share().is_some();
        while let Some(keys) = self.keys().filter(|keys| is_open(&keys.holding)) {
            keys.holding.lock();
        }
    }

    /// Reseals the share with a new passphrase. The share stays locked or unlocked as it was.
    pub(super) async fn change_passphrase(&self, old: &str, new: &str) -> Result<(), RpcError> {
        let changed = self.undisturbed(|holding| holding.change_passphrase(old.as_bytes(), new.as_bytes())).await?;
        if !changed.map_err(storage_error)? {
            return Err(incorrect());
        }
        last_backup::warn_if_outdated(&self.signing_keys()?.holding);
        Ok(())
    }
}
