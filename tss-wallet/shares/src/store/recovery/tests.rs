#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::ACCEPT_LOSS_FILE;
use crate::store::schema::{FORMAT_KEY, Migration};
use crate::store::watermark::Watermark;
use crate::store::{Batch, Family, StoreError, Sync, WATERMARK_FILE, WalletDb};

fn put(db: &WalletDb, family: Family, number: u8, sync: Sync) {
    db.write(Batch::new().put(family, [number], [number; 100]), sync).unwrap();
}

/// The directory that a process leaves when it is killed after `work`.
fn killed_after(work: impl FnOnce(&WalletDb)) -> TempDir {
    let (live, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let db = WalletDb::open(live.path()).unwrap();
    work(&db);
    for (name, bytes) in files(live.path()) {
        fs::write(copy.path().join(name), bytes).unwrap();
    }
    copy
}

fn three_synced_records() -> TempDir {
    killed_after(|db| (1..=3).for_each(|number| put(db, Family::Claims, number, Sync::Yes)))
}

/// Skips obsolete files that RocksDB deletes in the background.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries.filter_map(|entry| Some((entry.file_name().into(), fs::read(entry.path()).ok()?))).collect()
}

fn logs(dir: &Path) -> Vec<PathBuf> {
    files(dir).into_keys().filter(|name| name.extension() == Some("log".as_ref())).map(|name| dir.join(name)).collect()
}

fn newest_log(dir: &Path) -> PathBuf {
    logs(dir).pop().unwrap()
}

fn remove_logs(dir: &Path) {
    logs(dir).iter().for_each(|log| fs::remove_file(log).unwrap());
}

fn flip_bit_of_record(dir: &Path, number: u8) {
    let mut bytes = fs::read(newest_log(dir)).unwrap();
    let at = bytes.windows(100).position(|bytes| bytes == [number; 100]).unwrap();
    bytes[at + 50] ^= 1;
    fs::write(newest_log(dir), bytes).unwrap();
}

fn truncate_log(dir: &Path) {
    let log = fs::File::options().write(true).open(newest_log(dir)).unwrap();
    log.set_len(log.metadata().unwrap().len() - 30).unwrap();
}

fn rows(dir: &Path, family: Family) -> usize {
    WalletDb::open(dir).unwrap().rows(family).unwrap().len()
}

/// The error of opening, after checking that the attempt changed no file.
fn refusal(dir: &Path) -> StoreError {
    let before = files(dir);
    let error = WalletDb::open(dir).unwrap_err();
    assert!(files(dir) == before, "a refused database was changed");
    error
}

#[test]
fn a_cleanly_closed_database_needs_no_log() {
    let dir = tempfile::tempdir().unwrap();
    let db = WalletDb::open(dir.path()).unwrap();
    put(&db, Family::Claims, 1, Sync::Yes);
    put(&db, Family::Claims, 2, Sync::No);
    drop(db);
    remove_logs(dir.path());
    assert_eq!(rows(dir.path(), Family::Claims), 2);
}

#[test]
fn a_share_is_in_a_table_file_when_its_write_returns() {
    let dir = killed_after(|db| put(db, Family::Share, 1, Sync::Yes));
    remove_logs(dir.path());
    assert_eq!(rows(dir.path(), Family::Share), 1);
}

#[test]
fn a_missing_log_is_refused_until_it_is_put_back() {
    let dir = three_synced_records();
    let log = newest_log(dir.path());
    let bytes = fs::read(&log).unwrap();
    remove_logs(dir.path());
    assert!(refusal(dir.path()).to_string().contains("write-ahead log (*.log)"));
    fs::write(log, bytes).unwrap();
    assert_eq!(rows(dir.path(), Family::Claims), 3);
}

