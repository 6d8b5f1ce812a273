//! Backups of a loaded wallet (`backupwallet`), and its export as a watch-only wallet.
//!
//! Owns the record of the last backup. The file format is in [`crate::disk::archive`].

pub(crate) mod automatic;
mod balance;
pub(crate) mod checkpoint;
mod encrypted;
mod exposed;
mod file_names;
pub(crate) mod key_changes;
pub(crate) mod last_backup;
mod mounted;
pub(crate) mod paper;
mod read_back;
pub(crate) mod sets;
pub(crate) mod target;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keyless_cosigner::env::Environment;
use keyless_cosigner::error::state::StateError;
use keyless_cosigner::protocol::reshare;
use keyless_cosigner::protocol::warnings::publish_copies;
use keyless_cosigner::schema::keys::{
    ENCRYPTED_BACKUP, LOG_INDEX_OMITTED, LOG_INDEX_PREFIX, SCHEDULED_FULL_POLICY, SCHEDULED_POLICY,
};
use keyless_cosigner::share::directory;
use keyless_durable as durable;
use keyless_rpc::wallet::backend::BackupStatus;
use tss_wallet::wallet::storage::StorageError;
use tss_wallet::{Family, ShareStore};

use crate::backup::last_backup::BackupStamp;
use crate::chain_sync::warning;
use crate::disk::archive::{self, ArchiveError, Edits, FILE, FILE_BESIDE_CORE, Part, SEAL_KEY};
use crate::disk::container::{self, PART};
use crate::disk::without_keys::{CreateDirError, create_dir_without_keys};
use crate::ledger::SharedLedger;
use crate::node_files::NodeFiles;
use crate::options::WalletOptions;
use crate::quorum::{Keys, Quorum, QuorumAccess};

