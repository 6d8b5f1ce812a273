//! Checks on the directory of a wallet that is about to be created or restored.
//!
//! A wallet name can be any path, and a wallet's components are packed, unpacked and removed by file name. A wallet
//! must therefore not be placed where something else has, or is about to have, one of those file names.

use std::path::Path;

use keyless_cosigner::{ReservedName, holding};
use keyless_rpc::error::RpcError;
use keyless_rpc::wallet::backend::Result;

use crate::manager::{WalletManager, unverified};
use crate::node_files::resolved;
use crate::{backup, names};

impl WalletManager {
    /// Rejects the wallet names that Core rejects, and paths of the node's own files.
    pub(super) fn check_name(&self, name: &str) -> Result<()> {
        names::check(self.options.wallets_dir(), name).map_err(unverified)?;
        let dir = self.options.wallet_dir(name);
        if self.options.files.owns(&dir) {
            let text = format!("Invalid -wallet path '{name}'. The node uses that path for its own files.");
            return Err(unverified(text));
        }
        Ok(())
    }

    /// Reserves a directory against ceremonies, whichever path names it. A ceremony creates its directory late, so
    /// checking that none exists is not enough.
    pub(super) fn reserve_directory(&self, name: &str) -> Result<Option<ReservedName>> {
        let dir = resolved(&self.options.wallet_dir(name));
        let below = dir.strip_prefix(resolved(self.options.wallets_dir())).ok().and_then(Path::to_str);
        let name = below.unwrap_or(name);
        let taken = || RpcError::wallet(format!("Error: this node is being dealt a share of a wallet \"{name}\""));
        self.core.get().map(|core| core.reserve(name).ok_or_else(taken)).transpose()
    }
}

/// Rejects a directory that holds no wallet but has entries that the cleanup after a failed creation would remove.
pub(super) fn ensure_room(dir: &Path) -> Result<()> {
    match backup::parts_in(dir).unwrap_or_default().first().filter(|_| !holding::is_vacant(dir)) {
        Some(part) => Err(unverified(format!(
            "Failed to create database path '{}'. '{}' is there, and would be taken for a part of the wallet.",
            dir.display(),
            part.display()
        ))),
        None => Ok(()),
    }
}

/// Removes the files of a wallet whose creation or restore failed. Other contents of the directory stay.
pub(super) async fn clear(dir: &Path) {
    for path in backup::parts_in(dir).unwrap_or_default() {
        if let Err(error) = backup::remove(&path).await {
            tracing::warn!(path = %path.display(), %error, "a wallet that was not made could not be removed");
        }
    }
}
