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
//! On regtest the file stays while the wallet is open, as a checkpoint: a backup with an id that the directory has too. A copy
//! made at any moment therefore holds the wallet. The checkpoint replaces directories that are damaged. A file without that id
//! was put there by the user, and replaces the directories in any case (ADR 10).
//!
//! A `wallet.dat` in any other format, such as Bitcoin Core's, is never replaced. Beside it the file is `keyless.dat`.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bitcoin::Network;
use keyless_cosigner::env::{Disk, Instant, entropy, open_when_free, sleep};
use keyless_cosigner::share::custody::{directory, names};
use keyless_durable as durable;
use keyless_signer::error::state::StateError;
use tss_wallet::WalletDb;
use tss_wallet::store::{StoreError, is_in_use};

use crate::storage::core_wallet::Format;
use crate::storage::disk::archive::{
    self, ArchiveError, CHECKPOINT_ID, FILE, FILE_BESIDE_CORE, FORMAT, Part, SEAL_KEY, Unpack,
};
use crate::storage::disk::intact;
use crate::storage::set_aside::SetAside;

/// The name of the file while the wallet is packed or unpacked.
pub(crate) const PART: &str = "wallet.dat.part";
/// Subdirectory of the wallets directory into which the unnamed wallet is unpacked.
pub(crate) const UNNAMED: &str = ".unnamed";
/// How long packing waits for the wallet's last user to release its database.
const PACK_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(1);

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
    Io {
        path: PathBuf,
        #[source]
        error: std::io::Error,
    },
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
    /// The wallet's file, used while it is closed. On regtest it is a checkpoint while the wallet is open.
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

    /// The directory that holds the file. It outlasts the unnamed wallet's own.
    fn base(&self) -> &Path {
        self.file.parent().unwrap_or(&self.dir)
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

    /// Whether the file is the checkpoint of the directories.
    pub fn has_checkpoint(&self) -> bool {
        fs::read(self.dir.join(CHECKPOINT_ID)).is_ok_and(|id| archive::checkpoint_id(&self.file) == Some(id))
    }

    /// Whether the user has put a file beside the directories of an open wallet.
    pub fn has_other_file(&self) -> bool {
        self.file.exists() && !self.has_checkpoint()
    }

    /// Replaces the file of an open wallet with a checkpoint.
    pub fn write_checkpoint(&self, mut parts: Vec<Part>) -> Result<(), ArchiveError> {
        let id_file = self.dir.join(CHECKPOINT_ID);
        if !self.has_checkpoint() {
            let id: [u8; 16] = entropy::bytes();
            durable::write(&id_file, &[&id]).map_err(archive::io(&id_file))?;
        }
        if let Some(own) = parts.first_mut() {
            own.set_checkpoint_id(fs::read(&id_file).map_err(archive::io(&id_file))?);
        }
        let part = self.part();
        durable::fill_and_rename(&part, &self.file, |file| archive::encode(&parts, file, &part))
            .map_err(archive::io(&self.file))
    }

    fn set_aside(&self, paths: &[PathBuf], why: &str) -> Result<(), ContainerError> {
        let base = self.base();
        if !paths.is_empty() {
            tracing::warn!("setting aside wallet files in {}: {why}", base.display());
        }
        let mut aside = SetAside::under(base);
        paths.iter().try_for_each(|path| aside.take(path).map(drop).map_err(io(path)))
    }

    /// Sets the unpacked files aside. The databases go before the marker, without which they would count as leftovers.
    fn set_directories_aside(&self, why: &str) -> Result<(), ContainerError> {
        let mut paths = archive::parts_in(&self.dir).map_err(io(&self.dir))?;
        paths.sort_by_key(|path| path.is_file());
        self.set_aside(&paths, why)
    }

    fn is_in_use(&self) -> bool {
        directory::is_ours(&self.dir) && is_in_use(&self.dir.join("db"))
    }

    /// Recovers from a crash during packing or unpacking.
    fn recover(&self) -> Result<(), ContainerError> {
        let part = self.part();
        if !part.exists() || self.is_in_use() {
            return Ok(());
        }
        if directory::is_complete(&self.dir) {
            return fs::remove_file(&part).map_err(io(&part));
        }
        // A copy may have caught it half written, or a snapshot may have brought another file.
        let is_newer = || self.has_checkpoint() && archive::read_parts(&part, Unpack::OpenClosed).is_ok();
        if self.file.exists() && !is_newer() {
            return self.set_aside(&[part], "the wallet's file takes precedence over an unfinished one");
        }
        durable::rename(&part, &self.file).map_err(io(&part))
    }

    /// Clears away the unpacked files beside a packed wallet, unless the database is in use.
    pub async fn clear(&self) -> Result<(), ContainerError> {
        if self.is_in_use() {
            return Err(ContainerError::InUse);
        }
        self.recover()?;
        if archive::checkpoint_id(&self.file).is_some() {
            self.set_directories_aside("they are incomplete, but may be newer than the wallet's file")?;
        }
        remove_parts(&self.dir).await
    }

    /// Unpacks the wallet into its directory if it is packed. Returns the databases that this has opened.
    pub async fn unpack(&self, network: Network) -> Result<Vec<Arc<WalletDb>>, ContainerError> {
        let is_regtest = network == Network::Regtest;
        let usual = self.file.with_file_name(FILE);
        if usual == self.file || !is_container(&usual).unwrap_or(false) {
            return self.unpack_file(is_regtest).await;
        }
        if !is_regtest || self.is_in_use() {
            return Err(ContainerError::TwoFiles(self.file.clone()));
        }
        archive::read_parts(&usual, Unpack::OpenClosed)?;
        self.set_aside(std::slice::from_ref(&self.file), "a Keyless wallet has replaced Bitcoin Core's wallet.dat")?;
        Self { file: usual, ..self.clone() }.unpack_file(is_regtest).await
    }

    async fn unpack_file(&self, is_regtest: bool) -> Result<Vec<Arc<WalletDb>>, ContainerError> {
        self.recover()?;
        if directory::is_complete(&self.dir)
            && let Some(databases) = self.keep_directories(is_regtest)?
        {
            return Ok(databases);
        }
        if !is_container(&self.file).map_err(io(&self.file))? {
            return Ok(Vec::new());
        }
        let parts = archive::read_parts(&self.file, Unpack::OpenClosed)?;
        self.clear().await?;
        let databases = match archive::write_parts(&parts, &self.dir) {
            Ok(databases) => databases,
            Err(error) => {
                self.clear().await?;
                return Err(error.into());
            }
        };
        if is_regtest {
            directory::set_complete(&self.dir)?;
            if self.write_checkpoint(parts).is_ok() {
                return Ok(databases);
            }
            // The wallet works without one. The loaded wallet tries again, and reports the error.
        }
        let part = self.part();
        durable::rename(&self.file, &part).map_err(io(&part))?;
        directory::set_complete(&self.dir)?;
        fs::remove_file(&part).map_err(io(&part))?;
        Ok(databases)
    }

    /// Decides between complete directories and the file. Returns the databases that this has opened, or `None` after setting
    /// the directories aside.
    fn keep_directories(&self, is_regtest: bool) -> Result<Option<Vec<Arc<WalletDb>>>, ContainerError> {
        let is_share = directory::is_ours(&self.dir)
            && !archive::is_self_contained(&self.dir)
            && !self.dir.join(CHECKPOINT_ID).is_file();
        if !is_share {
            // git, zip files and Kubernetes' `fsGroup` change the modes.
            for (_, dir) in archive::part_dirs(&self.dir).map_err(io(&self.dir))? {
                for key in ["identity", SEAL_KEY].map(|name| dir.join(name)) {
                    durable::make_private(&key).map_err(io(&key))?;
                }
            }
        }
        if !is_regtest || is_share || self.is_in_use() {
            return if self.has_other_file() {
                Err(ContainerError::Both(self.file.clone()))
            } else {
                Ok(Some(Vec::new()))
            };
        }
        let parts = archive::read_parts(&self.file, Unpack::OpenClosed);
        if self.has_other_file() {
            parts?;
            self.set_directories_aside("another wallet file was put beside a wallet that was not closed")?;
            return Ok(None);
        }
        let Ok(checkpoint) = parts else { return Ok(Some(Vec::new())) };
        let databases = intact::open(&self.dir, &checkpoint, SetAside::under(self.base()))?;
        if databases.is_none() {
            self.set_directories_aside("some are missing or damaged, so the wallet returns to its checkpoint")?;
        }
        Ok(databases)
    }

    /// Packs a closed wallet into its file. `still_open` spares reopening its databases, which are closed if this succeeds.
    /// Waits briefly for their other users to release them; on timeout the wallet stays a directory.
    pub async fn pack(&self, still_open: &[Arc<WalletDb>]) -> Result<(), ContainerError> {
        if !directory::is_complete(&self.dir) || !archive::is_self_contained(&self.dir) {
            return Ok(());
        }
        let dirs = archive::part_dirs(&self.dir).map_err(io(&self.dir))?;
        let mut open = Vec::with_capacity(dirs.len());
        let deadline = Instant::now() + PACK_TIMEOUT;
        for (name, dir) in dirs {
            let db = take_over(&dir.join("db"), still_open, deadline).await?;
            open.push((name, dir, db));
        }
        let parts = open
            .iter()
            .map(|(name, dir, db)| archive::read_part(dir, name, db, &archive::Edits::NONE))
            .collect::<Result<Vec<_>, _>>()?;
        let part = self.part();
        durable::write_with(&part, |file| archive::encode(&parts, file, &part)).map_err(io(&part))?;
        if self.has_other_file() {
            self.set_aside(std::slice::from_ref(&self.file), "a file was put there while the wallet was loaded")?;
        }
        // From here on the file is authoritative.
        directory::unset_complete(&self.dir)?;
        durable::rename(&part, &self.file).map_err(io(&part))?;
        discard(&self.dir, Vec::from_iter(open.iter().map(|(.., db)| db.as_ref())))?;
        remove_parts(&self.dir).await
    }
}