#[test]
fn writes_that_were_synced_later_count_as_synced() {
    let dir = killed_after(|db| {
        db.flush().unwrap();
        put(db, Family::Label, 1, Sync::No);
        db.sync().unwrap();
    });
    remove_logs(dir.path());
    assert!(matches!(refusal(dir.path()), StoreError::Io { .. }));
}

#[test]
fn the_operator_can_accept_a_loss_once() {
    let dir = killed_after(|db| {
        put(db, Family::Share, 1, Sync::Yes);
        put(db, Family::Claims, 2, Sync::Yes);
    });
    remove_logs(dir.path());
    assert!(refusal(dir.path()).to_string().contains(ACCEPT_LOSS_FILE));
    fs::write(dir.path().join(ACCEPT_LOSS_FILE), []).unwrap();
    assert_eq!(rows(dir.path(), Family::Share), 1);
    assert!(!dir.path().join(ACCEPT_LOSS_FILE).exists());
    assert_eq!(rows(dir.path(), Family::Claims), 0);
}

#[test]
fn damage_to_a_synced_record_is_refused() {
    for number in 1..=3 {
        let dir = three_synced_records();
        flip_bit_of_record(dir.path(), number);
        assert!(matches!(refusal(dir.path()), StoreError::Damaged(..)), "record {number}");
    }
    let dir = three_synced_records();
    truncate_log(dir.path());
    assert!(refusal(dir.path()).to_string().contains("missing or truncated"));
}

#[test]
fn a_torn_tail_that_was_never_synced_is_dropped() {
    let append_torn_record = |dir: &Path| {
        let header = [0x78, 0x56, 0x34, 0x12, 0x58, 0x02, 1];
        let mut log = fs::File::options().append(true).open(newest_log(dir)).unwrap();
        log.write_all(&[header.as_slice(), &[b'x'; 100], &[0; 500]].concat()).unwrap();
    };
    let flip_last = |dir: &Path| flip_bit_of_record(dir, 3);
    for (tear, kept) in [(append_torn_record as fn(&Path), 3), (flip_last, 2), (truncate_log, 2)] {
        let dir = killed_after(|db| {
            (1..=2).for_each(|number| put(db, Family::Claims, number, Sync::Yes));
            put(db, Family::Claims, 3, Sync::No);
        });
        tear(dir.path());
        assert_eq!(rows(dir.path(), Family::Claims), kept);
        assert_eq!(rows(dir.path(), Family::Claims), kept, "the next start");
    }
}

#[test]
fn without_a_watermark_every_record_counts_as_synced() {
    let without_watermark = || {
        let dir = three_synced_records();
        fs::remove_file(dir.path().join(WATERMARK_FILE)).unwrap();
        dir
    };
    assert_eq!(rows(without_watermark().path(), Family::Claims), 3);
    let dir = without_watermark();
    flip_bit_of_record(dir.path(), 3);
    assert!(matches!(WalletDb::open(dir.path()), Err(StoreError::Damaged(..))));
    remove_logs(dir.path());
    assert!(refusal(dir.path()).to_string().contains("write-ahead log (*.log)"));
}

#[test]
fn a_newer_database_is_left_unchanged_and_both_versions_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let db = WalletDb::open(dir.path()).unwrap();
    db.write(Batch::new().put(Family::Keys, FORMAT_KEY, "keyless-wallet-999"), Sync::Yes).unwrap();
    drop(db);
    let mut db = super::open_writable(dir.path(), super::STRICT).unwrap();
    db.create_cf("added-later", &rocksdb::Options::default()).unwrap();
    drop(db);
    let error = refusal(dir.path());
    assert!(matches!(error, StoreError::Format(_)));
    let text = error.to_string();
    assert!(text.contains("format keyless-wallet-999") && text.contains("up to keyless-wallet-6"), "{text}");
}

