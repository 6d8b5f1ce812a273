//! RocksDB's options for wallet databases. A node may have hundreds open, and most hold a few kilobytes (ADR 3).

use std::path::Path;
use std::sync::LazyLock;

use rocksdb::{BlockBasedOptions, Cache, DBRecoveryMode, InfoLogger, LogLevel, Options};

/// The size of a column family's memtable. Memory is taken only as it fills.
const WRITE_BUFFER_BYTES: usize = 2 << 20;
/// RocksDB keeps ten fewer table files open than this.
const MAX_OPEN_FILES: i32 = 32;
/// A database that is larger when it is opened keeps more files open, since reopening a large file reads its whole index.
const LARGE_BYTES: u64 = 16 << 20;
const MAX_OPEN_FILES_OF_LARGE: i32 = 256;
/// The size of a full table file.
const TABLE_BYTES: u64 = 256 << 20;
/// The size of the level that is rewritten for every four memtables.
const BASE_LEVEL_BYTES: u64 = 32 << 20;
/// Most lookups of a new address or transaction find nothing, which the filter tells without a read.
const FILTER_BITS_PER_KEY: f64 = 10.0;
/// The format of table files that release 0.2.0 writes. RocksDB's default rises with its version, and an older RocksDB
/// refuses a newer format.
const TABLE_FORMAT_VERSION: i32 = 7;

/// One cache for all databases. By default, each column family has 32 MiB of its own.
static BLOCK_CACHE: LazyLock<Cache> = LazyLock::new(|| Cache::new_lru_cache(8 << 20));

pub(super) fn database(path: &Path, mode: DBRecoveryMode) -> Result<Options, rocksdb::Error> {
    let is_new = !path.join("CURRENT").exists();
    let without_setters = [
        // Preallocation reserves 6 MB for the manifest and the log.
        "allow_fallocate=false",
        // The manifest has the database's ID too.
        "write_identity_file=false",
        // A creation would otherwise replace the manifest that it has just written and synced.
        &format!("reuse_manifest_on_open={is_new}"),
    ];
    let mut options = Options::default().get_options_from_string(without_setters.join(";"))?;
    options.set_env(super::file_system::env_of(path));
    options.set_max_open_files(if is_large(path) { MAX_OPEN_FILES_OF_LARGE } else { MAX_OPEN_FILES });
    // The limit is applied to each shard, rounded up.
    options.set_table_cache_num_shard_bits(0);
    // The default starts 15 threads for each column family, at each opening.
    options.set_max_file_opening_threads(1);
    // The log and the manifest each keep such a buffer.
    options.set_writable_file_max_buffer_size(16 << 10);
    options.increase_parallelism(1);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    // Instead of a file `LOG`, which begins with 128 kB of options.
    let name = path.display().to_string();
    let log = move |level, line: &str| {
        // The logger's own level does not hold back the options.
        if matches!(level, LogLevel::Warn | LogLevel::Error | LogLevel::Fatal) {
            tracing::warn!(database = name, "RocksDB: {line}");
        }
    };
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, log));
    options.set_wal_recovery_mode(mode);
    // Without the log, the table files must hold a prefix of all writes. Otherwise their sequence number proves nothing.
    options.set_atomic_flush(true);
    Ok(options)
}

fn is_large(path: &Path) -> bool {
    let files = path.read_dir().into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum::<u64>() > LARGE_BYTES
}

pub(super) fn column_family() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&BLOCK_CACHE);
    column_family_with(table)
}

/// For checking the files. The cache keeps a file's blocks after its database has closed, also for copies of the file.
pub(super) fn uncached_column_family() -> Options {
    let mut table = BlockBasedOptions::default();
    table.disable_cache();
    column_family_with(table)
}

fn column_family_with(mut table: BlockBasedOptions) -> Options {
    table.set_format_version(TABLE_FORMAT_VERSION);
    table.set_bloom_filter(FILTER_BITS_PER_KEY, false);
    let mut options = Options::default();
    options.set_target_file_size_base(TABLE_BYTES);
    options.set_max_bytes_for_level_base(BASE_LEVEL_BYTES);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options
}
