//! The file `SYNCED` in a database's directory: the highest RocksDB sequence number known to be on disk (ADR 19).
//!
//! The file is updated after each sync of the write-ahead log, and is synced itself only after a flush, so a payment has no
//! second wait for the disk. After a power cut it may be lower than the truth, but never higher. It is opened for each update, which
//! takes microseconds and saves a file descriptor for each wallet.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use keyless_durable as durable;

use crate::ids::tagged_hash;

/// The name of the file.
pub const WATERMARK_FILE: &str = "SYNCED";
const MAGIC: &[u8; 8] = b"KLSYNC01";
/// Magic, sequence number and checksum: eight bytes each, all in one sector.
const LENGTH: usize = 24;

#[derive(Debug)]
pub(super) struct Watermark {
    path: PathBuf,
    /// The number that was last written.
    sequence: Mutex<u64>,
}

fn encode(sequence: u64) -> Vec<u8> {
    let sequence = sequence.to_be_bytes();
    [MAGIC.as_slice(), &sequence, &tagged_hash("keyless/synced/v1", &[&sequence])[..8]].concat()
}

fn read(file: &File) -> Option<u64> {
    let mut bytes = [0; LENGTH];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let sequence = u64::from_be_bytes(bytes[8..16].try_into().ok()?);
    (encode(sequence) == bytes).then_some(sequence)
}

impl Watermark {
    /// The watermark of a directory in which the file exists.
    pub(super) fn new(dir: &Path) -> Self {
        Self { path: dir.join(WATERMARK_FILE), sequence: Mutex::new(0) }
    }

    fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(&self.path)
    }

    /// The stored sequence number. `None` if the file is empty or damaged.
    pub(super) fn read(&self) -> io::Result<Option<u64>> {
        Ok(read(&self.open()?))
    }

    /// Whether the file holds something else than what was last written to it.
    pub(super) fn is_overwritten(&self) -> bool {
        let current = self.sequence.lock().unwrap_or_else(PoisonError::into_inner);
        self.read().is_ok_and(|stored| stored != Some(*current))
    }

    /// Sets the number, to a lower one too. A missing or stale higher number could refuse a sound database after a power
    /// cut, so the first number and a lower one are synced.
    pub(super) fn reset(&self, sequence: u64) -> io::Result<()> {
        let file = self.open()?;
        let must_sync = read(&file).is_none_or(|stored| stored > sequence);
        *self.sequence.lock().unwrap_or_else(PoisonError::into_inner) = sequence;
        file.write_all_at(&encode(sequence), 0)?;
        if must_sync { durable::sync_contents(&file, &self.path) } else { Ok(()) }
    }

    /// Records that all writes up to `sequence` are on disk.
    pub(super) fn advance(&self, sequence: u64) {
        let mut current = self.sequence.lock().unwrap_or_else(PoisonError::into_inner);
        if sequence <= *current {
            return;
        }
        // Another number belongs to a database that has replaced this one in its directory.
        let file = self.open().ok().filter(|file| read(file).is_none_or(|stored| stored == *current));
        // If the write fails, the old number is still a valid lower bound and the next sync tries again.
        if file.is_some_and(|file| file.write_all_at(&encode(sequence), 0).is_ok()) {
            *current = sequence;
        }
    }

    /// Makes the number durable. If that fails, the older number is still a valid lower bound.
    pub(super) fn sync(&self) {
        let _ = self.open().and_then(|file| durable::sync_contents(&file, &self.path));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use bitcoin::hex::DisplayHex;

    use super::*;

    #[test]
    fn the_file_format_is_pinned_and_damage_reads_as_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let (watermark, path) = (Watermark::new(dir.path()), dir.path().join("SYNCED"));
        File::create(&path).unwrap();
        assert_eq!(watermark.read().unwrap(), None);
        watermark.advance(0x0102);
        watermark.advance(7);
        assert_eq!(watermark.read().unwrap(), Some(0x0102));
        let mut bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes.to_lower_hex_string(), "4b4c53594e4330310000000000000102155a223b5ddd2d54");
        bytes[15] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(watermark.read().unwrap(), None);
    }

    #[test]
    fn the_file_of_a_database_that_took_over_the_directory_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join(WATERMARK_FILE)).unwrap();
        let (old, new) = (Watermark::new(dir.path()), Watermark::new(dir.path()));
        old.reset(50).unwrap();
        new.reset(3).unwrap();
        old.advance(51);
        assert_eq!(new.read().unwrap(), Some(3));
    }
}