/// Why a backup was not written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("it is the wallet's own file")]
    WalletFile,
    #[error("{0} is one of this node's own files. Choose another destination")]
    NodeFile(PathBuf),
    #[error("This node's cosigner_seal_key does not open its share, so a backup could not be restored: {0}")]
    WrongSealKey(StateError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Ledger(#[from] StorageError),
    #[error(transparent)]
    Share(#[from] StateError),
}

/// Why a watch-only wallet was not written.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("Error: Could not create file '{0}'")]
    CreateFile(PathBuf),
    #[error(transparent)]
    Scratch(#[from] CreateDirError),
    #[error(transparent)]
    Ledger(#[from] tss_wallet::wallet::export::ExportError),
    #[error("Error: Failed to create new watchonly wallet. {0}")]
    Archive(#[from] ArchiveError),
    #[error("Error: Failed to create new watchonly wallet. {0}")]
    Io(#[from] std::io::Error),
}

/// Writes backups of one wallet.
pub(crate) struct Backup {
    ledger: Arc<SharedLedger>,
    quorum: Arc<QuorumAccess>,
    options: Arc<WalletOptions>,
    env: Environment,
}

impl Backup {
    pub(crate) fn new(
        ledger: Arc<SharedLedger>,
        quorum: Arc<QuorumAccess>,
        options: Arc<WalletOptions>,
        env: Environment,
    ) -> Self {
        Self { ledger, quorum, options, env }
    }

    /// Writes a backup of the wallet, replacing the destination file. Logs a failure.
    pub(crate) fn write(&self, destination: &Path) -> Result<(), BackupError> {
        self.try_write(destination)
            .inspect_err(|error| tracing::error!(wallet = self.ledger.name(), %error, "the wallet could not be copied"))
    }

    /// Compares the last backup with the share in use. `None` for a wallet without keys.
    pub(crate) fn status(&self) -> Option<BackupStatus> {
        self.quorum.keys().map(|keys| last_backup::status(&keys.share_state))
    }

    fn try_write(&self, destination: &Path) -> Result<(), BackupError> {
        let location = self.options.location(self.ledger.name());
        if is_same(destination, &location.file) {
            return Err(BackupError::WalletFile);
        }
        ensure_overwritable(destination, &self.options.files, [self.options.wallets_dir(), &location.dir])?;
        // The backup is valid even if it cannot be recorded on the wallet's own disk.
        if let Some(Err(error)) = self.copy(destination, destination)?.map(|stamp| stamp.record(self.ledger.db())) {
            tracing::warn!(wallet = self.ledger.name(), %error, "the backup was written, but could not be recorded");
        }
        if let Some(Keys { quorum, share_state }) = &self.quorum.keys() {
            publish_copies(quorum.core().publishing(), share_state);
        }
        Ok(())
    }

    /// Writes `file` without recording it as the last backup. The audit log names `destination`, where it will end up.
    fn copy(&self, file: &Path, destination: &Path) -> Result<Option<BackupStamp>, BackupError> {
        let location = self.options.location(self.ledger.name());
        let keys = self.quorum.keys();
        let own_seal = match &keys {
            Some(Keys { quorum: Quorum::Network(_), share_state }) if !share_state.secret().is_encrypted() => {
                share_state.secret().check_key_file().map_err(BackupError::WrongSealKey)?;
                let path = self.options.files.seal_key();
                Some((SEAL_KEY.to_owned(), fs::read(&path).map_err(archive::io(&path))?))
            }
            _ => None,
        };
        // Record the backup in the audit log: anyone with the file can act as this member.
        if let Some(Keys { quorum, share_state }) = &keys {
            reshare::note(
                quorum.core().chain().as_ref(),
                share_state,
                "copied",
                format!("to {}", destination.display()),
            );
            share_state.enforcer().sync()?;
        }
        // Taken first: if the share changes during the backup, the backup counts as outdated.
        let stamp = keys.as_ref().map(|keys| BackupStamp::of(&keys.share_state)).transpose()?;
        let mut parts = self.read(&location.dir, keys.as_ref(), stamp.as_ref())?;
        if let Some(own) = parts.first_mut() {
            own.files.extend(own_seal);
        }
        durable::replace_with(file, |out| archive::encode(&parts, out, file)).map_err(archive::io(file))?;
        Ok(stamp)
    }

    /// Reads the wallet's own directory, then those of its embedded co-signers.
    fn read(&self, dir: &Path, keys: Option<&Keys>, stamp: Option<&BackupStamp>) -> Result<Vec<Part>, BackupError> {
        let is_share = matches!(keys, Some(Keys { quorum: Quorum::Network(_), .. }));
        let is_omitted = if is_share { is_omitted_from_share } else { is_omitted };
        // Store the wallet's current tip, so that the backup can be restored on a node that has pruned earlier blocks.
        // The locks keep a block from arriving between reading the rows and the tip, and a signing commitment from
        // being made between reading the share and the policy enforcer's state.
        let own = {
            let wallet = self.ledger.lock();
            let mut rows = Vec::from_iter(stamp.map(BackupStamp::row));
            let best = wallet.tip_row()?;
            rows.extend(best.value.map(|value| (best.table.into(), best.key, value)));
            // A balance that may be too low would hide a shortfall. A restored wallet then passes on its own backup's row.
            if let Some((keys, tip)) = keys.zip(wallet.tip()).filter(|_| warning::of(&wallet).is_none()) {
                let row =
                    balance::encode(tip.height, keys.quorum.core().chain().now(), &wallet.balances(0, false, true));
                rows.push((Family::Meta, balance::KEY.to_vec(), row.map_err(|_| ArchiveError::Damaged)?));
            }
            // The index of the replicated facts is half as large as they are, and loading the wallet rebuilds it.
            let skipped = keys.map(|_| (Family::Claims, LOG_INDEX_PREFIX));
            rows.extend(skipped.map(|_| (Family::Claims, LOG_INDEX_OMITTED.to_vec(), Vec::new())));
            let edits = Edits { is_omitted, skipped, rows };
            let read = || archive::read_part(dir, "", self.ledger.db(), &edits);
            match keys {
                Some(keys) => keys.share_state.enforcer().with_writes_paused(read)?,
                None => read()?,
            }
        };
        let mut parts = vec![own];
        let edits = Edits { is_omitted, ..Edits::NONE };
        if let Some(Keys { quorum: Quorum::Embedded(embedded), .. }) = keys {
            for share_state in embedded.other_states() {
                let name = share_state.dir().file_name().map(|name| name.to_string_lossy().into_owned());
                let read =
                    || archive::read_part(share_state.dir(), &name.unwrap_or_default(), share_state.db(), &edits);
                parts.push(share_state.enforcer().with_writes_paused(read)?);
            }
        }
        Ok(parts)
    }

    /// Writes a watch-only wallet for the same addresses. The destination must not exist.
    pub(crate) async fn export(&self, destination: &Path) -> Result<(), ExportError> {
        let not_created = |error: std::io::Error| {
            tracing::error!(wallet = self.ledger.name(), %error, "the watch-only wallet could not be written");
            ExportError::CreateFile(destination.to_owned())
        };
        fs::OpenOptions::new().write(true).create_new(true).open(destination).map_err(not_created)?;
        let written = self.write_watch_only(destination).await;
        if written.is_err()
            && let Err(error) = fs::remove_file(destination)
        {
            tracing::warn!(wallet = self.ledger.name(), %error, "a file that was not finished could not be removed");
        }
        written
    }

    async fn write_watch_only(&self, destination: &Path) -> Result<(), ExportError> {
        // Build the wallet in a scratch directory, which the next start clears after a crash.
        let dir = self.options.files.new_scratch_dir();
        let db = create_dir_without_keys(self.env.store.as_ref(), &dir)?;
        self.ledger.lock().export_watch_only(Box::new(Arc::clone(&db)))?;
        let parts = [archive::read_part(&dir, "", &db, &Edits::NONE)?];
        durable::replace_with(destination, |file| archive::encode(&parts, file, destination))?;
        drop(db);
        Ok(archive::remove(&dir).await?)
    }
}

/// The operator may yet cancel a scheduled loosening, and a restore must not bring it back. The record of the last
/// encrypted backup names a file of the old machine.
fn is_omitted(family: Family, key: &[u8]) -> bool {
    family == Family::Claims && [SCHEDULED_POLICY, SCHEDULED_FULL_POLICY, ENCRYPTED_BACKUP].contains(&key)
}

/// A member also omits the previous epoch's share, which stays on disk until all members have the current one. Any t backups
/// with that epoch's shares would yield the key, and a refresh is meant to make those shares worthless.
fn is_omitted_from_share(family: Family, key: &[u8]) -> bool {
    is_omitted(family, key) || (family == Family::Share && ShareStore::is_previous(key))
}

/// Whether two paths resolve to the same location. The last component need not exist.
fn is_same(one: &Path, other: &Path) -> bool {
    let resolve = |path: &Path| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    resolve(one).is_some_and(|one| resolve(other) == Some(one))
}

/// Refuses to overwrite a file whose loss could cost a share: one of the node's own files, or a file in these
/// directories or beside the database of any open wallet. An earlier backup may be overwritten. A closed wallet has the
/// format of a backup, so it is recognized by its file name.
fn ensure_overwritable(file: &Path, files: &NodeFiles, own: [&Path; 2]) -> Result<(), BackupError> {
    let Some(file) = file.canonicalize().ok().filter(|file| file.is_file()) else { return Ok(()) };
    let is_own =
        files.owns(&file) || own.iter().filter_map(|dir| dir.canonicalize().ok()).any(|dir| file.starts_with(dir));
    // The file is beside a wallet's database directory or inside it.
    let is_of_wallet = file.ancestors().skip(1).take(2).any(directory::is_ours);
    let is_closed_wallet =
        file.file_name().is_some_and(|name| name == FILE || name == FILE_BESIDE_CORE || name == PART);
    let is_backup = || !is_closed_wallet && container::is_container(&file).unwrap_or(false);
    if (is_own || is_of_wallet) && !is_backup() { Err(BackupError::NodeFile(file)) } else { Ok(()) }
}
