//! Finds the write-ahead logs that stay behind when an older copy is written over a database that was not closed.
//!
//! RocksDB replays such a log without noticing that the writes before it are missing. Its signing counter would then hide the
//! rollback from the other members. The file format is in RocksDB's `db/log_format.h`.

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

/// Renames the later logs that continue neither an earlier log nor the `synced` writes. Returns whether there were any.
pub(super) fn set_aside_after_gap(dir: &Path, synced: u64) -> io::Result<bool> {
    let mut found: Vec<(u64, PathBuf)> = logs(dir)?.collect();
    if found.len() < 2 {
        return Ok(false);
    }
    found.sort();
    let (mut next, mut has_gap) = (synced.saturating_add(1), false);
    for (index, (_, log)) in found.iter().enumerate() {
        let bytes = match fs::read(log) {
            // Another process has the database open, and has flushed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            read => read?,
        };
        let Some(held) = sequences(&bytes) else { continue };
        if index > 0 && held.start > next {
            tracing::warn!(log = %log.display(), "the writes before this log are missing, so it is renamed to *.replaced");
            fs::rename(log, log.with_extension("replaced"))?;
            has_gap = true;
        } else {
            next = next.max(held.end);
        }
    }
    Ok(has_gap)
}

/// The sequence numbers of a log's writes, or `None` if it has none. RocksDB verifies the checksums.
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
                held.get_or_insert(first..end).end = end;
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
