//! Divides a wallet's coins among its members, so that members who pay at the same time select different ones.

use std::num::NonZeroU8;

use bitcoin::OutPoint;
use bitcoin::hashes::Hash;

/// One of several disjoint parts of all coins. Every member computes the same parts from the outpoints alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoinPartition {
    index: u8,
    count: NonZeroU8,
}

impl CoinPartition {
    /// Part `index` of `count`, counted from zero. `None` unless `index` is below `count`.
    pub fn new(index: u8, count: u8) -> Option<Self> {
        NonZeroU8::new(count).filter(|_| index < count).map(|count| Self { index, count })
    }

    /// The outputs of one transaction go to the parts in turn.
    pub fn contains(self, coin: &OutPoint) -> bool {
        let [a, b, c, d, ..] = coin.txid.to_byte_array();
        let position = u64::from(u32::from_le_bytes([a, b, c, d])) + u64::from(coin.vout);
        position % u64::from(self.count.get()) == u64::from(self.index)
    }
}
