//! Opens RocksDB after checking, read-only, that opening loses no synced write (ADR 19).
//!
//! RocksDB cannot tell a torn tail of its write-ahead log from damage to synced records, and it does not notice a
//! missing log. The [`Watermark`] can: recovery must reach its sequence number. A refused database is left unchanged,
//! so that the operator can still put a missing log back.

use std::io;
use std::path::Path;

use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, ErrorKind, InfoLogger, LogLevel};

use super::lock::ProcessLock;
use super::schema::{self, FORMAT_KEY, Migration};
use super::watermark::Watermark;
use super::{Family, StoreError, logs, options};

/// An operator creates this file in the database's directory to open it once without its lost writes.
const ACCEPT_LOSS_FILE: &str = "ACCEPT_LOSS";

/// Drops the first bad record and everything after it.
const LENIENT: DBRecoveryMode = DBRecoveryMode::PointInTime;
/// Accepts a truncated last record, and refuses any bad checksum.
const STRICT: DBRecoveryMode = DBRecoveryMode::TolerateCorruptedTailRecords;

/// RocksDB holds a file descriptor for each column family that it has created, until the database is closed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Creation {
    /// Opens a new database a second time, to release those.
    Reopen,
    Once,
}

/// Opens or creates the database in a directory that the caller has locked.
pub(super) fn open(
    path: &Path,
    watermark: &Watermark,
    migrations: &[Migration],
    creation: Creation,
) -> Result<DB, StoreError> {
    let io_error = |error| StoreError::Io { path: path.to_owned(), error };
    let accept_loss = path.join(ACCEPT_LOSS_FILE);
    let accepts_loss = accept_loss.exists();
    let mode = if path.join("CURRENT").exists() {
        let synced = if accepts_loss { Some(0) } else { watermark.read().map_err(io_error)? };
        // The check takes no lock. If another process has the database open, it may replace the log meanwhile.
        let check = || check(path, synced, migrations);
        let mode = check().or_else(|_| check()).or_else(|_| check())?;
        match synced {
            Some(synced) if !accepts_loss && logs::set_aside_after_gap(path, synced).map_err(io_error)? => check()?,
            _ => mode,
        }
    } else {
        watermark.reset(0).map_err(io_error)?;
        if creation == Creation::Reopen {
            drop(open_writable(path, STRICT).map_err(|error| open_error(error, path))?);
        }
        STRICT
    };
    let db = open_writable(path, mode).map_err(|error| open_error(error, path))?;
    // Recovery has moved the log's records into table files.
    watermark.reset(db.latest_sequence_number()).map_err(io_error)?;
    if accepts_loss {
        std::fs::remove_file(accept_loss).map_err(io_error)?;
    }
    Ok(db)
}

/// Whether this process or another has the database in a directory open. Changes none of its data.
#[must_use]
pub fn is_in_use(path: &Path) -> bool {
    let _lock = match ProcessLock::acquire(path) {
        Ok(lock) => lock,
        Err(error) => return matches!(error, StoreError::InUse(_)),
    };
    // RocksDB takes its lock first. With these options it then fails, whether or not the database exists.
    let opened = options::database(path, STRICT).and_then(|mut options| {
        options.set_error_if_exists(true);
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _: &str| {}));
        DB::open(&options, path)
    });
    opened.is_err_and(|error| is_locked(&error))
}

/// Opens a database again that this process has closed after a failed write, at the sequence number `accepted`.
pub(super) fn reopen(path: &Path, watermark: &Watermark, accepted: u64) -> Result<DB, StoreError> {
    drop(reopen_read_only(path, accepted)?);
    let db = open_writable(path, LENIENT).map_err(|error| open_error(error, path))?;
    watermark.reset(db.latest_sequence_number()).map_err(|error| StoreError::Io { path: path.to_owned(), error })?;
    Ok(db)
}

/// The same without writing. The process relies on every accepted write, synced or not, so none may be missing.
pub(super) fn reopen_read_only(path: &Path, accepted: u64) -> Result<DB, StoreError> {
    let db = open_read_only(path, LENIENT)?;
    if db.latest_sequence_number() < accepted {
        let error = io::Error::other("the disk has lost its latest changes, so restart the node");
        return Err(StoreError::Io { path: path.to_owned(), error });
    }
    Ok(db)
}

