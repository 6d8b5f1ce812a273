//! Single-file wallet backups: the rows of a wallet's databases and the small files beside them.
//!
//! Shares are stored sealed, as they are on disk, each with the credentials that make a node that member. For a
//! networked member these are the node's identity, stored among the rows under the share's seal, and the node's seal
//! key, unless a passphrase seals the share. The file is therefore as sensitive as one share, and a passphrase-sealed
//! file cannot be used without the passphrase. For embedded co-signers (`-devquorum`), identities and seal keys are
//! copied from their directories as they are, which gives no protection. Reading enforces size limits and verifies a
//! checksum.

use std::fs;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::{Hash, sha256};
use keyless_cosigner::env::{Instant, sleep};
use keyless_cosigner::error::state::StateError;
use keyless_cosigner::share::directory;
use keyless_cosigner::wire::Blob;
use keyless_durable as durable;
use serde::{Deserialize, Serialize};
use tss_wallet::format::{Format, NewerFormat};
use tss_wallet::store::{Batch, FALLBACK_KEY, Sync, check_row_format};
use tss_wallet::wallet::storage::StorageError;
use tss_wallet::{Family, ShareStore, WalletDb};

use crate::disk::without_keys::has_no_keys;

/// The file name of a closed wallet, as in Core.
pub(crate) const FILE: &str = "wallet.dat";
/// The file name of a closed wallet if `wallet.dat` is Bitcoin Core's.
pub(crate) const FILE_BESIDE_CORE: &str = "keyless.dat";
/// A file starts with a tag, `KLBACK01` or `KLBACK02`, and the SHA-256 of the rest.
pub(crate) const FORMAT: Format = Format::new("wallet file", "KLBACK", 2, 2);
/// Marker file: the directory holds a complete wallet.
const COMPLETE: &str = "complete";
/// A file in the directory of an open wallet, with the id of its checkpoint.
pub(crate) const CHECKPOINT_ID: &str = "checkpoint_id";
/// Size limit for a backup file. A larger file is not read.
const MAX_BYTES: u64 = 4 << 30;
/// File name of an embedded co-signer's seal key, and of any seal key in a backup.
pub(crate) const SEAL_KEY: &str = "seal.key";
/// The small files of a wallet directory that are included in a backup.
const FILES: [&str; 4] = ["identity", SEAL_KEY, COMPLETE, "keyless"];
/// Files that only a self-contained wallet has. A directory with neither holds a networked member's share.
const SELF_CONTAINED_FILES: [&str; 2] = ["identity", "keyless"];
const MAX_FILE_BYTES: u64 = 4096;
/// Marker file: a restore into this directory is in progress.
const RESTORE_MARKER: &str = "restoring";
/// How long to wait for the remaining users of a closed database to release it.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(5);
const REMOVE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a backup file could not be encoded or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: std::io::Error },
    #[error(transparent)]
    Store(#[from] tss_wallet::store::StoreError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Holding(#[from] StateError),

    #[error(transparent)]
    Newer(#[from] NewerFormat),
    #[error("Data is not in recognized format.")]
    Damaged,
    #[error("Data is not in recognized format: the copy was changed or cut off since it was made.")]
    Changed,
    #[error("It is a backup of one member's share: use restorewallet.")]
    NotSelfContained,
    #[error("Another wallet is in {0}, which this wallet needs for its own files. Move the other wallet away.")]
    Occupied(PathBuf),
}

/// Key and value.
type Row = (Blob, Blob);

/// The contents of one co-signer's directory.
#[derive(Serialize, Deserialize)]
pub(crate) struct Part {
    /// Empty for the wallet's own directory, else `cosigner-2` and so on.
    pub dir: String,
    pub files: Vec<(String, Vec<u8>)>,
    /// Rows grouped by column family number.
    rows: Vec<(u8, Vec<Row>)>,
}

#[derive(Serialize, Deserialize)]
struct Archive {
    parts: Vec<Part>,
}

impl Archive {
    /// Only a wallet with a fallback has version 2. Readers that ignore the database's format would export it without its coins.
    fn version(&self) -> u32 {
        let families = self.parts.iter().flat_map(|part| &part.rows);
        let shares = families.filter(|(number, _)| Family::ALL.get(usize::from(*number)) == Some(&Family::Share));
        if shares.flat_map(|(_, rows)| rows).any(|(key, _)| key.0 == FALLBACK_KEY) { 2 } else { 1 }
    }

    fn is_self_contained(&self) -> bool {
        let has_own_files =
            |part: &Part| part.files.iter().any(|(name, _)| SELF_CONTAINED_FILES.contains(&name.as_str()));
        self.parts.first().is_some_and(has_own_files)
    }
}

impl Part {
    /// Marks a file that starts with this part as a checkpoint. The id is the content of the entry `complete`, which is
    /// empty otherwise and which no release unpacks.
    pub(crate) fn set_checkpoint_id(&mut self, id: Vec<u8>) {
        self.files.retain(|(name, _)| name != COMPLETE);
        self.files.push((COMPLETE.to_owned(), id));
    }

    /// Omits the previous epoch's share, which stays on disk until all members have the current one. Any t backups with
    /// that epoch's shares would yield the key, and a refresh is meant to make those shares worthless.
    pub(crate) fn remove_previous_epoch(&mut self) {
        self.remove(Family::Share, ShareStore::is_previous);
    }

    /// Removes the rows whose keys match.
    pub(crate) fn remove(&mut self, family: Family, matches: impl Fn(&[u8]) -> bool) {
        let number = Family::ALL.iter().position(|other| *other == family);
        for (_, rows) in self.rows.iter_mut().filter(|(other, _)| Some(usize::from(*other)) == number) {
            rows.retain(|(key, _)| !matches(&key.0));
        }
    }

    /// Inserts or replaces a row.
    pub(crate) fn set(&mut self, family: Family, key: Vec<u8>, value: Vec<u8>) {
        let number = Family::ALL.iter().position(|other| *other == family);
        let rows = self.rows.iter_mut().find(|(other, _)| Some(usize::from(*other)) == number);
        if let Some((_, rows)) = rows {
            rows.retain(|(other, _)| other.0 != key);
            rows.push((Blob(key), Blob(value)));
        }
    }
}

pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> ArchiveError + '_ {
    |error| ArchiveError::Io { path: path.to_owned(), error }
}

