//! The other wallets of one treasury: a wallet's predecessors and successors.

use std::sync::Arc;

use keyless_api::quorum::Relatives;

use super::backend::{WalletHandle, ask};
use crate::backend::Ctx;

pub(super) struct Relative {
    pub name: String,
    pub is_predecessor: bool,
    /// `None` if it is not loaded.
    pub wallet: Option<Arc<dyn WalletHandle>>,
}

pub(super) async fn of(ctx: &Ctx, wallet: &dyn WalletHandle) -> Vec<Relative> {
    // A wallet that does not answer this has none.
    let found = ask(wallet, Relatives).await.unwrap_or_default().into_iter();
    let loaded = |name: &str| ctx.wallets().ok()?.get(name);
    found
        .map(|other| Relative { wallet: loaded(&other.name), name: other.name, is_predecessor: other.is_predecessor })
        .collect()
}

/// The warning for a call that pays the key of this wallet, if it is retired.
pub(super) fn pays_retired_key(wallet: &dyn WalletHandle) -> Option<String> {
    let successor = wallet.successor()?;
    Some(format!(
        "This wallet is retired, and coins go back to its key. Then move them to \"{successor}\" with movecoins."
    ))
}
