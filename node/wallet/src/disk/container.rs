//! A closed wallet stored as a single file, `wallet.dat`.
//!
//! This applies to self-contained wallets: those with embedded co-signers and those without keys. A networked member's
//! share stays a directory, because it is bound to its node. Opening unpacks the file next to itself and closing packs
//! it again, in the `backupwallet` format. After a crash, the unpacked directories are the wallet.
//!
//! The `complete` marker in the directory decides which form is authoritative: the directory if the marker exists,
//! otherwise the file. `wallet.dat.part` exists during a transition. Without the marker it is the wallet; with the
//! marker it is a leftover.
//!
//! A `wallet.dat` in any other format, such as Bitcoin Core's, is never replaced. Beside it the file is `keyless.dat`.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use keyless_cosigner::env::{Disk, Instant, open_when_free};
use keyless_cosigner::error::state::StateError;
use keyless_cosigner::share::{directory, names};
use tss_wallet::WalletDb;
use tss_wallet::store::StoreError;

use crate::core_wallet::Format;
use crate::disk::archive::{self, ArchiveError, FILE, FILE_BESIDE_CORE, FORMAT};
use crate::durable;

/// The name of the file while the wallet is packed or unpacked.
pub(crate) const PART: &str = "wallet.dat.part";
/// Subdirectory of the wallets directory into which the unnamed wallet is unpacked.
pub(crate) const UNNAMED: &str = ".unnamed";
/// How long packing waits for the wallet's last user to release its database.
const PACK_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a wallet was not unpacked or packed.
#[derive(Debug, thiserror::Error)]
pub enum ContainerError {
    /// Core's text, which names Core's database.
    #[error(
        "SQLiteDatabase: Unable to obtain an exclusive lock on the database, is it being used by another instance of \
         Bitcoin Core?"
    )]
    InUse,
    #[error(
        "{0} is next to the directories of a wallet that was not closed. The directories hold the newer state. Move \
         either the file or the directories away."
    )]
    Both(PathBuf),
    #[error("{0} and the wallet.dat beside it are both Keyless wallets. Move one of the two away.")]
    TwoFiles(PathBuf),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Store(StoreError),
    #[error(transparent)]
    Holding(#[from] StateError),
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: std::io::Error },
}

impl From<StoreError> for ContainerError {
    fn from(error: StoreError) -> Self {
        if let StoreError::InUse(_) = error { Self::InUse } else { Self::Store(error) }
    }
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> ContainerError + '_ {
    |error| ContainerError::Io { path: path.to_owned(), error }
}

