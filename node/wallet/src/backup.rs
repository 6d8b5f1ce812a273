//! Single-file wallet backups: the rows of a wallet's databases and the small files beside them.
//!
//! Shares are stored sealed, as they are on disk, each with the credentials that make a node that member. For a
//! networked member these are the node's identity, stored among the rows under the share's seal, and the node's seal
//! key, unless a passphrase seals the share. The file is therefore as sensitive as one share, and a passphrase-sealed
//! file cannot be used without the passphrase. For embedded co-signers (`-devquorum`), identities and seal keys are
//! copied from their directories as they are, which gives no protection. Reading enforces size limits and verifies a
//! checksum.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bitcoin::hashes::{Hash, sha256};
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::holding::{self, HoldingError};
use keyless_cosigner::redeal;
use keyless_rpc::error::RpcError;
use serde::{Deserialize, Serialize};
use tss_wallet::format::{Format, NewerFormat};
use tss_wallet::store::{Batch, Sync, check_row_format};
use tss_wallet::wallet::storage::StorageError;
use tss_wallet::{Family, ShareStore, WalletDb};

use crate::container::{self, FILE, PART, Place};
use crate::last_backup::BackupStamp;
use crate::loaded::{Keys, Loaded, Quorum};
use crate::node_files::NodeFiles;
use crate::{durable, imports};

/// A file starts with this tag, `KLBACK01`, and the SHA-256 of the rest.
pub(super) const FORMAT: Format = Format::new("wallet file", "KLBACK", 2, 1);
/// Marker file: the directory holds a complete wallet.
const COMPLETE: &str = "complete";
/// Size limit for a backup file. A larger file is not read.
const MAX_BYTES: u64 = 4 << 30;
/// File name of an embedded co-signer's seal key, and of any seal key in a backup.
pub(super) const SEAL_KEY: &str = "seal.key";
/// The small files of a wallet directory that are included in a backup.
const FILES: [&str; 4] = ["identity", SEAL_KEY, COMPLETE, "keyless"];
/// Files that only a self-contained wallet has. A directory with neither holds a networked member's share.
const OWN: [&str; 2] = ["identity", "keyless"];
const MAX_FILE_BYTES: u64 = 4096;
/// Marker file: a restore into this directory is in progress.
const BEGUN: &str = "restoring";
/// How long to wait for the remaining users of a closed database to release it.
const LET_GO: Duration = Duration::from_secs(5);
const LET_GO_POLL: Duration = Duration::from_millis(20);

/// Why a backup could not be written or restored.
#[derive(Debug, thiserror::Error)]
pub(super) enum BackupError {
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: std::io::Error },
    #[error(transparent)]
    Store(#[from] tss_wallet::store::StoreError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Holding(#[from] HoldingError),
    #[error("it is the wallet's own file")]
    Itself,
    #[error("{0} is one of this node's own files, and no backup")]
    Needed(PathBuf),
    #[error("This node's cosigner_seal_key does not open its share, so no copy of it would: {0}")]
    Unsealed(HoldingError),
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    #[error("Data is not in recognized format.")]
    Damaged,
    #[error("Data is not in recognized format: the copy was changed or cut off since it was made.")]
    Changed,
    #[error("It is a copy of one member's share: use restorewallet.")]
    Bound,
    #[error("Another wallet lies in {0}, where a part of this one has its place. Move it away.")]
    Occupied(PathBuf),
}

/// Key and value.
type Row = (Vec<u8>, Vec<u8>);

/// The contents of one co-signer's directory.
#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    /// Empty for the wallet's own directory, else `cosigner-2` and so on.
    dir: String,
    files: Vec<(String, Vec<u8>)>,
    /// Rows grouped by column family number.
    rows: Vec<(u8, Vec<Row>)>,
}

#[derive(Serialize, Deserialize)]
struct Copy {
    parts: Vec<Part>,
}

impl Part {
    /// Omits the previous epoch's share, which stays on disk until all members have the current one. Any t backups with
    /// that epoch's shares would yield the key, and a refresh is meant to make those shares worthless.
    fn without_the_epoch_before(&mut self) {
        let number = Family::ALL.iter().position(|family| *family == Family::Share);
        for (_, rows) in self.rows.iter_mut().filter(|(other, _)| Some(usize::from(*other)) == number) {
            rows.retain(|(key, _)| !ShareStore::is_previous(key));
        }
    }

