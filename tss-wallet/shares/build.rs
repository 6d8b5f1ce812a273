//! Compiles the RocksDB that `librocksdb-sys` vendors, many files to a unit, if `.cargo/config.toml` asks for it.
//!
//! The build script of `librocksdb-sys` compiles each of 340 files alone, which takes five times as long. It does the work
//! wherever that configuration is not read: under `cargo install --git`, and when another project depends on this crate.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    #[cfg(feature = "store")]
    if std::env::var("ROCKSDB_LIB_DIR").is_ok_and(|value| value == "built-by-tss-wallet") {
        rocksdb::build()?;
    }
    #[cfg(feature = "store")]
    rocksdb::build_file_system()?;
    Ok(())
}

#[cfg(feature = "store")]
mod rocksdb {
    use std::path::{Path, PathBuf};
    use std::{env, fs};

    use keyless_build_check::{NativeDir, compiler_input};

    type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

    /// As `librocksdb-sys` defines them for Linux with the feature `lz4`.
    const DEFINES: [&str; 11] = [
        "NDEBUG",
        "LZ4",
        "OS_LINUX",
        "ROCKSDB_PLATFORM_POSIX",
        "ROCKSDB_LIB_IO_POSIX",
        "ROCKSDB_SCHED_GETCPU_PRESENT",
        "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
        "ROCKSDB_FALLOCATE_PRESENT",
        "ROCKSDB_RANGESYNC_PRESENT",
        "HAVE_UINT128_EXTENSION",
        "HAVE_ALIGNED_NEW",
    ];

    /// Only C functions that the store never calls refer to these, and the linker drops those functions.
    const UNUSED: [&str; 9] = [
        "utilities/backup/",
        "utilities/blob_db/",
        "utilities/cache_dump_load",
        "utilities/checkpoint/",
        "utilities/option_change_migration/",
        "utilities/persistent_cache/",
        "utilities/simulator_cache/",
        "utilities/sorted_run_builder/",
        "utilities/transactions/",
    ];

    /// The database itself needs this one.
    const NEEDED: &str = "utilities/transactions/snapshot_checker.cc";

    /// Each opening writes the options of all column families to a file, and parses it again to check it. That is a third of the
    /// time to create a database. Only RocksDB's own tools read the file, and no setting turns it off, so the call is left out.
    const OPENING: &str = "db/db_impl/db_impl_open.cc";
    const WRITE_OPTIONS_FILE: &str = "impl->WriteOptionsFile(write_options, true /*db_mutex_already_held*/)";

    pub fn build() -> Result<()> {
        let source = PathBuf::from(env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?);
        // With -Og, which compiles as fast as -O0, most of a unit's time goes to its headers, so larger units pay.
        let is_release = env::var("PROFILE")? == "release";
        let (opt_level, unit_bytes, left_out): (_, _, &[&str]) =
            if is_release { ("2", 250_000, &[]) } else { ("g", 1_800_000, &UNUSED) };
        let mut compiler = compiler(&source)?;
        if !is_release {
            // -Og cannot do the inlining that xxHash otherwise demands.
            compiler.define("XXH_NO_INLINE_HINTS", "1");
        }

        let native = NativeDir::open("rocksdb")?;
        let directory = native.path();
        native.follow(&[
            format!("{} -O{opt_level} {DEFINES:?} {left_out:?} {WRITE_OPTIONS_FILE}", source.display()),
            compiler_input(compiler.try_get_compiler()?.path(), "CXXFLAGS")?,
        ])?;

        // The archive is written in several steps, so it does not show that the build has ended.
        let complete = directory.join("complete");
        if !complete.exists() {
            let units = write_units(&source, directory, unit_bytes, left_out)?;
            compiler.opt_level_str(opt_level).files(units).out_dir(directory).try_compile("rocksdb")?;
            fs::write(complete, "")?;
        }

        // `librocksdb-sys` names the library to the linker.
        println!("cargo::rustc-link-search=native={}", directory.display());
        // It comes last there, after LZ4, and GNU ld never returns to an archive. Only x86-64 has another default linker.
        println!("cargo::rustc-link-lib=static:-bundle,+whole-archive=lz4");
        Ok(())
    }

    /// Compiles our file system for RocksDB, whoever compiles the rest.
    pub fn build_file_system() -> Result<()> {
        const FILE: &str = "src/store/file_system.cc";
        println!("cargo::rerun-if-changed={FILE}");
        let source = PathBuf::from(env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?);
        Ok(compiler(&source)?.cargo_metadata(true).file(FILE).try_compile("keyless_file_system")?)
    }

    /// Writes files that each include about `unit_bytes` of RocksDB's source.
    fn write_units(source: &Path, directory: &Path, unit_bytes: u64, left_out: &[&str]) -> Result<Vec<PathBuf>> {
        let mut texts = Vec::new();
        let mut text = format!("#include \"{}\"\n", source.join("build_version.cc").display());
        let mut bytes = 0;
        let list = fs::read_to_string(source.join("rocksdb_lib_sources.txt"))?;
        for file in list.split_whitespace().filter(|file| !file.contains("build_version")) {
            if file != NEEDED && left_out.iter().any(|prefix| file.starts_with(prefix)) {
                continue;
            }
            if bytes >= unit_bytes {
                texts.push(std::mem::take(&mut text));
                bytes = 0;
            }
            text +=
                &if file == OPENING { opening_without_options_file(source)? } else { format!("#include \"{file}\"\n") };
            bytes += fs::metadata(source.join("rocksdb").join(file))?.len();
        }
        texts.push(text);
        let write = |(number, text)| {
            let unit = directory.join(format!("unit{number}.cc"));
            fs::write(&unit, text)?;
            Ok(unit)
        };
        texts.into_iter().enumerate().map(write).collect()
    }

    fn opening_without_options_file(source: &Path) -> Result<String> {
        let text = fs::read_to_string(source.join("rocksdb").join(OPENING))?;
        if text.matches(WRITE_OPTIONS_FILE).count() != 1 {
            return Err(format!("RocksDB has changed {OPENING}. Update WRITE_OPTIONS_FILE in {}.", file!()).into());
        }
        Ok(text.replace(WRITE_OPTIONS_FILE, "Status::OK()"))
    }

    fn compiler(source: &Path) -> Result<cc::Build> {
        let mut build = cc::Build::new();
        build
            .cpp(true)
            .std("c++20")
            .debug(false)
            .warnings(false)
            .cargo_metadata(false)
            .flags(["-w", "-include", "cstdint"]);
        // Makes GCC collect its own garbage less often.
        build.flag("--param=ggc-min-heapsize=1000000");
        build.includes([&source.join("rocksdb"), &source.join("rocksdb/include"), source]);
        build.include(env::var("DEP_LZ4_INCLUDE")?);
        for name in DEFINES {
            build.define(name, "1");
        }
        Ok(build)
    }
}
