//! Reads a large family in pages.

use std::ops::Range;

use rocksdb::{Direction, IterateBounds, IteratorMode, PrefixRange, ReadOptions};

use super::{Family, StoreError, WalletDb};
use crate::storage::{KeyOrder, Reader, Rows, StorageError, Table};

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

    /// Visits the key and value of every row of a family, as they were at one moment. `visit` must not use the database.
    ///
    /// # Errors
    /// Fails when the database does, and at the first error of `visit`.
    pub fn visit<E: From<StoreError>>(
        &self,
        family: Family,
        visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.visit_except(family, None, visit)
    }

    /// Like [`Self::visit`], without reading the rows whose keys start with `skipped_prefix`.
    ///
    /// # Errors
    /// As for [`Self::visit`].
    pub fn visit_except<E: From<StoreError>>(
        &self,
        family: Family,
        skipped_prefix: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut uncached = ReadOptions::default();
        uncached.fill_cache(false);
        self.connection.with(|handle| {
            let mut cursor = handle.db.raw_iterator_cf_opt(handle.family(family)?, uncached);
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.item() {
                if let Some(prefix) = skipped_prefix.filter(|prefix| key.starts_with(prefix)) {
                    let (_, Some(end)) = PrefixRange(prefix).into_bounds() else { break };
                    cursor.seek(end);
                    continue;
                }
                if let Err(error) = visit(key, value) {
                    return Ok(Err(error));
                }
                cursor.next();
            }
            cursor.status()?;
            Ok(Ok(()))
        })?
    }
}

impl Reader for WalletDb {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        Ok(WalletDb::get(self, table.into(), key)?)
    }

    fn range(&self, table: Table, keys: Range<&[u8]>, order: KeyOrder, count: usize) -> Result<Rows, StorageError> {
        let mut within = ReadOptions::default();
        within.set_iterate_range(keys);
        let from = match order {
            KeyOrder::Ascending => IteratorMode::Start,
            KeyOrder::Descending => IteratorMode::End,
        };
        Ok(self.connection.with(|handle| {
            let rows = handle.db.iterator_cf_opt(handle.family(table.into())?, within, from).take(count);
            Ok(rows.map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec()))).collect::<Result<_, _>>()?)
        })?)
    }

    fn sparse_range(
        &self,
        table: Table,
        keys: Range<&[u8]>,
        is_wanted: fn(&[u8]) -> bool,
        count: usize,
    ) -> Result<Rows, StorageError> {
        let mut within = ReadOptions::default();
        within.set_iterate_range(keys);
        // A long walk would push everything else out of the cache that all wallets share.
        within.fill_cache(false);
        Ok(self.connection.with(|handle| {
            let mut cursor = handle.db.raw_iterator_cf_opt(handle.family(table.into())?, within);
            let mut rows = Rows::new();
            cursor.seek_to_first();
            while let Some((key, value)) = cursor.item().filter(|_| rows.len() < count) {
                if is_wanted(value) {
                    rows.push((key.to_vec(), value.to_vec()));
                }
                cursor.next();
            }
            cursor.status()?;
            Ok(rows)
        })?)
    }
}