    /// Inserts or replaces a row.
    fn set(&mut self, family: Family, key: Vec<u8>, value: Vec<u8>) {
        let number = Family::ALL.iter().position(|other| *other == family);
        let rows = self.rows.iter_mut().find(|(other, _)| Some(usize::from(*other)) == number);
        if let Some((_, rows)) = rows {
            rows.retain(|(other, _)| *other != key);
            rows.push((key, value));
        }
    }
}

/// Whether two paths resolve to the same location. The last component need not exist.
fn is_same(one: &Path, other: &Path) -> bool {
    let whole = |path: &Path| Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    whole(one).is_some_and(|one| whole(other) == Some(one))
}

/// Refuses to overwrite a file whose loss could cost a share: one of the node's own files, or a file in these
/// directories or beside the database of any open wallet. An earlier backup may be overwritten. A closed wallet has the
/// format of a backup, so it is recognized by its file name.
fn ensure_replaceable(file: &Path, files: &NodeFiles, own: [&Path; 2]) -> Result<(), BackupError> {
    let Some(file) = file.canonicalize().ok().filter(|file| file.is_file()) else { return Ok(()) };
    let is_own =
        files.owns(&file) || own.iter().filter_map(|dir| dir.canonicalize().ok()).any(|dir| file.starts_with(dir));
    // The file is beside a wallet's database directory or inside it.
    let is_of_wallet = file.ancestors().skip(1).take(2).any(holding::is_ours);
    let is_at_rest = file.file_name().is_some_and(|name| name == FILE || name == PART);
    let is_copy = || !is_at_rest && container::is_container(&file).unwrap_or(false);
    if (is_own || is_of_wallet) && !is_copy() { Err(BackupError::Needed(file)) } else { Ok(()) }
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> BackupError + '_ {
    |error| BackupError::Io { path: path.to_owned(), error }
}

/// Reads the files and database rows of a co-signer's directory.
pub(super) fn part(dir: &Path, name: &str, db: &WalletDb) -> Result<Part, BackupError> {
    let mut files = Vec::new();
    for file in FILES {
        let path = dir.join(file);
        if fs::metadata(&path).is_ok_and(|found| found.is_file() && found.len() <= MAX_FILE_BYTES) {
            files.push((file.to_owned(), fs::read(&path).map_err(io(&path))?));
        }
    }
    let families = (0_u8..).zip(Family::ALL);
    let rows = families.map(|(number, family)| Ok((number, db.rows(family)?))).collect::<Result<_, BackupError>>()?;
    Ok(Part { dir: name.to_owned(), files, rows })
}

