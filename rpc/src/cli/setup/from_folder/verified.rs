//! Decrypts a backup into the node's scratch directory, and has the node verify it.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::BufWriter;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use keyless_api::shares::{BackupCheck, BackupSettings, DECRYPTED_BACKUP_PREFIX};
use keyless_recovery_key::{EncryptedBackup, Summary};
use tss_wallet::MemberId;

use crate::cli::CliError;
use crate::cli::node::{Node, decode};
use crate::cli::passphrase::Passphrase;
use crate::cli::setup::recovery_key;
use crate::cli::terminal::{ask_secret, say};
use crate::json::Value;

/// A decrypted backup that the node has verified. The file is deleted on drop.
pub struct Verified {
    pub summary: Summary,
    file: ScratchFile,
    pub passphrase: Option<Passphrase>,
}

/// The node deletes the file once this program no longer holds its lock.
struct ScratchFile {
    path: PathBuf,
    locked: fs::File,
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Verified {
    pub fn path(&self) -> &Path {
        &self.file.path
    }

    pub fn passphrase(&self) -> Option<&str> {
        self.passphrase.as_ref().map(|text| text.as_str())
    }
}

fn create_scratch_file(settings: &BackupSettings) -> std::io::Result<ScratchFile> {
    let dir = Path::new(&settings.scratch_directory);
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let path = dir.join(format!("{DECRYPTED_BACKUP_PREFIX}{:016x}", rand::random::<u64>()));
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    let scratch = ScratchFile { path, locked: file };
    scratch.locked.lock()?;
    scratch.path.ancestors().take(3).try_for_each(|path| recovery_key::give_to_node(path, settings))?;
    Ok(scratch)
}

/// The inner error says why the file is unusable.
pub fn verify(
    node: &Node<'_>,
    settings: &BackupSettings,
    backup: &EncryptedBackup,
    mut known: Vec<Passphrase>,
) -> Result<Result<Verified, String>, CliError> {
    let file = create_scratch_file(settings).map_err(|error| {
        let dir = &settings.scratch_directory;
        CliError::other(format!("{dir} cannot be written: {error}. Run this command as the node's user."))
    })?;
    if let Err(error) = backup.decrypt(BufWriter::new(&file.locked)) {
        return Ok(Err(error.to_string()));
    }
    let mut candidate = Verified { summary: backup.summary.clone(), file, passphrase: None };
    let mut is_typed = false;
    loop {
        let params = Value::obj().with("file", candidate.file.path.to_string_lossy().as_ref());
        let result = node.call("verifysharebackup", params.with_opt("passphrase", candidate.passphrase()))?;
        let check: BackupCheck = decode("verifysharebackup", &result)?;
        let is_of_member = check.fingerprint == Some(MemberId(candidate.summary.member).fingerprint());
        if !is_of_member && check.fingerprint.is_some() {
            return Ok(Err("it is forged: it holds another member's share than it says".to_owned()));
        }
        // An outdated backup still restores the member's identity, with which it asks for a repair.
        if is_of_member && (check.valid || check.outdated) {
            return Ok(Ok(candidate));
        }
        if !check.needs_passphrase {
            return Ok(Err(check.reason.unwrap_or_default()));
        }
        if is_typed {
            say("That is not its passphrase. A backup keeps the passphrase of the day on which it was made.");
        }
        is_typed = known.is_empty();
        let question =
            format!("Passphrase of wallet \"{}\" (Enter leaves this file out)", candidate.summary.wallet_name);
        let passphrase = known.pop().map_or_else(|| ask_secret(&question), Ok)?;
        if passphrase.is_empty() {
            return Ok(Err("no passphrase was given".to_owned()));
        }
        candidate.passphrase = Some(passphrase);
    }
}
