//! The set of loaded wallets, and the reservations of the names that are being created, loaded or unloaded.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tss_wallet::WalletId;

use crate::loaded_wallet::LoadedWallet;

/// Another operation has reserved the wallet name.
#[derive(Debug, thiserror::Error)]
#[error("Wallet already loading.")]
pub struct NameReserved;

/// The loaded wallets of a node.
#[derive(Default)]
pub(crate) struct Registry {
    loaded: Mutex<Vec<Arc<LoadedWallet>>>,
    /// Held while a chain event is applied, and while a wallet is added to the loaded set or removed from it.
    applying: Mutex<()>,
    /// Names of the wallets that are being created, loaded or unloaded.
    reserved: Mutex<BTreeSet<String>>,
}

/// An exclusive reservation of a wallet name, released on drop.
pub(crate) struct NameReservation<'a> {
    registry: &'a Registry,
    pub name: String,
}

impl Drop for NameReservation<'_> {
    fn drop(&mut self) {
        self.registry.reserved.lock().remove(&self.name);
    }
}

impl Registry {
    pub fn get(&self, name: &str) -> Option<Arc<LoadedWallet>> {
        self.loaded.lock().iter().find(|wallet| wallet.name() == name).cloned()
    }

    /// The quorum wallet with this id.
    pub fn by_id(&self, id: WalletId) -> Option<Arc<LoadedWallet>> {
        self.loaded.lock().iter().find(|wallet| wallet.quorum.has_id(id)).cloned()
    }

    /// All loaded wallets, in the order of loading.
    pub fn all(&self) -> Vec<Arc<LoadedWallet>> {
        self.loaded.lock().clone()
    }

    pub fn names(&self) -> Vec<String> {
        self.loaded.lock().iter().map(|wallet| wallet.name().to_owned()).collect()
    }

    /// Keeps other chain events from being applied until the guard is dropped.
    pub fn lock_events(&self) -> MutexGuard<'_, ()> {
        self.applying.lock()
    }

    /// Adds a wallet. The caller holds [`Self::lock_events`].
    pub fn insert(&self, wallet: Arc<LoadedWallet>) {
        self.loaded.lock().push(wallet);
    }

    /// Removes a wallet between two chain events.
    pub fn remove(&self, name: &str) -> Option<Arc<LoadedWallet>> {
        let _applying = self.applying.lock();
        let mut loaded = self.loaded.lock();
        let position = loaded.iter().position(|wallet| wallet.name() == name)?;
        Some(loaded.remove(position))
    }

    /// Removes a wallet whose loading failed after it was added.
    pub fn discard(&self, wallet: &Arc<LoadedWallet>) {
        self.loaded.lock().retain(|other| !Arc::ptr_eq(other, wallet));
    }

    /// Removes all wallets, at shutdown.
    pub fn take_all(&self) -> Vec<Arc<LoadedWallet>> {
        std::mem::take(&mut *self.loaded.lock())
    }

    pub fn reserve(&self, name: &str) -> Result<NameReservation<'_>, NameReserved> {
        if !self.reserved.lock().insert(name.to_owned()) {
            return Err(NameReserved);
        }
        Ok(NameReservation { registry: self, name: name.to_owned() })
    }

    /// Whether a wallet of this name is loaded, or the name is reserved.
    pub fn is_in_use(&self, name: &str) -> bool {
        self.is_reserved(name) || self.get(name).is_some()
    }

    pub fn is_reserved(&self, name: &str) -> bool {
        self.reserved.lock().contains(name)
    }
}