impl Loaded {
    /// Writes a backup of the wallet, replacing the destination file.
    pub(super) fn back_up(&self, place: &Place, destination: &Path) -> Result<(), BackupError> {
        if is_same(destination, &place.file) {
            return Err(BackupError::Itself);
        }
        ensure_replaceable(destination, &self.options.files, [self.options.wallets_dir(), &place.dir])?;
        let keys = self.keys();
        let own_seal = match &keys {
            Some(Keys { quorum: Quorum::Network(_), holding }) if !holding.is_encrypted() => {
                holding.check_key_file().map_err(BackupError::Unsealed)?;
                let path = self.options.files.seal_key();
                Some((SEAL_KEY.to_owned(), fs::read(&path).map_err(io(&path))?))
            }
            _ => None,
        };
        // Record the backup in the audit log: anyone with the file can act as this member.
        if let Some(Keys { quorum, holding }) = &keys {
            redeal::note(quorum.core(), holding, "copied", format!("to {}", destination.display()));
            holding.guard().settle()?;
        }
        // Taken first: if the share changes during the copy, the backup counts as outdated.
        let stamp = keys.as_ref().map(|keys| BackupStamp::of(&keys.holding)).transpose()?;
        // Store the wallet's current tip, so that the backup can be restored on a node that has pruned earlier blocks.
        // The locks keep a block from arriving between reading the rows and the tip, and a signing commitment from
        // being made between reading the share and the policy enforcer's state.
        let own = {
            let wallet = self.wallet();
            let copy = || part(&place.dir, "", &self.db);
            let mut own = match &keys {
                Some(keys) => keys.holding.guard().hold_still(copy)?,
                None => copy()?,
            };
            own.files.extend(own_seal);
            if let Some((family, key, value)) = stamp.as_ref().map(BackupStamp::row) {
                own.set(family, key, value);
            }
            let best = wallet.tip_row()?;
            if let Some(value) = best.value {
                own.set(best.table.into(), best.key, value);
            }
            own
        };
        let mut parts = vec![own];
        if let Some(Keys { quorum: Quorum::Network(_), .. }) = &keys {
            parts.iter_mut().for_each(Part::without_the_epoch_before);
        }
        if let Some(Keys { quorum: Quorum::Embedded(embedded), .. }) = &keys {
            for core in embedded.cores().iter().skip(1) {
                for holding in core.holdings() {
                    let name = holding.dir().file_name().map(|name| name.to_string_lossy().into_owned());
                    let copy = || part(holding.dir(), &name.unwrap_or_default(), holding.db());
                    parts.push(holding.guard().hold_still(copy)?);
                }
            }
        }
        durable::replace(destination, &[&encode(parts)?]).map_err(io(destination))?;
        // The backup is valid even if it cannot be recorded on the wallet's own disk.
        if let Some(Err(error)) = stamp.map(|stamp| stamp.record(&self.db)) {
            tracing::warn!(wallet = self.name, %error, "the backup was written, but could not be recorded");
        }
        Ok(())
    }

    /// Writes a watch-only wallet for the same addresses. The destination must not exist.
    pub(super) async fn export(&self, destination: &Path) -> Result<(), RpcError> {
        let refused = |error: std::io::Error| {
            tracing::error!(wallet = self.name, %error, "the watch-only wallet could not be written");
            RpcError::wallet(format!("Error: Could not create file '{}'", destination.display()))
        };
        fs::OpenOptions::new().write(true).create_new(true).open(destination).map_err(refused)?;
        let written = self.write_watch_only(destination).await;
        if written.is_err()
            && let Err(error) = fs::remove_file(destination)
        {
            tracing::warn!(wallet = self.name, %error, "a file that was not finished could not be removed");
        }
        written
    }

    async fn write_watch_only(&self, destination: &Path) -> Result<(), RpcError> {
        let failed = |error: &dyn std::fmt::Display| {
            RpcError::wallet(format!("Error: Failed to create new watchonly wallet. {error}"))
        };
        // Build the wallet in a scratch directory, which the next start clears after a crash.
        let dir = self.options.files.new_scratch_dir();
        let db = imports::make_plain(self.env.store.as_ref(), &dir)?;
        let copied = self.wallet().export_watch_only(Box::new(std::sync::Arc::clone(&db)));
        copied.map_err(|error| RpcError::wallet(error.to_string()))?;
        let parts = vec![part(&dir, "", &db).map_err(|error| failed(&error))?];
        let bytes = encode(parts).map_err(|error| failed(&error))?;
        durable::replace(destination, &[&bytes]).map_err(|error| failed(&error))?;
        drop(db);
        remove(&dir).await.map_err(|error| failed(&error))
    }
}

/// Serializes a backup file.
pub(super) fn encode(parts: Vec<Part>) -> Result<Vec<u8>, BackupError> {
    let body = postcard::to_allocvec(&Copy { parts }).map_err(|_| BackupError::Damaged)?;
    Ok([FORMAT.tag().as_bytes(), sha256::Hash::hash(&body).as_byte_array(), &body].concat())
}

