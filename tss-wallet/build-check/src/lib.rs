//! Support for the build scripts that compile RocksDB and Bitcoin Core.
//!
//! This crate's `build.rs` fails the build with the package to install when a build tool is missing, and fails a build of
//! the node on any system but Linux. Cargo starts the units with the most dependents first, so as a build dependency the
//! check runs before RocksDB's build script, whose errors name no package.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, io};

/// The folder in which a C++ library is compiled, locked against other builds.
pub struct NativeDir {
    path: PathBuf,
    _lock: File,
}

impl NativeDir {
    /// Creates and locks the folder of `library`.
    ///
    /// Clippy and each set of features get an `OUT_DIR` of their own, and Cargo promises nothing about the folders above it.
    /// So they share a library only if `KEYLESS_NATIVE_DIR` names a place, as `.cargo/config.toml` does.
    pub fn open(library: &str) -> io::Result<Self> {
        let parent = match env::var_os("KEYLESS_NATIVE_DIR") {
            Some(shared) => Path::new(&shared).join(from_cargo("TARGET")?).join(from_cargo("PROFILE")?),
            None => from_cargo("OUT_DIR")?,
        };
        Self::at(parent.join(library))
    }

    /// Creates and locks a folder that the user has named.
    pub fn at(path: PathBuf) -> io::Result<Self> {
        if !path.is_absolute() {
            return Err(io::Error::other(format!("cannot build in {}: name an absolute path", path.display())));
        }
        fs::create_dir_all(&path)?;

        let lock_path = path.join("build.lock");
        let lock = File::options().create(true).append(true).open(&lock_path)?;
        lock.lock()?;

        // The file never looks new, so Cargo runs the script again only if the folder was deleted.
        if lock.set_modified(SystemTime::UNIX_EPOCH).is_ok() {
            println!("cargo::rerun-if-changed={}", lock_path.display());
        }
        Ok(Self { path, _lock: lock })
    }

    /// The folder's absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn from_cargo(variable: &str) -> io::Result<PathBuf> {
    env::var_os(variable).map(PathBuf::from).ok_or_else(|| io::Error::other(format!("{variable} is not set")))
}
