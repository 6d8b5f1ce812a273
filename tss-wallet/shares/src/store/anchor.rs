//! Notices that the files of an open database were moved, deleted or overwritten.
//!
//! RocksDB does not: it appends to the files that it holds open, wherever they are, and creates and deletes files in whatever
//! directory now has its path.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::logs::{logs, set_aside};
use super::watermark::Watermark;

/// A file that RocksDB only appends to.
#[derive(PartialEq, Eq)]
struct Appended {
    path: PathBuf,
    inode: u64,
    bytes: u64,
}

impl Appended {
    fn read(path: PathBuf) -> io::Result<Self> {
        let metadata = path.metadata()?;
        Ok(Self { path, inode: metadata.ino(), bytes: metadata.len() })
    }

    fn continues(&self, earlier: &Self) -> bool {
        self.path == earlier.path && self.inode == earlier.inode && self.bytes >= earlier.bytes
    }
}

/// The manifest and the latest log.
pub(super) struct Files {
    manifest: Appended,
    log: Appended,
    log_number: u64,
}

impl Files {
    fn read(dir: &Path) -> io::Result<Self> {
        let once = || -> io::Result<Self> {
            let manifest = Appended::read(dir.join(fs::read_to_string(dir.join("CURRENT"))?.trim_end()))?;
            let (log_number, log) = logs(dir)?.max().ok_or(io::ErrorKind::NotFound)?;
            Ok(Self { manifest, log: Appended::read(log)?, log_number })
        };
        // A flush may have deleted the log that was listed.
        once().or_else(|_| once())
    }

    fn continues(&self, earlier: &Self) -> bool {
        self.manifest.continues(&earlier.manifest)
            && (self.log_number > earlier.log_number || self.log.continues(&earlier.log))
    }
}

/// What a database checks before it writes.
pub(super) enum Anchor {
    None,
    /// Before a durable write: that its path still leads to its directory.
    Directory,
    /// Before every write: also that nothing else has changed its files since they were `seen`.
    Files {
        seen: Option<Files>,
        are_changed: bool,
    },
}

impl Anchor {
    pub(super) fn to_files(dir: &Path) -> Self {
        Self::Files { seen: Files::read(dir).ok(), are_changed: false }
    }

    pub(super) const fn watches_files(&self) -> bool {
        matches!(self, Self::Files { .. })
    }

    /// Whether watched files were deleted or overwritten. That is final.
    pub(super) fn finds_change(&mut self, dir: &Path, watermark: &Watermark) -> bool {
        let Self::Files { seen, are_changed } = self else { return false };
        match Files::read(dir) {
            _ if *are_changed => {}
            Ok(now) if seen.as_ref().is_none_or(|seen| now.continues(seen)) && !watermark.is_overwritten() => {
                *seen = Some(now)
            }
            Ok(_) => *are_changed = true,
            // Any other error is the disk's, and the write will meet it too.
            Err(error) => *are_changed = error.kind() == io::ErrorKind::NotFound,
        }
        *are_changed
    }

    /// An older copy that is written over the directory leaves this database's log beside its own. RocksDB would replay both,
    /// and the latest signing counter would hide that the records in between are missing. So the later log is set aside.
    pub(super) fn set_aside_stray_log(&self, dir: &Path, watermark: &Watermark) -> io::Result<()> {
        let Self::Files { seen: Some(Files { log, log_number, .. }), are_changed: true } = self else { return Ok(()) };
        let is_left = Appended::read(log.path.clone()).is_ok_and(|now| now == *log);
        if is_left && watermark.is_overwritten() && logs(dir)?.any(|(number, _)| number < *log_number) {
            set_aside(&log.path)?;
        }
        Ok(())
    }
}

/// Closes a database whose path may lead to another one's files. At closing, RocksDB deletes the files there that it does not
/// know, and writes its own manifest again (`VersionSet::Close`). No option stops that, so the directory steps aside meanwhile.
pub(super) fn close_sparing<Database>(dir: &Path, database: Database) -> io::Result<()> {
    let aside = dir.with_extension("closing");
    match fs::rename(dir, &aside) {
        Ok(()) => {
            drop(database);
            fs::rename(&aside, dir)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => {
            // The path then stays in use until the process ends.
            std::mem::forget(database);
            Err(error)
        }
    }
}