fn read(file: &Path) -> Result<Copy, BackupError> {
    if fs::metadata(file).map_err(io(file))?.len() > MAX_BYTES {
        return Err(BackupError::Damaged);
    }
    let bytes = fs::read(file).map_err(io(file))?;
    FORMAT.check(FORMAT.parse_start(&bytes).ok_or(BackupError::Damaged)?)?;
    let rest = bytes.strip_prefix(FORMAT.tag().as_bytes()).ok_or(BackupError::Damaged)?;
    let (digest, body) = rest.split_at_checked(32).ok_or(BackupError::Damaged)?;
    if sha256::Hash::hash(body).as_byte_array() != digest {
        return Err(BackupError::Changed);
    }
    let copy: Copy = postcard::from_bytes(body).map_err(|_| BackupError::Damaged)?;
    // Before any row is written: a newer database may have rows and families that this release does not know.
    for (number, rows) in copy.parts.iter().flat_map(|part| &part.rows) {
        if let Some(family) = Family::ALL.get(usize::from(*number)) {
            rows.iter().try_for_each(|(key, value)| check_row_format(*family, key, value))?;
        }
    }
    Ok(copy)
}

fn is_part(name: &str) -> bool {
    let number = name.strip_prefix("cosigner-").and_then(|number| number.parse::<u8>().ok());
    name.is_empty() || number.is_some_and(|number| (2..=15).contains(&number) && name == format!("cosigner-{number}"))
}

/// Whether a directory named like a wallet component is another wallet or contains one. For example, `createwallet
/// "w/db"` creates a wallet inside `w`.
fn holds_wallet(part: &Path) -> bool {
    let mut entries = fs::read_dir(part).into_iter().flatten().flatten();
    imports::is_plain(part)
        || entries.any(|entry| {
            let (name, path) = (entry.file_name(), entry.path());
            if path.is_dir() {
                // A co-signer's directory has only the subdirectory `db`, and a database has no subdirectories.
                part.ends_with("db") || name != "db" || holds_wallet(&path)
            } else {
                name.to_string_lossy().starts_with(FILE)
            }
        })
}

/// Whether a directory holds everything its wallet needs, so that it can be copied to another node.
pub(super) fn is_self_contained(dir: &Path) -> bool {
    OWN.iter().any(|name| dir.join(name).is_file())
}

/// The directories of a wallet's co-signers, starting with the wallet's own directory.
pub(super) fn part_dirs(dir: &Path) -> std::io::Result<Vec<(String, PathBuf)>> {
    let mut others = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let path = dir.join(&name);
        if is_part(&name) && !name.is_empty() && !holds_wallet(&path) {
            others.push((name, path));
        }
    }
    others.sort();
    others.insert(0, (String::new(), dir.to_owned()));
    Ok(others)
}

/// Why a backup is being unpacked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unpack {
    /// To inspect or restore it. Any kind of wallet is accepted.
    Restore,
    /// To open a closed wallet in place. The wallet must be self-contained.
    AtRest,
}

/// Unpacks a backup into a wallet directory. The caller writes the `complete` marker.
pub(super) fn unpack(file: &Path, dir: &Path, purpose: Unpack) -> Result<(), BackupError> {
    let copy = read(file)?;
    let own = copy.parts.first().is_some_and(|part| part.files.iter().any(|(name, _)| OWN.contains(&name.as_str())));
    if purpose == Unpack::AtRest && !own {
        return Err(BackupError::Bound);
    }
    let sound = |part: &Part| is_part(&part.dir) && part.files.iter().all(|(name, _)| FILES.contains(&name.as_str()));
    if !copy.parts.iter().all(sound) {
        return Err(BackupError::Damaged);
    }
    let place = |part: &Part| dir.join(if part.dir.is_empty() { "db" } else { part.dir.as_str() });
    if let Some(occupied) = copy.parts.iter().map(place).find(|place| holds_wallet(place)) {
        return Err(BackupError::Occupied(occupied));
    }
    // The wallet's own directory comes first in the file and is written last.
    for part in copy.parts.iter().rev() {
        let dir = dir.join(&part.dir);
        let db = WalletDb::open(&dir.join("db"))?;
        let mut batch = Batch::new();
        for (number, rows) in &part.rows {
            let family = Family::ALL.get(usize::from(*number)).ok_or(BackupError::Damaged)?;
            for (key, value) in rows {
                batch.put(*family, key.as_slice(), value.as_slice());
            }
        }
        db.write(&batch, Sync::Yes)?;
        let (last, first): (Vec<_>, Vec<_>) = part.files.iter().partition(|(name, _)| name == COMPLETE);
        for (name, bytes) in first.into_iter().chain(last.into_iter().filter(|_| !part.dir.is_empty())) {
            let path = dir.join(name);
            durable::write(&path, &[bytes]).map_err(io(&path))?;
        }
    }
    Ok(())
}

