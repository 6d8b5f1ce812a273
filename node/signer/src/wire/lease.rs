//! The unit in which address indexes are leased.

use serde::{Deserialize, Serialize};
use tss_wallet::wallet::keychain::ChainId;

/// A range of address indexes on one derivation chain, requested by one coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRange {
    pub chain: ChainId,
    pub first: u32,
    pub count: u32,
}
