//! Keeps RocksDB from syncing a database in a directory whose durability the user has waived.

use std::path::Path;
use std::sync::LazyLock;

use librocksdb_sys::rocksdb_env_t;
use rocksdb::{Env, Options};

unsafe extern "C" {
    /// In `unsynced.cc`.
    safe fn keyless_unsynced_env() -> *mut rocksdb_env_t;
}

// SAFETY: the environment is new, and nothing else owns it.
static ENV: LazyLock<Env> = LazyLock::new(|| unsafe { Env::from_raw(keyless_unsynced_env()) });

pub(super) fn apply_waiver(options: &mut Options, path: &Path) {
    if keyless_durable::is_unsynced(path) {
        options.set_env(&ENV);
    }
}