/// Whether a file is a closed wallet or a backup, of any format version.
pub(crate) fn is_container(file: &Path) -> std::io::Result<bool> {
    let mut start = vec![0; FORMAT.tag().len()];
    let mut file = match fs::File::open(file) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    match file.read_exact(&mut start) {
        Ok(()) => Ok(FORMAT.parse(&start).is_some()),
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

/// The `wallet.dat` of a directory, unless Keyless wrote it.
fn foreign_file(dir: &Path) -> Option<PathBuf> {
    Some(dir.join(FILE)).filter(|file| file.is_file() && !is_container(file).unwrap_or(false))
}

/// Whether a name is a path that stands for a networked member's share, which is not stored at that path.
pub(crate) fn is_share_by_path(wallets: &Path, name: &str) -> bool {
    names::is_path(name) && names::share_dir(wallets, name).is_dir()
}

/// A wallet's location on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Location {
    /// The wallet's directory, used while it is open or if it is never packed.
    pub dir: PathBuf,
    /// The wallet's file, used while it is closed.
    pub file: PathBuf,
    /// A file in the wallet's place that Keyless did not write.
    foreign: Option<PathBuf>,
}

impl Location {
    /// The location of a wallet under the wallets directory. `name` may also be an absolute path.
    pub fn of(wallets: &Path, name: &str) -> Self {
        if is_share_by_path(wallets, name) {
            return Self::of_share_by_path(wallets, name);
        }
        let dir = wallets.join(name);
        let (usual, beside_core) = (dir.join(FILE), dir.join(FILE_BESIDE_CORE));
        // The name of a legacy wallet can be that of its file.
        let foreign = if Format::of(&dir) == Some(Format::Berkeley) { Some(dir.clone()) } else { foreign_file(&dir) };
        let file = if foreign.is_some() || beside_core.is_file() { beside_core } else { usual };
        Self { dir: if name.is_empty() { wallets.join(UNNAMED) } else { dir }, file, foreign }
    }

    /// The location of a networked member's share whose name is a path. Nothing is written at that path, but Bitcoin Core's
    /// wallet may be there, as the source of a migration.
    pub fn of_share_by_path(wallets: &Path, name: &str) -> Self {
        let dir = names::share_dir(wallets, name);
        Self { file: dir.join(FILE), dir, foreign: foreign_file(&wallets.join(name)) }
    }

    /// Bitcoin Core's wallet at this location. It may be damaged beyond recognition.
    pub fn core_file(&self) -> Option<&Path> {
        self.foreign.as_deref()
    }

    fn part(&self) -> PathBuf {
        self.file.with_file_name(PART)
    }

    /// Whether wallet data exists here, complete or not.
    pub fn is_taken(&self) -> bool {
        self.foreign.is_some() || self.has_own_data()
    }

    /// Whether a complete Keyless wallet exists here, open or closed.
    pub fn has_wallet(&self) -> bool {
        directory::is_complete(&self.dir) || self.is_packed()
    }

    /// Whether data of a Keyless wallet exists here, complete or not.
    pub fn has_own_data(&self) -> bool {
        self.file.symlink_metadata().is_ok() || self.part().exists() || directory::is_ours(&self.dir)
    }

    /// Whether this location holds a closed wallet packed into a file.
    pub fn is_packed(&self) -> bool {
        !directory::is_complete(&self.dir) && (self.part().exists() || is_container(&self.file).unwrap_or(false))
    }

    /// Recovers from a crash during packing or unpacking.
    async fn recover(&self) -> Result<(), ContainerError> {
        let part = self.part();
        if !part.exists() {
            return Ok(());
        }
        if directory::is_complete(&self.dir) {
            return fs::remove_file(&part).map_err(io(&part));
        }
        self.clear().await?;
        durable::rename(&part, &self.file).map_err(io(&part))
    }

    /// Removes the unpacked files, unless the database is in use.
    async fn clear(&self) -> Result<(), ContainerError> {
        // Any other error comes from a database that a crash left half removed or half written.
        if directory::is_ours(&self.dir) && matches!(WalletDb::open(&self.dir.join("db")), Err(StoreError::InUse(_))) {
            return Err(ContainerError::InUse);
        }
        remove_parts(&self.dir).await
    }

    /// Unpacks the wallet into its directory if it is packed. Returns the databases that this has opened.
    pub async fn unpack(&self) -> Result<Vec<Arc<WalletDb>>, ContainerError> {
        let usual = self.file.with_file_name(FILE);
        if usual != self.file && is_container(&usual).unwrap_or(false) {
            return Err(ContainerError::TwoFiles(self.file.clone()));
        }
        self.recover().await?;
        if directory::is_complete(&self.dir) {
            // No file should exist: a networked member's share has none, and a wallet that was not closed had its file
            // removed when it was opened.
            return if self.file.exists() { Err(ContainerError::Both(self.file.clone())) } else { Ok(Vec::new()) };
        }
        if !is_container(&self.file).map_err(io(&self.file))? {
            return Ok(Vec::new());
        }
        self.clear().await?;
        let databases = match archive::unpack(&self.file, &self.dir, archive::Unpack::OpenClosed) {
            Ok(databases) => databases,
            Err(error) => {
                self.clear().await?;
                return Err(error.into());
            }
        };
        let part = self.part();
        durable::rename(&self.file, &part).map_err(io(&part))?;
        directory::set_complete(&self.dir)?;
        fs::remove_file(&part).map_err(io(&part))?;
        Ok(databases)
    }

    /// Packs a closed wallet into its file. Waits briefly for the last user to release the database; on timeout the
    /// wallet stays a directory.
    pub async fn pack(&self) -> Result<(), ContainerError> {
        if !directory::is_complete(&self.dir) || !archive::is_self_contained(&self.dir) {
            return Ok(());
        }
        let dirs = archive::part_dirs(&self.dir).map_err(io(&self.dir))?;
        let mut open = Vec::with_capacity(dirs.len());
        let deadline = Instant::now() + PACK_TIMEOUT;
        for (name, dir) in dirs {
            let db = open_when_free(&Disk, &dir.join("db"), deadline.saturating_duration_since(Instant::now())).await?;
            open.push((name, dir, db));
        }
        let parts =
            open.iter().map(|(name, dir, db)| archive::read_part(dir, name, db)).collect::<Result<Vec<_>, _>>()?;
        let part = self.part();
        durable::write(&part, &[&archive::encode(parts)?]).map_err(io(&part))?;
        // From here on the file is authoritative.
        directory::unset_complete(&self.dir)?;
        durable::rename(&part, &self.file).map_err(io(&part))?;
        drop(open);
        remove_parts(&self.dir).await
    }
}

/// Removes the files that unpacking creates, and the directory itself if it is the unnamed wallet's.
async fn remove_parts(dir: &Path) -> Result<(), ContainerError> {
    for path in archive::parts_in(dir).map_err(io(dir))? {
        archive::remove(&path).await.map_err(io(&path))?;
    }
    if dir.file_name().is_some_and(|name| name == UNNAMED) && dir.exists() {
        fs::remove_dir(dir).map_err(io(dir))?;
    }
    Ok(())
}