/// The database at a path, once nobody else can write to it.
async fn take_over(path: &Path, open: &[Arc<WalletDb>], deadline: Instant) -> Result<Arc<WalletDb>, ContainerError> {
    let Some(db) = open.iter().find(|db| db.is_at(path)) else {
        return Ok(open_when_free(&Disk, path, deadline.saturating_duration_since(Instant::now())).await?);
    };
    while Arc::strong_count(db) > 1 {
        if Instant::now() >= deadline {
            return Err(ContainerError::InUse);
        }
        sleep(RELEASE_POLL_INTERVAL).await;
    }
    // The files of a damaged database must stay.
    db.recover()?;
    Ok(Arc::clone(db))
}

/// Closes the databases of a packed wallet and deletes their directories, side by side, since that takes longer than the packing.
/// What it cannot delete is left to [`remove_parts`], which reports the error.
fn discard(dir: &Path, databases: Vec<&WalletDb>) -> Result<(), ContainerError> {
    // `parts_in` leaves out a directory that holds another wallet, which must not be deleted.
    let parts = archive::parts_in(dir);
    let part_of = |db: &WalletDb| parts.iter().flatten().find(|part| db.path().starts_with(part));

    std::thread::scope(|scope| {
        for db in databases {
            scope.spawn(move || {
                db.close_without_flush();
                if let Some(part) = part_of(db) {
                    let _ = fs::remove_dir_all(part);
                }
            });
        }
    });
    parts.map(drop).map_err(io(dir))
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
