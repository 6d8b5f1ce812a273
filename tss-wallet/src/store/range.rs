//! Reads a large family in pages.

use rocksdb::{Direction, IteratorMode, PrefixRange, ReadOptions};

use super::{Family, StoreError, WalletDb};
use crate::wallet::storage::Rows;

impl WalletDb {
    /// Up to `count` rows with a prefix, in order, from the key `first` on.
    ///
    /// # Errors
    /// Fails when the database does.
    pub fn page(&self, family: Family, prefix: &[u8], first: &[u8], count: usize) -> Result<Rows, StoreError> {
        let mut within = ReadOptions::default();
        within.set_iterate_range(PrefixRange(prefix));
        let from = IteratorMode::From(first, Direction::Forward);
        self.connection.with(|handle| {
            let rows = handle.db.iterator_cf_opt(handle.family(family)?, within, from).take(count);
            Ok(rows.map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec()))).collect::<Result<_, _>>()?)
        })
    }
}