/// Reads the files and database rows of a co-signer's directory.
pub(crate) fn read_part(dir: &Path, name: &str, db: &WalletDb) -> Result<Part, ArchiveError> {
    let mut files = Vec::new();
    for file in FILES {
        let path = dir.join(file);
        if fs::metadata(&path).is_ok_and(|found| found.is_file() && found.len() <= MAX_FILE_BYTES) {
            files.push((file.to_owned(), fs::read(&path).map_err(io(&path))?));
        }
    }
    let families = (0_u8..).zip(Family::ALL);
    let rows =
        families.map(|(number, family)| Ok((number, blobs(db.rows(family)?)))).collect::<Result<_, ArchiveError>>()?;
    Ok(Part { dir: name.to_owned(), files, rows })
}

fn blobs(rows: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<Row> {
    rows.into_iter().map(|(key, value)| (Blob(key), Blob(value))).collect()
}

/// Serializes a backup file.
pub(crate) fn encode(parts: Vec<Part>) -> Result<Vec<u8>, ArchiveError> {
    let archive = Archive { parts };
    let tag = FORMAT.tag_of(archive.version());
    let body_bytes = postcard::experimental::serialized_size(&archive).map_err(|_| ArchiveError::Damaged)?;
    // One allocation, since growing a buffer of megabytes copies and wipes it each time.
    let mut bytes = vec![0; tag.len() + sha256::Hash::LEN + body_bytes];
    let (header, body) = bytes.split_at_mut(tag.len() + sha256::Hash::LEN);
    postcard::to_slice(&archive, body).map_err(|_| ArchiveError::Damaged)?;
    header.copy_from_slice(&[tag.as_bytes(), sha256::Hash::hash(body).as_byte_array()].concat());
    Ok(bytes)
}

/// A file's version, and what follows its tag.
fn split_tag(bytes: &[u8]) -> Result<(u32, &[u8]), ArchiveError> {
    let (tag, rest) = bytes.split_at_checked(FORMAT.tag().len()).ok_or(ArchiveError::Damaged)?;
    let version = FORMAT.parse(tag).filter(|version| *version > 0).ok_or(ArchiveError::Damaged)?;
    FORMAT.check(version)?;
    Ok((version, rest))
}

fn read(file: &Path) -> Result<Archive, ArchiveError> {
    if fs::metadata(file).map_err(io(file))?.len() > MAX_BYTES {
        return Err(ArchiveError::Damaged);
    }
    let bytes = fs::read(file).map_err(io(file))?;
    let (version, rest) = split_tag(&bytes)?;
    let (digest, body) = rest.split_at_checked(32).ok_or(ArchiveError::Damaged)?;
    if sha256::Hash::hash(body).as_byte_array() != digest {
        return Err(ArchiveError::Changed);
    }
    let archive: Archive = postcard::from_bytes(body).map_err(|_| ArchiveError::Damaged)?;
    // Before any row is written: a newer database may have rows and families that this release does not know.
    for (number, rows) in archive.parts.iter().flat_map(|part| &part.rows) {
        if let Some(family) = Family::ALL.get(usize::from(*number)) {
            rows.iter().try_for_each(|(key, value)| check_row_format(*family, &key.0, &value.0))?;
        }
    }
    // The checksum does not cover the tag.
    if version == archive.version() { Ok(archive) } else { Err(ArchiveError::Changed) }
}

/// The id in a checkpoint; `None` for any other file. Reads only the start of the file.
pub(crate) fn checkpoint_id(file: &Path) -> Option<Vec<u8>> {
    /// The checksum, the number of parts, and the first part without its rows.
    type Start<'a> = ([u8; 32], usize, &'a str, Vec<(&'a str, &'a [u8])>);
    let mut bytes = Vec::new();
    fs::File::open(file).ok()?.take(MAX_FILE_BYTES).read_to_end(&mut bytes).ok()?;
    let ((.., files), _) = postcard::take_from_bytes::<Start<'_>>(split_tag(&bytes).ok()?.1).ok()?;
    files.into_iter().find(|(name, id)| *name == COMPLETE && !id.is_empty()).map(|(_, id)| id.to_vec())
}

