//! Automatic backups that are encrypted to the operator's recovery key (ADR 43).
//!
//! The node cannot open these files. It therefore checks the ordinary backup in its scratch directory first, and remembers the
//! hash of the encrypted file. No unencrypted byte reaches the backup directory.

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::hex::DisplayHex as _;
use keyless_cosigner::env::entropy;
use keyless_cosigner::error::state::StateError;
use keyless_cosigner::protocol::warnings::publish_copies;
use keyless_cosigner::schema::keys::ENCRYPTED_BACKUP;
use keyless_durable as durable;
use keyless_p2p::cosigners::{SetupCode, peer_id_of};
use keyless_recovery_key::{BackupKey, EXTENSION, Summary, encrypt};
use serde::{Deserialize, Serialize};
use tss_wallet::Family;
use tss_wallet::store::{Batch, Sync};

use crate::backup::last_backup::BackupStamp;
use crate::backup::read_back::{AutomaticBackupError, Checked};
use crate::backup::{Backup, file_names};
use crate::disk::archive;
use crate::quorum::Keys;

/// Labels, history and leased addresses change without a new share.
const MAX_AGE_SECONDS: u64 = 7 * 86_400;
/// Of the files of one share. The older one covers the time that a sync program needs to upload the newer one.
const KEPT_FILES: usize = 2;

/// The last file that was written. This is a stored format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Written {
    pub file: PathBuf,
    hash: [u8; 32],
    /// Unix time.
    created: u64,
    /// Whether the share was unlocked, so that the words alone give it.
    has_share: bool,
}

/// The backup that a wallet should have.
pub(super) struct Wanted<'a> {
    backup: &'a Backup,
    keys: &'a Keys,
    dir: &'a Path,
    key: BackupKey,
    /// The file's name without its time. It differs for each share, stamp, successor and key.
    stem: String,
}

impl<'a> Wanted<'a> {
    pub fn new(backup: &'a Backup, keys: &'a Keys, dir: &'a Path, key: BackupKey) -> Result<Self, StateError> {
        let share_state = &keys.share_state;
        let mut contents = [&share_state.public().statement()[..], &key.fingerprint().0].concat();
        contents.extend(BackupStamp::of(share_state)?.value());
        contents.extend(share_state.retirement().successor().iter().flat_map(|successor| successor.wallet.0));
        let hash = sha256::Hash::hash(&contents);
        let prefix = file_names::prefix(backup.ledger.name(), keys);
        let stem = format!("{prefix}{}-{}-", share_state.epoch(), hash[..4].as_hex());
        Ok(Self { backup, keys, dir, key, stem })
    }

    fn now(&self) -> u64 {
        self.keys.quorum.core().chain().now()
    }

    /// Whether the file holds the share in use.
    pub fn is_held_by(&self, written: &Written) -> bool {
        let name = written.file.strip_prefix(self.dir).ok().and_then(Path::to_str);
        name.is_some_and(|name| name.starts_with(&self.stem))
    }

    pub fn is_met_by(&self, written: &Written, can_unseal: bool) -> bool {
        let is_recent = self.now().saturating_sub(written.created) < MAX_AGE_SECONDS;
        // A file that needs the passphrase never displaces one that does not.
        let is_good_enough = if can_unseal { written.has_share && is_recent } else { written.has_share || is_recent };
        self.is_held_by(written) && is_good_enough && written.file.is_file()
    }

