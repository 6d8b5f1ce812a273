//! The wallets of one treasury, among the shares that a co-signer holds.

use std::sync::Arc;

use keyless_signer::records::lineage;

use crate::share::epoch::EpochState;
use crate::share::registry::Shares;

pub use keyless_signer::records::lineage::{relatives, successors};

pub type Relative = lineage::Relative<EpochState>;

/// The shares of a wallet's relatives that one co-signer holds.
pub(crate) fn related_shares(shares: &Shares, share_state: &EpochState) -> Vec<Arc<EpochState>> {
    relatives(share_state.wallet(), shares.all()).into_iter().map(|relative| relative.share_state).collect()
}
