//! The lock time that keeps a miner from taking a payment's fee by mining the last block again.
//!
//! Source: Core's `DiscourageFeeSniping`.

use bitcoin::Sequence;
use bitcoin::absolute::LockTime;
use rand::Rng;

/// A tip older than this is not current.
const MAX_TIP_AGE_S: u64 = 8 * 60 * 60;
/// One lock time in this many is set back, so that a payment that was signed late does not stand out.
const SET_BACK_ODDS: u32 = 10;
/// It is set back by fewer blocks than this.
const SET_BACK_BLOCKS: u32 = 100;

/// Whether a tip is recent enough to set a lock time by. Both times are seconds since 1970.
pub const fn is_tip_current(tip_time: u64, now: u64) -> bool {
    tip_time.saturating_add(MAX_TIP_AGE_S) >= now
}

/// Whether an input's sequence number is one that the wallet would choose. Any other leaves the lock time at 0.
pub(super) fn is_left_to_wallet(sequence: Sequence) -> bool {
    [Sequence::ENABLE_RBF_NO_LOCKTIME, Sequence::ENABLE_LOCKTIME_NO_RBF].contains(&sequence)
}

/// The lock time of a transaction that is made at a current tip.
pub fn against_fee_sniping<R: Rng + ?Sized>(tip_height: u32, rng: &mut R) -> LockTime {
    let back = if rng.gen_range(0..SET_BACK_ODDS) == 0 { rng.gen_range(0..SET_BACK_BLOCKS) } else { 0 };
    LockTime::from_height(tip_height.saturating_sub(back)).unwrap_or(LockTime::ZERO)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha20Rng;

    use super::*;

    #[test]
    fn a_tip_is_current_for_eight_hours() {
        assert!(is_tip_current(1_000, 0));
        assert!(is_tip_current(1_000, 1_000 + 8 * 3_600));
        assert!(!is_tip_current(1_000, 1_001 + 8 * 3_600));
    }

    #[test]
    fn most_lock_times_are_the_tip_and_the_rest_are_just_below() {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let heights: Vec<u32> = (0..1_000).map(|_| against_fee_sniping(500, &mut rng).to_consensus_u32()).collect();
        assert!(heights.iter().all(|height| (401..=500).contains(height)));
        assert!((50..150).contains(&heights.iter().filter(|height| **height < 500).count()));
    }
}