/// Whether a file is the backup of a networked member's share.
pub(crate) fn holds_share(file: &Path) -> bool {
    read(file).is_ok_and(|archive| !archive.is_self_contained())
}

fn is_part(name: &str) -> bool {
    let number = name.strip_prefix("cosigner-").and_then(|number| number.parse::<u8>().ok());
    name.is_empty() || number.is_some_and(|number| (2..=15).contains(&number) && name == format!("cosigner-{number}"))
}

/// Whether a directory named like a wallet component is another wallet or contains one. For example, `createwallet
/// "w/db"` creates a wallet inside `w`.
fn holds_wallet(part: &Path) -> bool {
    let mut entries = fs::read_dir(part).into_iter().flatten().flatten();
    has_no_keys(part)
        || entries.any(|entry| {
            let (name, path) = (entry.file_name(), entry.path());
            if path.is_dir() {
                // A co-signer's directory has only the subdirectory `db`, and a database has no subdirectories.
                part.ends_with("db") || name != "db" || holds_wallet(&path)
            } else {
                name.to_string_lossy().starts_with(FILE) || name == FILE_BESIDE_CORE
            }
        })
}

/// Whether a directory holds everything its wallet needs, so that it can be copied to another node.
pub(crate) fn is_self_contained(dir: &Path) -> bool {
    SELF_CONTAINED_FILES.iter().any(|name| dir.join(name).is_file())
}

