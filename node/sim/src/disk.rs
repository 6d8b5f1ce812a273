//! What a power cut leaves of a node's directory.
//!
//! RocksDB's table files and manifest are durable once they are in use. Its write-ahead log is durable only up to the sequence
//! number in the file `SYNCED` (ADR 19), so the image has the log cut there. Other files are copied as they are.
//! Source: RocksDB's `db/log_format.h` and `db/write_batch.cc`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tss_wallet::store::WATERMARK_FILE;

use crate::stored_quorum::copy;

const BLOCK_BYTES: usize = 32 << 10;
/// Checksum (4), length (2) and type (1).
const HEADER_BYTES: usize = 7;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// A node's directory as the next start finds it.
pub struct CrashImage {
    pub dir: TempDir,
    /// The size of the unsynced writes that are missing from it.
    pub lost_bytes: u64,
}

impl CrashImage {
    /// Captures a directory whose databases may be open.
    pub fn capture(live: &Path) -> Self {
        // RocksDB compacts on threads of its own. A copy is of one instant only if no file changed meanwhile.
        let dir = loop {
            let (before, dir) = (files(live), tempfile::tempdir().unwrap());
            copy(live, dir.path());
            if files(live) == before {
                break dir;
            }
        };
        let logs = files(dir.path()).into_iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "log"));
        let lost_bytes = logs.map(|(log, _)| cut_log(&log)).sum();
        Self { dir, lost_bytes }
    }
}

/// All files below a directory, with their sizes.
fn files(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path())),
            metadata => found.push((entry.path(), metadata.map_or(0, |metadata| metadata.len()))),
        }
    }
    found.sort();
    found
}

/// Removes the unsynced tail of a write-ahead log, and returns its size.
fn cut_log(path: &Path) -> u64 {
    let watermark = fs::read(path.with_file_name(WATERMARK_FILE)).unwrap();
    let synced = u64::from_be_bytes(watermark[8..16].try_into().unwrap());
    let log = fs::read(path).unwrap();
    let kept = synced_length(&log, synced);
    File::options().write(true).open(path).unwrap().set_len(kept as u64).unwrap();
    (log.len() - kept) as u64
}

/// The length of the log up to the last batch that begins at or below sequence number `synced`.
fn synced_length(log: &[u8], synced: u64) -> usize {
    let (mut kept, mut at, mut batch) = (0, 0, Vec::new());
    loop {
        let left_in_block = BLOCK_BYTES - at % BLOCK_BYTES;
        if left_in_block < HEADER_BYTES {
            at += left_in_block;
        }
        let Some(header) = log.get(at..at + HEADER_BYTES) else { return kept };
        let (length, kind) = (usize::from(u16::from_le_bytes([header[4], header[5]])), header[6]);
        assert!(matches!(kind, FULL | FIRST | MIDDLE | LAST), "unknown record type {kind} in a write-ahead log");
        batch.extend_from_slice(&log[at + HEADER_BYTES..][..length]);
        at += HEADER_BYTES + length;
        if matches!(kind, FULL | LAST) {
            if u64::from_le_bytes(batch[..8].try_into().unwrap()) > synced {
                return kept;
            }
            kept = at;
            batch.clear();
        }
    }
}
