//! The unit in which address indexes are leased.

use serde::{Deserialize, Serialize};
use tss_wallet::wallet::keychain::ChainId;

/// A range of address indexes on one derivation chain, requested by one coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRange {
    /// The address type and branch.
    pub chain: ChainId,
    /// The first index.
    pub first: u32,
    /// The number of indexes.
    pub count: u32,
}