/// The directories of a wallet's co-signers, starting with the wallet's own directory.
pub(crate) fn part_dirs(dir: &Path) -> std::io::Result<Vec<(String, PathBuf)>> {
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
pub(crate) enum Unpack {
    /// To inspect or restore it. Any kind of wallet is accepted.
    Restore,
    /// To open a closed wallet in place. The wallet must be self-contained.
    OpenClosed,
}

/// Unpacks a backup into a wallet directory, and returns its open databases. The caller writes the `complete` marker.
pub(crate) fn unpack(file: &Path, dir: &Path, purpose: Unpack) -> Result<Vec<Arc<WalletDb>>, ArchiveError> {
    write_parts(&read_parts(file, purpose)?, dir)
}

/// Reads and checks a backup.
pub(crate) fn read_parts(file: &Path, purpose: Unpack) -> Result<Vec<Part>, ArchiveError> {
    let archive = read(file)?;
    if purpose == Unpack::OpenClosed && !archive.is_self_contained() {
        return Err(ArchiveError::NotSelfContained);
    }
    let is_valid =
        |part: &Part| is_part(&part.dir) && part.files.iter().all(|(name, _)| FILES.contains(&name.as_str()));
    if !archive.parts.iter().all(is_valid) {
        return Err(ArchiveError::Damaged);
    }
    Ok(archive.parts)
}

/// The second half of [`unpack`].
pub(crate) fn write_parts(parts: &[Part], dir: &Path) -> Result<Vec<Arc<WalletDb>>, ArchiveError> {
    let location = |part: &Part| dir.join(if part.dir.is_empty() { "db" } else { part.dir.as_str() });
    if let Some(occupied) = parts.iter().map(location).find(|location| holds_wallet(location)) {
        return Err(ArchiveError::Occupied(occupied));
    }
    // Concurrently, because half of the time is spent waiting for the disk.
    std::thread::scope(|scope| {
        let writers: Vec<_> = parts.iter().map(|part| scope.spawn(|| write_part(part, dir))).collect();
        writers
            .into_iter()
            .map(|writer| writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Writes one co-signer's database and files under the wallet's directory.
fn write_part(part: &Part, wallet_dir: &Path) -> Result<Arc<WalletDb>, ArchiveError> {
    let dir = wallet_dir.join(&part.dir);
    // An embedded quorum has a database for each member, and creating them takes most of its loading time.
    let open =
        if part.files.iter().any(|(name, _)| name == "keyless") { WalletDb::open } else { WalletDb::open_quickly };
    let db = Arc::new(open(&dir.join("db"))?);
    let mut batch = Batch::new();
    for (number, rows) in &part.rows {
        let family = Family::ALL.get(usize::from(*number)).ok_or(ArchiveError::Damaged)?;
        for (key, value) in rows {
            batch.put(*family, key.0.as_slice(), value.0.as_slice());
        }
    }
    db.write(&batch, Sync::Yes)?;
    let (last, first): (Vec<_>, Vec<_>) = part.files.iter().partition(|(name, _)| name == COMPLETE);
    for (name, bytes) in first.into_iter().chain(last.into_iter().filter(|_| !part.dir.is_empty())) {
        let path = dir.join(name);
        durable::write(&path, &[bytes]).map_err(io(&path))?;
    }
    Ok(db)
}

/// Creates the directory if needed and marks a restore as in progress. The contents do not count as a wallet until the
/// restore is completed.
pub(crate) fn begin_restore(dir: &Path) -> Result<(), ArchiveError> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(io(dir))?;
    let marker = dir.join(RESTORE_MARKER);
    durable::write(&marker, &[]).map_err(io(&marker))
}

/// Marks the restored directory as a complete wallet. Durable on return.
pub(crate) fn end_restore(dir: &Path) -> Result<(), ArchiveError> {
    directory::set_complete(dir)?;
    let marker = dir.join(RESTORE_MARKER);
    fs::remove_file(&marker).map_err(io(&marker))
}

/// Whether a crash interrupted a restore into this directory.
pub(crate) fn is_interrupted_restore(dir: &Path) -> bool {
    dir.join(RESTORE_MARKER).is_file() && !directory::is_complete(dir)
}

/// Lists the entries of a directory that unpacking a backup creates. Nested wallets are excluded, whatever their names.
pub(crate) fn parts_in(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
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
            name == RESTORE_MARKER || name == CHECKPOINT_ID || FILES.contains(&name.as_ref())
        }
    });
    Ok(made.map(|entry| entry.path()).collect())
}

/// Removes a file or directory. Retries for a while, because a database that is still open may create files during the
/// removal.
pub(crate) async fn remove(path: &Path) -> std::io::Result<()> {
    if !path.is_dir() {
        return fs::remove_file(path);
    }
    let deadline = Instant::now() + REMOVE_TIMEOUT;
    loop {
        match fs::remove_dir_all(path) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty && Instant::now() < deadline => {
                sleep(REMOVE_POLL_INTERVAL).await;
            }
            removed => return removed,
        }
    }
}

