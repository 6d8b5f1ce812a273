//! Callbacks from the co-signer to its node's wallets.

use std::sync::Arc;

use async_trait::async_trait;
use bitcoin::{OutPoint, Transaction};
use keyless_cosigner::names::Claim;
use keyless_cosigner::redeal::join;
use keyless_cosigner::sharing::AddressLabel;
use keyless_cosigner::wire::LeaseRange;
use keyless_cosigner::{Holding, Host, holding};
use tss_wallet::wallet::{Wallet, WalletOptions as LedgerOptions};
use tss_wallet::{WalletDb, WalletId};

use crate::last_backup;
use crate::loaded::{Keys, Quorum};
use crate::manager::WalletManager;

#[async_trait(?Send)]
impl Host for WalletManager {
    async fn wallet_left(&self, wallet: WalletId) {
        let name = self.loaded.lock().iter().find(|loaded| loaded.is_of(wallet)).map(|loaded| loaded.name.clone());
        let Some(name) = name else {
            // If the wallet is on the startup list, the next start finds that its share is gone.
            return tracing::warn!(%wallet, "this node has left the quorum of a wallet that is not loaded");
        };
        match self.unload_now(&name).await {
            Ok(()) => {
                let mut warnings = Vec::new();
                self.set_startup(&name, Some(false), &mut warnings);
                tracing::info!(wallet = name, "this node has left the quorum of the wallet; it is unloaded");
            }
            Err(error) => tracing::warn!(wallet = name, error = error.message, "a wallet that was left stays loaded"),
        }
    }

    fn share_renewed(&self, wallet: WalletId) {
        // Fetching the current keys also drops the previous epoch's share from memory.
        if let Some(keys) = self.of_quorum(wallet).and_then(|loaded| loaded.keys()) {
            last_backup::warn_if_outdated(&keys.holding);
        }
    }

    fn name_is_free(&self, name: &str) -> bool {
        holding::is_vacant(&self.options.wallet_dir(name)) && !self.busy.lock().contains(name)
    }

    fn has_blocks(&self, left: Option<&Arc<WalletDb>>, birth_height: u32) -> bool {
        let Some(lowest) = self.chain.prune_height() else { return true };
        let is_kept_after = |height: u32| height.saturating_add(1) >= lowest;
        // A ledger left by an earlier membership resumes from its last block.
        let known = || Wallet::load(Box::new(Arc::clone(left?)), LedgerOptions::default()).ok()?.best_block();
        is_kept_after(birth_height) || known().is_some_and(|block| is_kept_after(block.height))
    }

    async fn wallet_made(&self, holding: &Arc<Holding>) {
        let name = holding.name().to_owned();
        let Some(core) = self.core.get() else { return };
        let Ok(busy) = self.reserve(&name) else {
            // The operation that reserved the wallet name may have looked for the share just before it arrived.
            if join::is_unfinished(holding.db()).unwrap_or(false) {
                core.note_unloaded(holding.wallet());
            }
            return;
        };
        if self.loaded(&name).is_some() {
            return;
        }
        let keys = Keys { quorum: Quorum::Network(Arc::clone(core)), holding: Arc::clone(holding) };
        // Add the wallet to the startup list first: the initial scan can be long, and if the process exits the next
        // start continues it.
        let mut warnings = Vec::new();
        self.set_startup(&name, Some(true), &mut warnings);
        if let Err(error) = self.open_ledger(&name, Arc::clone(holding.db()), Some(keys), None)
            && !core.is_stopping()
        {
            tracing::error!(wallet = name, error = error.message, "a new wallet could not be loaded");
            self.set_startup(&name, Some(false), &mut warnings);
        }
        for warning in warnings {
            tracing::warn!(wallet = name, warning);
        }
        drop(busy);
        // The other members may have reshared without this node while the wallet was being opened.
        if core.holding(&holding.wallet()).is_none() && !core.is_stopping() {
            self.wallet_left(holding.wallet()).await;
        }
    }

    fn payment(&self, wallet: WalletId, claim: &Claim) -> Option<Transaction> {
        self.of_quorum(wallet)?.claimed(claim).map(|(_, now)| now)
    }

    fn spender(&self, wallet: WalletId, coin: &OutPoint) -> Option<Transaction> {
        self.of_quorum(wallet)?.spender(coin)
    }

    fn unconfirmed(&self, wallet: WalletId) -> Vec<Transaction> {
        self.of_quorum(wallet).map(|loaded| loaded.unconfirmed()).unwrap_or_default()
    }

    fn labels(&self, wallet: WalletId) -> Vec<AddressLabel> {
        self.of_quorum(wallet).map(|loaded| loaded.labels()).unwrap_or_default()
    }

    fn labelled(&self, wallet: WalletId, labels: &[AddressLabel], fill: bool) {
        if let Some(loaded) = self.of_quorum(wallet) {
            loaded.labelled(labels, fill);
        }
    }

    fn leased_elsewhere(&self, wallet: WalletId, ranges: &[LeaseRange]) {
        let Some(loaded) = self.of_quorum(wallet) else { return };
        for range in ranges {
            let end = range.first.saturating_add(range.count);
            if let Err(error) = loaded.wallet().leased_elsewhere(range.chain, range.first..end) {
                tracing::error!(wallet = loaded.name, %error, "another coordinator's addresses could not be noted");
            }
        }
        loaded.watch_ahead();
    }
}