/// Checks the format and the log of an existing database, and returns the recovery mode that is safe for it.
fn check(path: &Path, synced: Option<u64>, migrations: &[Migration]) -> Result<DBRecoveryMode, StoreError> {
    let db = open_read_only(path, LENIENT)?;
    if format_tag(&db)?.is_some_and(|tag| schema::pending(&tag, migrations).is_none()) {
        return Err(StoreError::Format(path.to_owned()));
    }
    match synced {
        Some(synced) if db.latest_sequence_number() >= synced => Ok(LENIENT),
        // A bad checksum has a more exact error than a missing or truncated log.
        Some(_) => open_read_only(path, STRICT).and(Err(lost_writes(path))),
        // The first release kept no watermark. It always left a log, and any record in it may have been synced.
        None if has_log(path) => Ok(STRICT),
        None => Err(lost_writes(path)),
    }
}

/// The text of [`StoreError::Format`]. That released variant carries only the path, so the tag is read again here.
pub(super) fn describe_refusal(path: &Path) -> String {
    let tag = read_format_tag(path).unwrap_or_default();
    match schema::check_row_format(Family::Keys, FORMAT_KEY, &tag) {
        Err(newer) => format!("{}: {newer}", path.display()),
        Ok(()) => format!(
            "the wallet database {} has the unknown format \"{}\"; this release reads {}. Restore a backup",
            path.display(),
            tag.escape_ascii(),
            schema::newest_format(schema::MIGRATIONS).tag()
        ),
    }
}

/// The version tag of a database, read without changing it.
fn read_format_tag(path: &Path) -> Option<Vec<u8>> {
    format_tag(&open_read_only(path, LENIENT).ok()?).ok()?
}

fn format_tag(db: &DB) -> Result<Option<Vec<u8>>, StoreError> {
    let Some(family) = db.cf_handle(Family::Keys.name()) else { return Ok(None) };
    Ok(db.get_cf(family, FORMAT_KEY)?)
}

/// Opens all column families that exist, also those of a newer release.
fn open_read_only(path: &Path, mode: DBRecoveryMode) -> Result<DB, StoreError> {
    let options = options::database(path, mode)?;
    DB::list_cf(&options, path)
        .and_then(|names| DB::open_cf_descriptors_read_only(&options, path, descriptors(names), false))
        .map_err(|error| open_error(error, path))
}

/// Creates the database and its column families if they are missing.
fn open_writable(path: &Path, mode: DBRecoveryMode) -> Result<DB, rocksdb::Error> {
    let mut options = options::database(path, mode)?;
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let names = Family::ALL.into_iter().map(Family::name).chain([rocksdb::DEFAULT_COLUMN_FAMILY_NAME]);
    DB::open_cf_descriptors(&options, path, descriptors(names))
}

fn descriptors(names: impl IntoIterator<Item = impl Into<String>>) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let options = options::column_family();
    names.into_iter().map(move |name| ColumnFamilyDescriptor::new(name, options.clone()))
}

fn has_log(path: &Path) -> bool {
    let mut files = std::fs::read_dir(path).into_iter().flatten().flatten();
    files.any(|file| file.path().extension().is_some_and(|extension| extension == "log"))
}

fn lost_writes(path: &Path) -> StoreError {
    let text = format!(
        "the write-ahead log (*.log) of this wallet database is missing or truncated, so its latest changes are lost. \
         Copy the *.log files back into that directory. Or move the wallet's directory out of the data directory, then \
         run restorewallet or repairshare. Or, to open the wallet without those changes, create an empty file \
         {ACCEPT_LOSS_FILE} where the logs were"
    );
    StoreError::Io { path: path.to_owned(), error: io::Error::new(io::ErrorKind::InvalidData, text) }
}

fn open_error(error: rocksdb::Error, path: &Path) -> StoreError {
    match error.kind() {
        _ if is_locked(&error) => StoreError::InUse(path.to_owned()),
        ErrorKind::Corruption => StoreError::Damaged(path.to_owned(), error),
        _ => error.into(),
    }
}

/// Whether RocksDB reports that the database is open elsewhere.
fn is_locked(error: &rocksdb::Error) -> bool {
    let text = error.to_string();
    error.kind() == ErrorKind::IOError && (text.contains("While lock file") || text.contains("lock hold by"))
}

#[cfg(test)]
mod tests;
