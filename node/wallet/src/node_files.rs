//! The files that Keyless keeps in the network's data directory, outside any wallet (ADR 4).
//!
//! They are plain files, like Core's `onion_v3_private_key`: operators delete `indexes/` routinely, and Core's test
//! framework cannot clean up a directory that it does not know.

mod migration;

use std::io;
use std::path::{Path, PathBuf};

use keyless_cosigner::env::entropy;
use keyless_p2p::cosigners::PeerId;
use tss_wallet::format::{Format, NewerFormat};

/// The version of this set of files. Version 1 kept them in `indexes/keyless` and had no version file.
const FORMAT: Format = Format::new("data directory", "keyless-datadir-", 1, 2);
const FORMAT_FILE: &str = "cosigner_format";
const IDENTITY: &str = "cosigner_identity";
const SEAL_KEY: &str = "cosigner_seal_key";
const WAITING_PREFIX: &str = "cosigner_waiting_";
const AUDIT_PREFIX: &str = "cosigner_audit_";
/// Leaves room for the prefix and the time within the 255 bytes of a file name.
const MAX_WALLET_NAME_BYTES: usize = 190;

/// Why the node's files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum NodeFilesError {
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    #[error("{0}: {1}")]
    Newer(PathBuf, NewerFormat),
    #[error("{0} does not hold a format version. If no newer release has used this data directory, delete the file")]
    UnknownFormat(PathBuf),
    #[error(
        "{old} and {new} both exist and differ. Move the one that is not this member's out of the data directory, and \
         start again. That is usually the one made last: any release makes a new key when it finds none"
    )]
    Conflict { old: PathBuf, new: PathBuf },
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> NodeFilesError + '_ {
    |error| NodeFilesError::Io { path: path.to_owned(), error }
}

/// The paths of the node's own files.
#[derive(Debug, Clone)]
pub struct NodeFiles {
    dir: PathBuf,
}

impl NodeFiles {
    /// `dir` is the network's data directory.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into() }
    }

    /// The seed of the node's ed25519 identity.
    pub fn identity(&self) -> PathBuf {
        self.dir.join(IDENTITY)
    }

    /// Where an identity is kept after `restorewallet` has replaced it.
    pub fn replaced_identity(&self, peer: &PeerId) -> PathBuf {
        self.dir.join(format!("{IDENTITY}.{peer}"))
    }

    /// The key that seals shares without a passphrase.
    pub fn seal_key(&self) -> PathBuf {
        self.dir.join(SEAL_KEY)
    }

    /// The changes of this node that wait for approval, and its operator's answers on joining a wallet.
    pub fn waiting(&self) -> [PathBuf; 2] {
        ["changes", "joins"].map(|name| self.dir.join(format!("{WAITING_PREFIX}{name}")))
    }

    /// Where the audit log of a wallet is kept after its share was deleted.
    pub fn audit_log(&self, wallet: &str, unix_time: u64) -> PathBuf {
        let fits = |(at, letter): &(usize, char)| at + letter.len_utf8() <= MAX_WALLET_NAME_BYTES;
        let name: String = wallet.char_indices().take_while(fits).map(|(_, letter)| letter).collect();
        self.audit_file(&format!("{name}-{unix_time}.json"))
    }

    fn audit_file(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{AUDIT_PREFIX}{}", name.replace('/', "_")))
    }

    /// The directory for temporary databases, such as a backup that is being verified. Each start deletes it.
    pub fn scratch_root(&self) -> PathBuf {
        self.dir.join("indexes").join("keyless-tmp")
    }

    /// A new path below [`Self::scratch_root`].
    pub fn new_scratch_dir(&self) -> PathBuf {
        self.scratch_root().join(format!("{:016x}", entropy::number()))
    }

    /// Whether a path, which need not exist, is one of these files or lies in the scratch directory.
    pub fn owns(&self, path: &Path) -> bool {
        let path = resolved(path);
        let is_own_name = |name: &str| {
            [FORMAT_FILE, IDENTITY, SEAL_KEY, WAITING_PREFIX, AUDIT_PREFIX].iter().any(|own| name.starts_with(own))
        };
        path.starts_with(resolved(&self.scratch_root()))
            || [self.identity(), self.seal_key()].iter().any(|key| resolved(key) == path)
            || path.strip_prefix(resolved(&self.dir)).ok().and_then(Path::to_str).is_some_and(is_own_name)
    }

    /// Whether the version file exists. Refuses the files of a newer release.
    fn check_format(&self) -> Result<bool, NodeFilesError> {
        let path = self.dir.join(FORMAT_FILE);
        let tag = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            tag => tag.map_err(io_error(&path))?,
        };
        let version = FORMAT.parse(tag.trim_ascii()).ok_or_else(|| NodeFilesError::UnknownFormat(path.clone()))?;
        FORMAT.check(version).map_err(|newer| NodeFilesError::Newer(path, newer))?;
        Ok(true)
    }
}

/// A path with its symbolic links resolved, as far as it exists.
pub(crate) fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| match (path.parent(), path.file_name()) {
        (Some(parent), Some(last)) => resolved(parent).join(last),
        _ => path.to_owned(),
    })
}
