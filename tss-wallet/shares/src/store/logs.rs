//! Follows the sequence numbers of a database's writes from its table files through its write-ahead logs.
//!
//! RocksDB replays a log without noticing that the writes before it are missing, as after a truncated manifest or log, or when an
//! older copy was written over the database. The log's signing counter would then hide the loss from the other members. The file
//! format is in RocksDB's `db/log_format.h`.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

const BLOCK_BYTES: usize = 32 << 10;
/// The types of a record: a whole batch, or its first, a middle or its last part.
const FULL: u8 = 1;
const FIRST: u8 = 2;
const LAST: u8 = 4;

/// The write-ahead logs in a directory, by number.
pub(super) fn logs(dir: &Path) -> io::Result<impl Iterator<Item = (u64, PathBuf)>> {
    let numbered =
        |file: fs::DirEntry| Some((file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?, file.path()));
    Ok(fs::read_dir(dir)?.flatten().filter_map(numbered))
}

/// The logs that hold writes, oldest first, with the sequence numbers of those.
pub(super) struct Logs(Vec<(PathBuf, Range<u64>)>);

/// How far a database's writes follow each other without a gap.
pub(super) struct Unbroken {
    /// The sequence number of the last write before any gap.
    pub last: u64,
    /// The logs that begin after a gap.
    pub stray: Vec<PathBuf>,
}

impl Logs {
    pub(super) fn read(dir: &Path) -> io::Result<Self> {
        let mut found: Vec<(u64, PathBuf)> = logs(dir)?.collect();
        found.sort();
        let mut held = Vec::new();
        for (_, log) in found {
            match fs::read(&log) {
                // Another process has the database open, and has flushed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                read => held.extend(sequences(&read?).map(|sequences| (log, sequences))),
            }
        }
        Ok(Self(held))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Continues table files that hold the writes up to `flushed`.
    pub(super) fn follow(self, flushed: u64) -> Unbroken {
        let mut unbroken = Unbroken { last: flushed, stray: Vec::new() };
        for (log, held) in self.0 {
            if held.start > unbroken.last.saturating_add(1) {
                unbroken.stray.push(log);
            } else {
                unbroken.last = unbroken.last.max(held.end.saturating_sub(1));
            }
        }
        unbroken
    }
}

/// Keeps a log from being replayed.
pub(super) fn set_aside(log: &Path) -> io::Result<()> {
    tracing::warn!(log = %log.display(), "the writes before this log are missing, so it is renamed to *.replaced");
    fs::rename(log, log.with_extension("replaced"))
}

/// The sequence numbers of a log's writes up to its first gap, or `None` if it has none. RocksDB verifies the checksums.
fn sequences(log: &[u8]) -> Option<Range<u64>> {
    let mut held: Option<Range<u64>> = None;
    let mut batch: Vec<u8> = Vec::new();
    for mut block in log.chunks(BLOCK_BYTES) {
        while let Some((&[.., low, high, kind], rest)) = block.split_first_chunk::<7>() {
            let length = usize::from(u16::from_le_bytes([low, high]));
            let Some((part, rest)) = rest.split_at_checked(length) else { return held };
            block = rest;
            if matches!(kind, FULL | FIRST) {
                batch.clear();
            }
            batch.extend_from_slice(part);
            if matches!(kind, FULL | LAST)
                && let Some((first, rest)) = batch.split_first_chunk::<8>()
                && let Some(count) = rest.first_chunk::<4>()
            {
                let first = u64::from_le_bytes(*first);
                let end = first.saturating_add(u64::from(u32::from_le_bytes(*count)));
                let run = held.get_or_insert(first..end);
                if first > run.end {
                    return held;
                }
                run.end = run.end.max(end);
            }
        }
    }
    held
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::store::{Batch, Family, Sync, WalletDb};

    #[test]
    fn a_later_log_beside_an_older_copy_is_replayed_only_if_no_write_is_missing() {
        for has_gap in [false, true] {
            let (live, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let db = WalletDb::open(live.path()).unwrap();
            let put = |key: &str, sync: Sync| {
                let mut batch = Batch::new();
                batch.put(Family::Claims, key.as_bytes(), vec![7_u8; 2 * BLOCK_BYTES]);
                db.write(&batch, sync).unwrap();
            };
            let keep = |file: PathBuf| fs::copy(&file, copy.path().join(file.file_name().unwrap())).unwrap();
            put("copied", Sync::No);
            db.wait_for_compaction().unwrap();
            for file in fs::read_dir(live.path()).unwrap() {
                keep(file.unwrap().path());
            }
            if has_gap {
                put("policy", Sync::Yes);
            }
            db.flush().unwrap();
            put("counter", Sync::Yes);
            let (number, later) = logs(live.path()).unwrap().max().unwrap();
            keep(later);

            let opened = WalletDb::open(copy.path()).unwrap();
            assert!(opened.get(Family::Claims, b"copied").unwrap().is_some());
            assert_eq!(opened.get(Family::Claims, b"counter").unwrap().is_none(), has_gap);
            assert_eq!(copy.path().join(format!("{number:06}.replaced")).exists(), has_gap);
        }
    }
}
