//! The record of which release last opened a wallet. It helps to diagnose a wallet that has moved between nodes.

use tss_wallet::store::{Batch, StoreError, Sync};
use tss_wallet::{Family, WalletDb};

/// The value is text.
const KEY: &[u8] = b"client_version";

/// Logs the stored version, with Core's message, and replaces it with `current`.
pub(super) fn update(db: &WalletDb, wallet: &str, current: &str) -> Result<(), StoreError> {
    let stored = db.get(Family::Meta, KEY)?;
    if let Some(stored) = &stored {
        tracing::info!("[{wallet}] Last client version = {}", stored.escape_ascii());
    }
    if stored.as_deref() == Some(current.as_bytes()) {
        return Ok(());
    }
    db.write(Batch::new().put(Family::Meta, KEY, current), Sync::No)
}
