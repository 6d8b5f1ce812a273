//! A damaged wallet database is refused unchanged, or holds everything that it had synced (ADR 19).
//!
//! `KEYLESS_SEED` chooses other places for the random damage.
#![cfg(feature = "store")]
#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use tempfile::TempDir;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, WalletDb};

type Files = BTreeMap<String, Vec<u8>>;
type Rows = BTreeMap<(Family, Vec<u8>), Vec<u8>>;

/// The only row that a crash may lose.
const UNSYNCED: &str = "unsynced";

fn files(dir: &Path) -> Files {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())).collect()
}

fn directory_of(files: &Files) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
    dir
}

fn rows(db: &WalletDb) -> Rows {
    let of = |family| db.rows(family).unwrap().into_iter().map(move |(key, value)| ((family, key), value));
    Family::ALL.into_iter().flat_map(of).collect()
}

fn put(db: &WalletDb, family: Family, key: &str, value: impl Into<Vec<u8>>, sync: Sync) {
    db.write(Batch::new().put(family, key, value), sync).unwrap();
}

/// Bytes that do not compress.
fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    ChaCha8Rng::seed_from_u64(length as u64).fill_bytes(&mut bytes);
    bytes
}

/// The files of a database, and the rows that it must not lose.
struct Store {
    history: &'static str,
    files: Files,
    synced: Rows,
}

impl Store {
    fn killed(history: &'static str, db: &WalletDb) -> Self {
        db.wait_for_compaction().unwrap();
        let mut synced = rows(db);
        synced.remove(&(Family::Label, UNSYNCED.into()));
        Self { history, files: files(db.path()), synced }
    }

    fn stopped(history: &'static str, db: WalletDb) -> Self {
        let (synced, dir) = (rows(&db), db.path().to_owned());
        drop(db);
        Self { history, files: files(&dir), synced }
    }

    fn named(&self, kind: &str) -> Vec<&String> {
        self.files.keys().filter(|name| name.contains(kind)).collect()
    }

    /// Opens a copy in which one file has other contents, or is missing. Returns whether it was refused.
    fn check(&self, name: &str, contents: Option<Vec<u8>>, what: &str) -> Result<bool, String> {
        let mut damaged = self.files.clone();
        damaged.remove(name);
        damaged.extend(contents.map(|bytes| (name.to_owned(), bytes)));
        let dir = directory_of(&damaged);
        let fault = match WalletDb::open(dir.path()) {
            Ok(db) => {
                let is_kept = |((family, key), value): (&(Family, Vec<u8>), &Vec<u8>)| {
                    db.get(*family, key).is_ok_and(|found| found.as_ref() == Some(value))
                };
                let Some(((_, key), _)) = self.synced.iter().find(|row| !is_kept(*row)) else { return Ok(false) };
                format!("it opens without the latest \"{}\"", key.escape_ascii())
            }
            Err(error) if !names_remedy(&error) => format!("the refusal names no remedy: {error}"),
            Err(_) => {
                let left = files(dir.path());
                let Some(name) = damaged.keys().find(|name| left.get(*name) != damaged.get(*name)) else {
                    return Ok(true);
                };
                format!("the refusal changed or deleted {name}")
            }
        };
        Err(format!("{}, {name} {what}: {fault}", self.history))
    }
}

fn names_remedy(error: &impl ToString) -> bool {
    let text = error.to_string();
    ["the wallet's directory out", "restorewallet", "repairshare"].iter().all(|step| text.contains(step))
}

/// A member gets a lax policy and approves a payment. Then it gets a strict policy and rejects the payment.
fn stores() -> Vec<Store> {
    let dir = tempfile::tempdir().unwrap();
    let db = WalletDb::open(dir.path()).unwrap();
    put(&db, Family::Share, "share", noise(3_000), Sync::Yes);
    put(&db, Family::Claims, "policy", "lax", Sync::Yes);
    db.flush().unwrap();
    put(&db, Family::Claims, "answer", "approved", Sync::Yes);
    put(&db, Family::Claims, "policy", "strict", Sync::Yes);
    let before_flush = Store::killed("", &db).files;
    db.flush().unwrap();
    // Spans two blocks of the log.
    put(&db, Family::Tx, "transaction", noise(40_000), Sync::No);
    put(&db, Family::Claims, "answer", "rejected", Sync::Yes);
    put(&db, Family::Audit, "entry", "rejected", Sync::Yes);
    put(&db, Family::Meta, "best block", "102", Sync::Yes);
    put(&db, Family::Label, UNSYNCED, noise(2_000), Sync::No);
    let killed = Store::killed("killed", &db);

    let mut in_flush = Store::killed("killed during a flush", &db);
    in_flush.files.retain(|name, _| !name.starts_with("MANIFEST"));
    in_flush.files.extend(before_flush.into_iter().filter(|(name, _)| name != "SYNCED"));

    // Recovery moves the log into one table for each family, and records them one by one.
    let recovered = directory_of(&killed.files);
    let restarted = WalletDb::open(recovered.path()).unwrap();
    let idle = Store::killed("killed after a recovery", &restarted);
    put(&restarted, Family::Claims, "counter", "1", Sync::Yes);
    vec![
        Store::killed("killed after a recovery and a signature", &restarted),
        idle,
        in_flush,
        killed,
        Store::stopped("stopped", db),
    ]
}

