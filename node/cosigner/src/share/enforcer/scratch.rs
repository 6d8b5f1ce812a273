//! An enforcer in a temporary database, for unit tests.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use bitcoin::Network;
use tempfile::TempDir;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, WalletDb};

use crate::error::state::StateError;
use crate::share::enforcer::PolicyEnforcer;

pub(super) struct Scratch {
    pub db: Arc<WalletDb>,
    _dir: TempDir,
}

impl Scratch {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { db: Arc::new(WalletDb::open(dir.path()).unwrap()), _dir: dir }
    }

    /// The enforcer as the next start would load it, on a network that has no initial policy.
    pub fn try_open(&self) -> Result<PolicyEnforcer, StateError> {
        PolicyEnforcer::open(Arc::clone(&self.db), Network::Signet)
    }

    pub fn open(&self) -> PolicyEnforcer {
        self.try_open().unwrap()
    }

    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.db.get(Family::Claims, key).unwrap()
    }

    pub fn put(&self, key: &[u8], value: Vec<u8>) {
        self.db.write(Batch::new().put(Family::Claims, key, value), Sync::No).unwrap();
    }
}