    /// Returns the recorded file if it is intact and good enough, or else writes a new one.
    pub async fn ensure(&self, passphrase: Option<&str>) -> Result<Written, AutomaticBackupError> {
        let share_state = &self.keys.share_state;
        let can_unseal = passphrase.is_some() || share_state.share().is_some();
        let row = share_state.db().get(Family::Claims, ENCRYPTED_BACKUP).map_err(StateError::from)?;
        let recorded = row.and_then(|row| postcard::from_bytes::<Written>(&row).ok());
        if let Some(recorded) = recorded.filter(|recorded| self.is_met_by(recorded, can_unseal)) {
            if hash_of_file(&recorded.file)? == recorded.hash {
                return Ok(recorded);
            }
            tracing::warn!(file = %recorded.file.display(), "a backup has been changed, and is written again");
            durable::rename(&recorded.file, &recorded.file.with_extension("enc.damaged"))
                .map_err(archive::io(&recorded.file))?;
        }
        let scratch = self.backup.options.files.new_scratch_dir();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&scratch).map_err(archive::io(&scratch))?;
        let written = self.write(&scratch.join("backup"), passphrase).await;
        archive::remove(&scratch).await.map_err(archive::io(&scratch))?;
        written
    }

    async fn write(&self, plain: &Path, passphrase: Option<&str>) -> Result<Written, AutomaticBackupError> {
        let share_state = &self.keys.share_state;
        let created = self.now();
        // A second file in the same second replaces the first.
        let file = self.dir.join(format!("{}{created:010}.{EXTENSION}", self.stem));
        self.backup.copy(plain, &file)?;
        let checked = Checked::read(&self.backup.options.files, share_state, plain, passphrase).await?;
        let summary = self.summary(created, &checked);
        let hash = self.encrypt_file(&summary, plain, &file).map_err(archive::io(&file))?;
        if hash_of_file(&file)? != hash {
            fs::remove_file(&file).map_err(archive::io(&file))?;
            return Err(AutomaticBackupError::Changed);
        }
        let written = Written { file, hash, created, has_share: checked.share.is_some() };
        // The file is valid even if the wallet's own disk cannot record it.
        if let Err(error) = self.record(&checked, &written) {
            tracing::warn!(wallet = share_state.name(), %error, "the backup was written, but could not be recorded");
        }
        self.remove_older_copies(&written);
        Ok(written)
    }

    /// Returns the hash of the new file.
    fn encrypt_file(&self, summary: &Summary, plain: &Path, file: &Path) -> io::Result<[u8; 32]> {
        let mut encrypted = tempfile::tempfile_in(self.backup.options.files.scratch_root())?;
        encrypt(&self.key, summary, File::open(plain)?, BufWriter::new(&encrypted), &mut entropy::rng())?;
        encrypted.rewind()?;
        let hash = hash_of(&encrypted)?;
        encrypted.rewind()?;
        durable::replace_with(file, |mut out| io::copy(&mut encrypted, &mut out).map(drop))?;
        Ok(hash)
    }

    fn summary(&self, created: u64, checked: &Checked) -> Summary {
        let Keys { quorum, share_state } = self.keys;
        let setup = &self.backup.options.setup;
        let entry = |member: tss_wallet::MemberId| {
            let peer = peer_id_of(member.0);
            let addresses = quorum.core().peers().carrier().peer(&peer)?.addresses;
            Some(SetupCode::new(setup.chain, member.0, setup.names.entered(&peer), addresses).to_entry())
        };
        Summary {
            wallet_id: share_state.wallet().0,
            wallet_name: self.backup.ledger.name().to_owned(),
            member: quorum.core().me().0,
            member_name: setup.names.own().map(|name| name.to_string()),
            epoch: share_state.epoch().0,
            statement: share_state.public().statement(),
            threshold: share_state.public().roster.threshold(),
            created,
            cosigners: share_state.others().filter_map(entry).collect(),
            share: checked.share.as_ref().map(|share| share.to_vec()),
        }
    }

    fn record(&self, checked: &Checked, written: &Written) -> Result<(), AutomaticBackupError> {
        let Keys { quorum, share_state } = self.keys;
        checked.record(share_state)?;
        publish_copies(quorum.core().publishing(), share_state);
        let row = postcard::to_stdvec(written).map_err(io::Error::other).map_err(archive::io(&written.file))?;
        let stored = share_state.db().write(Batch::new().put(Family::Claims, ENCRYPTED_BACKUP, row), Sync::Yes);
        Ok(stored.map_err(StateError::from)?)
    }

    /// Deletes only files that hold the same share as the new one, or that a crash has left unfinished.
    fn remove_older_copies(&self, newest: &Written) {
        let same_share = file_names::starting_with(self.dir, &self.stem).into_iter().map(|name| self.dir.join(name));
        let is_other = |file: &PathBuf| *file != newest.file && file.extension() == newest.file.extension();
        let mut unfinished =
            file_names::starting_with(self.dir, &file_names::prefix(self.backup.ledger.name(), self.keys));
        unfinished.retain(|name| name.ends_with(&format!(".{EXTENSION}.unfinished")));
        let unfinished = unfinished.iter().map(|name| self.dir.join(name));
        for file in same_share.filter(is_other).rev().skip(KEPT_FILES - 1).chain(unfinished) {
            if let Err(error) = fs::remove_file(&file) {
                tracing::warn!(file = %file.display(), %error, "an older copy of a backup could not be deleted");
            }
        }
    }
}

fn hash_of(mut file: &File) -> io::Result<[u8; 32]> {
    let mut engine = sha256::Hash::engine();
    io::copy(&mut file, &mut engine)?;
    Ok(sha256::Hash::from_engine(engine).to_byte_array())
}

fn hash_of_file(path: &Path) -> Result<[u8; 32], AutomaticBackupError> {
    Ok(File::open(path).and_then(|file| hash_of(&file)).map_err(archive::io(path))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_is_pinned() {
        let written = Written { file: "/a".into(), hash: [7; 32], created: 300, has_share: true };
        assert_eq!(postcard::to_stdvec(&written).unwrap(), [b"\x02/a".as_slice(), &[7; 32], &[172, 2, 1]].concat());
    }
}
