//! The format version of a wallet database, and the migrations that bring an older database up to it (ADR 18).
//!
//! One version covers the keys and values of all rows. A migration and its new version tag are one atomic, synced
//! batch, so a crash leaves the database at one version or the next.

use super::{Batch, Family, StoreError, Sync, WalletDb};
use crate::format::{Format, NewerFormat};

/// Computes the writes that turn a database of one version into the next.
pub(super) type Migration = fn(&WalletDb) -> Result<Batch, StoreError>;

/// The format of the first release. Older formats never left development.
const FIRST_VERSION: u32 = 3;
/// Entry `i` migrates from version `FIRST_VERSION + i`. Adding an entry raises the version that this release writes.
pub(super) const MIGRATIONS: &[Migration] = &[];
/// The version of a database with imported keys. It is version 3 with longer share rows, so a database gets it with its first
/// imported key and needs no migration.
pub(super) const IMPORTED_KEYS_VERSION: u32 = 4;
/// The version of a database with archived transactions, which it gets with the first of them.
pub(super) const ARCHIVE_VERSION: u32 = 5;
/// The version of a database with fallback terms. The first three entries of [`MIGRATIONS`] must leave these three steps empty.
pub(super) const FALLBACK_VERSION: u32 = 6;
/// The row in [`Family::Keys`] that holds the version tag.
pub(super) const FORMAT_KEY: &[u8] = b"format";

const fn format_of(version: u32) -> Format {
    Format::new("wallet database", "keyless-wallet-", 1, version)
}

/// The format of a new or migrated database.
const fn format_after(migrations: &[Migration]) -> Format {
    format_of(FIRST_VERSION + migrations.len() as u32)
}

/// The newest format that opens.
pub(super) fn newest_format(migrations: &[Migration]) -> Format {
    format_of(format_after(migrations).version().max(FALLBACK_VERSION))
}

/// The version in a database's tag.
pub(super) fn version(db: &WalletDb) -> Result<Option<u32>, StoreError> {
    Ok(db.get(Family::Keys, FORMAT_KEY)?.and_then(|tag| format_of(FIRST_VERSION).parse(&tag)))
}

/// Raises the version of a database with a batch, so that a release that would overlook the batch's rows refuses to open it.
pub(super) fn require(db: &WalletDb, batch: &mut Batch, needed: u32) -> Result<(), StoreError> {
    if version(db)?.is_none_or(|found| found < needed) {
        batch.put(Family::Keys, FORMAT_KEY, format_of(needed).tag());
    }
    Ok(())
}

/// The migrations that a database with this tag still needs. `None` if it cannot be opened.
pub(super) fn pending<'a>(tag: &[u8], migrations: &'a [Migration]) -> Option<&'a [Migration]> {
    let newest = newest_format(migrations);
    let applied = newest.parse(tag).filter(|version| *version <= newest.version())?.checked_sub(FIRST_VERSION)?;
    Some(migrations.get(usize::try_from(applied).ok()?..).unwrap_or_default())
}

/// Tags a new database, or migrates an older one.
pub(super) fn upgrade(db: &WalletDb, migrations: &[Migration]) -> Result<(), StoreError> {
    let format = format_after(migrations);
    let write = |mut batch: Batch, version: u32, sync: Sync| {
        batch.put(Family::Keys, FORMAT_KEY, format.tag_of(version));
        db.write(&batch, sync)
    };
    // No later row reaches the disk without the first tag, which precedes it in the log.
    let Some(tag) = db.get(Family::Keys, FORMAT_KEY)? else { return write(Batch::new(), format.version(), Sync::No) };
    let pending = pending(&tag, migrations).ok_or_else(|| StoreError::Format(db.path().to_owned()))?;
    let first_target = format.version() + 1 - pending.len() as u32;
    (first_target..).zip(pending).try_for_each(|(version, migrate)| write(migrate(db)?, version, Sync::Yes))
}

/// Checks a row that is about to be copied into a database, as from a backup.
///
/// # Errors
/// Fails if the row is the version tag of a newer release.
pub fn check_row_format(family: Family, key: &[u8], value: &[u8]) -> Result<(), NewerFormat> {
    let format = newest_format(MIGRATIONS);
    let version = format.parse(value).filter(|_| family == Family::Keys && key == FORMAT_KEY);
    version.map_or(Ok(()), |version| format.check(version))
}