#[test]
fn migrations_run_once_in_order_and_resume_after_a_failure() {
    fn append(db: &WalletDb, step: u8) -> Result<Batch, StoreError> {
        let mut steps = db.get(Family::Meta, b"steps")?.unwrap_or_default();
        steps.push(step);
        let mut batch = Batch::new();
        batch.put(Family::Meta, "steps", steps);
        Ok(batch)
    }
    let (to_4, to_5): (Migration, Migration) = (|db| append(db, 4), |db| append(db, 5));
    let fails: Migration = |db| Err(StoreError::NotRewritten(db.path().to_owned()));
    let state = |dir: &Path, migrations: &[Migration]| {
        let db = WalletDb::open_with(dir, migrations).unwrap();
        let tag = String::from_utf8(db.get(Family::Keys, FORMAT_KEY).unwrap().unwrap()).unwrap();
        (tag, db.get(Family::Meta, b"steps").unwrap().unwrap_or_default())
    };
    let dir = three_synced_records();
    assert!(matches!(WalletDb::open_with(dir.path(), &[to_4, fails]), Err(StoreError::NotRewritten(_))));
    assert_eq!(state(dir.path(), &[to_4]), ("keyless-wallet-4".to_owned(), vec![4]));
    for _ in 0..2 {
        assert_eq!(state(dir.path(), &[to_4, to_5]), ("keyless-wallet-5".to_owned(), vec![4, 5]));
    }
    let (to_6, to_7): (Migration, Migration) = (|db| append(db, 6), |db| append(db, 7));
    assert_eq!(state(dir.path(), &[to_4, to_5, to_6, to_7]), ("keyless-wallet-7".to_owned(), vec![4, 5, 6, 7]));
    assert!(matches!(WalletDb::open(dir.path()), Err(StoreError::Format(_))));
    let fresh = tempfile::tempdir().unwrap();
    assert_eq!(state(fresh.path(), &[to_4, to_5]), ("keyless-wallet-5".to_owned(), vec![]));
}

/// Backups refer to a column family by its position, and databases by its name.
#[test]
fn the_names_and_order_of_column_families_are_pinned() {
    use Family::{Audit, Claims, Keys, Label, Lock, Meta, Pool, Script, Share, Tx};
    assert_eq!(Family::ALL, [Keys, Share, Meta, Tx, Pool, Label, Lock, Script, Claims, Audit]);
    let names = ["keys", "share", "meta", "tx", "pool", "label", "lock", "script", "claims", "audit"];
    assert_eq!(Family::ALL.map(Family::name), names);
}

#[test]
fn no_opening_writes_a_file_of_options() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        drop(WalletDb::open(dir.path()).unwrap());
        let names = Vec::from_iter(files(dir.path()).into_keys());
        assert!(names.iter().any(|name| name == Path::new("CURRENT")), "{names:?}");
        assert!(!names.iter().any(|name| name.to_string_lossy().starts_with("OPTIONS")), "{names:?}");
    }
}

/// The manifest is synced only after the last of them.
#[test]
fn a_creation_that_a_power_cut_ends_among_the_column_families_is_completed() {
    let live = tempfile::tempdir().unwrap();
    fs::File::create(live.path().join(WATERMARK_FILE)).unwrap();
    let _db = super::open(live.path(), &Watermark::new(live.path()), &[]).unwrap();
    let created = files(live.path());
    let manifest = PathBuf::from(String::from_utf8_lossy(&created[Path::new("CURRENT")]).trim_end());
    // Only the first record is synced before CURRENT names the manifest. Its header has seven bytes, with the length at 4.
    let synced = 7 + usize::from(u16::from_le_bytes([created[&manifest][4], created[&manifest][5]]));

    for length in (synced..created[&manifest].len()).step_by(23) {
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes) in &created {
            fs::write(dir.path().join(name), if *name == manifest { &bytes[..length] } else { bytes }).unwrap();
        }
        put(&WalletDb::open(dir.path()).unwrap(), Family::Audit, 1, Sync::Yes);
        assert_eq!(rows(dir.path(), Family::Audit), 1, "cut to {length} bytes");
    }
}