/// Creates the directory if needed and marks a restore as in progress. The contents do not count as a wallet until the
/// restore is completed.
pub(super) fn begin_restore(dir: &Path) -> Result<(), BackupError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(io(dir))?;
    let mark = dir.join(BEGUN);
    durable::write(&mark, &[]).map_err(io(&mark))
}

/// Marks the restored directory as a complete wallet. Durable on return.
pub(super) fn end_restore(dir: &Path) -> Result<(), BackupError> {
    holding::set_complete(dir)?;
    let mark = dir.join(BEGUN);
    fs::remove_file(&mark).map_err(io(&mark))
}

/// Whether a crash interrupted a restore into this directory.
pub(super) fn is_cut_off(dir: &Path) -> bool {
    dir.join(BEGUN).is_file() && !holding::is_complete(dir)
}

/// Lists the entries of a directory that unpacking a backup creates. Nested wallets are excluded, whatever their names.
pub(super) fn parts_in(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(Vec::new()),
        entries => entries?,
    };
    let made = entries.flatten().filter(|entry| {
        let (name, path) = (entry.file_name(), entry.path());
        let name = name.to_string_lossy();
        if path.is_dir() {
            (name == "db" || (is_part(&name) && !name.is_empty())) && !holds_wallet(&path)
        } else {
            name == BEGUN || FILES.contains(&name.as_ref())
        }
    });
    Ok(made.map(|entry| entry.path()).collect())
}

/// Removes a file or directory. Retries for a while, because a database that is still open may create files during the
/// removal.
pub(super) async fn remove(path: &Path) -> std::io::Result<()> {
    if !path.is_dir() {
        return fs::remove_file(path);
    }
    let deadline = Instant::now() + LET_GO;
    loop {
        match fs::remove_dir_all(path) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty && Instant::now() < deadline => {
                sleep(LET_GO_POLL).await;
            }
            removed => return removed,
        }
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::hex::DisplayHex;

    use super::*;

    fn part(format_tag: &str) -> Part {
        let rows =
            vec![(0, vec![(b"format".to_vec(), format_tag.as_bytes().to_vec())]), (8, vec![(vec![1], vec![2, 3])])];
        Part { dir: "cosigner-2".to_owned(), files: vec![(SEAL_KEY.to_owned(), vec![4, 5])], rows }
    }

    fn read_bytes(bytes: &[u8]) -> Result<Copy, BackupError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, bytes).unwrap();
        read(file.path())
    }

    /// Backups and `wallet.dat` share this format.
    #[test]
    fn the_file_format_is_pinned() {
        let bytes = encode(vec![part("keyless-wallet-3")]).unwrap();
        let body: &[u8] = b"\x01\x0acosigner-2\x01\x08seal.key\x02\x04\x05\
                            \x02\x00\x01\x06format\x10keyless-wallet-3\x08\x01\x01\x01\x02\x02\x03";
        assert_eq!((&bytes[..8], &bytes[40..]), (b"KLBACK01".as_slice(), body));
        assert_eq!(
            bytes[8..40].to_lower_hex_string(),
            "90aed7b6e6514c0751d5a7db16251382d7745620fd5e75fc7c9473691a6eb28b"
        );
        assert_eq!(encode(read_bytes(&bytes).unwrap().parts).unwrap(), bytes);
    }

    #[test]
    fn a_newer_file_or_database_is_refused_with_both_versions() {
        for (bytes, found, supported) in [
            (b"KLBACK02 any content".to_vec(), "KLBACK02", "KLBACK01"),
            (encode(vec![part("keyless-wallet-4")]).unwrap(), "keyless-wallet-4", "keyless-wallet-3"),
        ] {
            let Err(BackupError::Newer(newer)) = read_bytes(&bytes) else { panic!("{found} is not refused as newer") };
            assert_eq!((newer.found.as_str(), newer.supported.as_str()), (found, supported));
        }
    }
}
