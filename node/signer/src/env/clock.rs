//! Bounds on the local clock, so that setting it forward cannot skip a delay.

use bitcoin::Network;

use crate::env::Chain;

/// How far the clock is believed beyond the time of the last block.
const MAX_CLOCK_LEAD_SECONDS: u64 = 2 * 60 * 60;

/// The earliest and the latest time that the chain makes plausible. Regtest has blocks only on demand, and so no bounds.
pub fn clock_bounds(chain: &dyn Chain) -> (u64, u64) {
    if chain.network() == Network::Regtest {
        return (0, u64::MAX);
    }
    let tip = chain.block_facts(&chain.tip().hash);
    tip.map_or((0, 0), |tip| (tip.median_time.into(), u64::from(tip.time) + MAX_CLOCK_LEAD_SECONDS))
}