/// Removes the files of a wallet whose creation or restore failed. Other contents of the directory stay.
pub(crate) async fn remove_failed(dir: &Path) {
    for path in parts_in(dir).unwrap_or_default() {
        if let Err(error) = remove(&path).await {
            tracing::warn!(path = %path.display(), %error, "an incomplete wallet could not be removed");
        }
    }
}

#[cfg(test)]
mod tests {
    use bitcoin::hex::DisplayHex;

    use super::*;

    fn part(format_tag: &str) -> Part {
        let format = blobs(vec![(b"format".to_vec(), format_tag.as_bytes().to_vec())]);
        let rows = vec![(0, format), (8, blobs(vec![(vec![1], vec![2, 3])]))];
        Part { dir: "cosigner-2".to_owned(), files: vec![(SEAL_KEY.to_owned(), vec![4, 5])], rows }
    }

    fn read_bytes(bytes: &[u8]) -> Result<Archive, ArchiveError> {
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
    fn a_wallet_with_a_fallback_has_the_second_tag() {
        let mut part = part("keyless-wallet-6");
        part.rows.push((1, blobs(vec![(b"active/fallback".to_vec(), vec![9])])));
        let mut bytes = encode(vec![part]).unwrap();
        assert!(bytes.starts_with(b"KLBACK02"));
        assert_eq!(encode(read_bytes(&bytes).unwrap().parts).unwrap(), bytes);
        bytes[7] = b'1';
        assert!(matches!(read_bytes(&bytes), Err(ArchiveError::Changed)));
    }

    #[test]
    fn the_place_of_a_checkpoint_id_is_pinned() {
        let mut part = Part { dir: String::new(), files: Vec::new(), rows: Vec::new() };
        part.set_checkpoint_id(vec![7, 8]);
        let (file, bytes) = (tempfile::NamedTempFile::new().unwrap(), encode(vec![part]).unwrap());
        assert_eq!(&bytes[40..], b"\x01\x00\x01\x08complete\x02\x07\x08\x00");
        fs::write(&file, bytes).unwrap();
        assert_eq!(checkpoint_id(file.path()), Some(vec![7, 8]));
    }

    #[test]
    fn a_newer_file_or_database_is_refused_with_both_versions() {
        for (bytes, found, supported) in [
            (b"KLBACK03 any content".to_vec(), "KLBACK03", "KLBACK02"),
            (encode(vec![part("keyless-wallet-7")]).unwrap(), "keyless-wallet-7", "keyless-wallet-6"),
        ] {
            let Err(ArchiveError::Newer(newer)) = read_bytes(&bytes) else { panic!("{found} is not refused as newer") };
            assert_eq!((newer.found.as_str(), newer.supported.as_str()), (found, supported));
        }
    }
}