/// It has two logs, of which the first holds the strict policy.
fn killed_during_a_flush() -> Store {
    stores().into_iter().find(|store| store.named(".log").len() == 2).unwrap()
}

/// Checks that there is no fault, and that the damage was neither always fatal nor always harmless.
fn assert_sound(outcomes: &[Result<bool, String>]) {
    let faults = Vec::from_iter(outcomes.iter().filter_map(|outcome| outcome.clone().err()));
    assert!(faults.is_empty(), "{} of {}:\n{}", faults.len(), outcomes.len(), faults.join("\n"));
    let refused = outcomes.iter().filter(|outcome| **outcome == Ok(true)).count();
    println!("{refused} of {} were refused", outcomes.len());
    assert!(0 < refused && refused < outcomes.len());
}

fn assert_random_damage_loses_nothing(places: usize) {
    // The files that hold rows come up more often.
    const KINDS: [&str; 12] = [
        ".sst", ".log", "MANIFEST", "CURRENT", ".sst", ".log", "MANIFEST", "SYNCED", ".sst", "MANIFEST", ".log", "LOCK",
    ];
    let seed = std::env::var("KEYLESS_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("KEYLESS_SEED={seed}");
    let (stores, mut random) = (stores(), ChaCha8Rng::seed_from_u64(seed));
    let mut below = |end: usize| random.next_u32() as usize % end.max(1);
    let outcomes = (0..places).map(|round| {
        let store = &stores[round % stores.len()];
        let names = store.named(KINDS[round % KINDS.len()]);
        let name = names[below(names.len())];
        let mut bytes = store.files[name].clone();
        // Half of the places are near the end, where the latest records are.
        let reach = [bytes.len(), bytes.len().min(400)][below(2)];
        let at = bytes.len().saturating_sub(1 + below(reach));
        let what = match below(8) {
            0 => return store.check(name, None, "deleted"),
            1 => {
                bytes.iter_mut().skip(at).take(512).for_each(|byte| *byte = 0);
                "zeroed"
            }
            2..=4 if !bytes.is_empty() => {
                bytes[at] ^= 1 << below(8);
                "changed"
            }
            _ => {
                bytes.truncate(at);
                "cut"
            }
        };
        store.check(name, Some(bytes), &format!("{what} at byte {at}"))
    });
    assert_sound(&Vec::from_iter(outcomes));
}

/// Each kind of file is damaged once in each store.
#[test]
fn damage_to_each_kind_of_file_never_brings_back_an_older_policy_or_answer() {
    assert_random_damage_loses_nothing(60);
}

#[test]
fn a_missing_file_loses_nothing_synced() {
    let store = killed_during_a_flush();
    assert_sound(&Vec::from_iter(store.files.keys().map(|name| store.check(name, None, "deleted"))));
}

/// An open database, and the table file of its audit log, of which it has read nothing yet.
fn with_audit_table(rows: usize, row_bytes: usize) -> (TempDir, WalletDb, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let (db, mut batch) = (WalletDb::open(dir.path()).unwrap(), Batch::new());
    for row in 0..rows {
        batch.put(Family::Audit, format!("entry {row:04}"), noise(row_bytes + row));
    }
    db.write(&batch, Sync::Yes).unwrap();
    db.flush().unwrap();
    db.wait_for_compaction().unwrap();
    let tables = files(dir.path()).into_iter().filter(|(name, _)| name.ends_with(".sst"));
    let table = dir.path().join(tables.max_by_key(|(_, bytes)| bytes.len()).unwrap().0);
    (dir, db, table)
}

/// Changes the last row of a table in place, or changes it back.
fn flip(table: &Path) {
    let mut bytes = fs::read(table).unwrap();
    let at = bytes.len() - 10_000;
    bytes[at] ^= 1;
    fs::write(table, bytes).unwrap();
}

fn assert_stopped(db: &WalletDb) {
    // The disk takes writes, which ends any other failure.
    assert!(names_remedy(&db.recover().unwrap_err()));
    let failure = db.write_failure().unwrap();
    assert!(names_remedy(&failure) && !failure.to_string().contains('/'), "{failure}");
    assert!(db.write(Batch::new().put(Family::Claims, "counter", "2"), Sync::No).is_err() && db.sync().is_err());
}

#[test]
fn damage_that_a_read_meets_stops_all_writes_and_keeps_all_files() {
    let (dir, db, table) = with_audit_table(1, 20_000);
    put(&db, Family::Claims, "policy", "strict", Sync::Yes);
    flip(&table);
    let before = files(dir.path());
    assert!(names_remedy(&db.rows(Family::Audit).unwrap_err()));
    assert_stopped(&db);
    assert_eq!(db.get(Family::Claims, b"policy").unwrap().unwrap(), b"strict");
    drop(db);
    let after = files(dir.path());
    assert!(before.iter().all(|(name, bytes)| after.get(name) == Some(bytes)));
}

#[test]
fn damage_that_only_a_compaction_meets_is_noticed_without_a_write() {
    let (_dir, db, table) = with_audit_table(1, 20_000);
    flip(&table);
    db.scrub(Family::Audit).unwrap_err();
    assert_stopped(&db);
}

#[test]
fn damage_beyond_the_check_at_opening_is_remembered_until_the_file_is_whole() {
    let (dir, db, table) = with_audit_table(60, 100_000);
    flip(&table);
    db.rows(Family::Audit).unwrap_err();
    drop(db);
    assert!(names_remedy(&WalletDb::open(dir.path()).unwrap_err()));
    flip(&table);
    let db = WalletDb::open(dir.path()).unwrap();
    assert_eq!((db.rows(Family::Audit).unwrap().len(), db.write_failure()), (60, None));
    assert!(!dir.path().join("DAMAGED").exists());
}

#[test]
fn the_operator_can_open_a_database_with_a_damaged_table_once() {
    let (dir, db, table) = with_audit_table(1, 20_000);
    drop(db);
    flip(&table);
    WalletDb::open(dir.path()).unwrap_err();
    fs::write(dir.path().join("ACCEPT_LOSS"), []).unwrap();
    put(&WalletDb::open(dir.path()).unwrap(), Family::Claims, "counter", "1", Sync::Yes);
    WalletDb::open(dir.path()).unwrap_err();
}

/// Otherwise the later signing counter would hide from the other members that the policy went back.
#[test]
fn an_accepted_loss_also_drops_the_writes_after_it() {
    let mut store = killed_during_a_flush();
    let first_log = store.named(".log")[0].clone();
    store.files.remove(&first_log);
    store.files.insert("ACCEPT_LOSS".to_owned(), Vec::new());
    let dir = directory_of(&store.files);
    let db = WalletDb::open(dir.path()).unwrap();
    assert_eq!(db.rows(Family::Claims).unwrap(), [(b"policy".to_vec(), b"lax".to_vec())]);
}

mod slow {
    use super::*;

    #[test]
    fn damage_at_200_random_places_never_brings_back_an_older_policy_or_answer() {
        assert_random_damage_loses_nothing(200);
    }

    /// No checksum shows such a cut. The whole file is the last case, and must open.
    #[test]
    fn a_manifest_or_log_that_ends_after_any_whole_record_loses_nothing_synced() {
        let mut outcomes = Vec::new();
        for store in stores() {
            for name in [store.named("MANIFEST"), store.named(".log")].concat() {
                let bytes = &store.files[name];
                // A record's header is a checksum of four bytes, a length of two and a type.
                let next =
                    |at: &usize| Some(at + 7 + usize::from(u16::from_le_bytes(*bytes.get(at + 4..)?.first_chunk()?)));
                let ends = Vec::from_iter(std::iter::successors(Some(0), next));
                // The earlier records of a manifest create the families.
                for end in &ends[ends.len().saturating_sub(16)..] {
                    outcomes.push(store.check(name, Some(bytes[..*end].to_vec()), &format!("cut at byte {end}")));
                }
                assert_eq!(outcomes.last(), Some(&Ok(false)), "{}", store.history);
            }
        }
        assert_sound(&outcomes);
    }
}
