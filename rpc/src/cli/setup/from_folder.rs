//! Brings a member back from its folder of encrypted backups and its operator's words.
//!
//! The words stay in this program. The node gets ordinary backups, through its scratch directory. Nothing on the node changes
//! until the files are verified and the operator has confirmed whose they are.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::BufWriter;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use keyless_api::all_wallets::{Progress, State, the_wallets};
use keyless_api::shares::{BackupCheck, BackupSettings, DECRYPTED_BACKUP_PREFIX};
use keyless_recovery_key::{
    EncryptedBackup, OpenError, RecoveryKey, Summary, WORD_COUNT, WordsError, encrypted_files, newest_of_each_member,
};
use tss_wallet::MemberId;

use super::backup::ask_path;
use super::{codes, member_wallets, recover, recovery_key};
use crate::cli::node::{Node, decode, is_locked};
use crate::cli::passphrase::{self, Passphrase};
use crate::cli::terminal::{ask_secret, choose, confirm, heading, say};
use crate::cli::{CliError, all_wallets, progress};
use crate::json::Value;

/// A decrypted backup that the node has verified. The file is deleted on drop.
struct Verified {
    summary: Summary,
    file: ScratchFile,
    passphrase: Option<Passphrase>,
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
    fn passphrase(&self) -> Option<&str> {
        self.passphrase.as_ref().map(|text| text.as_str())
    }
}

/// Restores or repairs every wallet in the folder that the node lacks.
pub fn restore(node: &Node<'_>) -> Result<(), CliError> {
    let settings = recovery_key::settings(node)?;
    if !recovery_key::is_local(&settings) {
        return Err(CliError::other("A folder can be restored only on the node's machine, by the node's user."));
    }
    heading("Restore from the backup folder");
    say("Never run the old machine again once this one has taken its place.");
    let (folder, files) = ask_folder()?;
    let (key, mut backups) = ask_words(&files)?;
    let member = choose_member(&backups)?;
    let present = member_wallets(node)?;
    let is_wanted =
        |name: &String| !present.contains(name) && node.options.wallet().is_none_or(|wanted| wanted == *name);
    backups.retain(|backup| backup.summary.member == member && is_wanted(&backup.summary.wallet_name));
    let names = BTreeSet::from_iter(backups.iter().map(|backup| backup.summary.wallet_name.clone()));
    if names.is_empty() {
        say("This node already has every wallet of that folder.");
        return Ok(());
    }
    let verified = verify_newest(node, &settings, backups)?;
    let Some(newest) = verified.iter().map(|backup| &backup.summary).max_by_key(|summary| summary.created) else {
        let command = node.command("-setup");
        return Err(CliError::other(format!("No backup is usable. To have the others replace this member: {command}")));
    };
    confirm_member(newest)?;
    if settings.key_fingerprint.is_none() {
        recovery_key::save(&settings, key.backup_key(), Some(folder))?;
    }
    codes::introduce_as(node, newest.member_name.as_deref())?;
    add_cosigners(node, &verified)?;
    for passphrase in BTreeSet::from_iter(verified.iter().map(Verified::passphrase)) {
        let backups = Vec::from_iter(verified.iter().filter(|backup| backup.passphrase() == passphrase));
        restore_wallets(node, &backups, passphrase)?;
    }
    // Only the other members know whether a share is out of date, or a wallet is missing from the folder.
    recover::wait_for_helpers(node)?;
    let present = member_wallets(node)?;
    let refused = Vec::from_iter(names.into_iter().filter(|name| !present.contains(name)));
    recover::repair_known(node, &refused)
}

fn ask_folder() -> Result<(PathBuf, Vec<PathBuf>), CliError> {
    loop {
        let folder = ask_path("The backup folder, or a copy of it, on this machine")?;
        match encrypted_files(&folder) {
            Ok(files) if !files.is_empty() => return Ok((folder, files)),
            Ok(_) => say(&format!("{} has no encrypted backup (*.enc).", folder.display())),
            Err(error) => say(&format!("{} cannot be read: {error}.", folder.display())),
        }
    }
}

/// Asks until the words open a file.
fn ask_words(files: &[PathBuf]) -> Result<(RecoveryKey, Vec<EncryptedBackup>), CliError> {
    loop {
        let typed = RecoveryKey::from_lines(|next| {
            let line = ask_secret(&format!("Recovery words, from word {next} of {WORD_COUNT} (not shown)"))?;
            Ok::<_, CliError>(Some(line).filter(|line| !line.is_empty()))
        });
        let key = match typed? {
            Ok(key) => key,
            Err(WordsError::Count(0)) => return Err(CliError::other("No words were given, and nothing was changed.")),
            Err(error) => {
                say(&format!("Error: {error}."));
                continue;
            }
        };
        let mut opened = Vec::new();
        let mut other_keys = BTreeSet::new();
        for path in files {
            match EncryptedBackup::open(path, &key) {
                Ok(backup) => opened.push(backup),
                Err(OpenError::OtherKey { file, .. }) => drop(other_keys.insert(file.to_string())),
                Err(error) => say(&format!("Left out {}: {error}.", path.display())),
            }
        }
        if !other_keys.is_empty() {
            say(&format!(
                "These words are the recovery key {}. Left out the files of the key {}, which may be another operator's or an \
                 earlier one.",
                key.backup_key().fingerprint(),
                Vec::from_iter(other_keys).join(" and ")
            ));
        }
        if !opened.is_empty() {
            return Ok((key, opened));
        }
        say("Error: the words open no file in that folder.");
    }
}

fn describe_member(summary: &Summary) -> String {
    let name = summary.member_name.as_deref().unwrap_or("the member");
    format!("{name}, fingerprint {}", MemberId(summary.member).fingerprint())
}

/// A folder has several members' files if a machine was replaced, or if somebody has planted a file.
fn choose_member(backups: &[EncryptedBackup]) -> Result<[u8; 32], CliError> {
    let mut summaries = Vec::from_iter(backups.iter().map(|backup| &backup.summary));
    summaries.sort_by_key(|summary| std::cmp::Reverse(summary.created));
    let mut seen = BTreeSet::new();
    summaries.retain(|summary| seen.insert(summary.member));
    if let [only] = summaries.as_slice() {
        return Ok(only.member);
    }
    say("The folder has backups of several members. Choose the one that the other operators see in -quorum.");
    let entries = Vec::from_iter(summaries.into_iter().map(|summary| (describe_member(summary), summary.member)));
    choose("Member", &entries).copied()
}

/// Anyone who knows the public key can write a file for it, but only the member has the identity that the others know.
fn confirm_member(summary: &Summary) -> Result<(), CliError> {
    say(&format!("These are the backups of {}.", describe_member(summary)));
    if confirm("Do the other operators see this fingerprint for you in -quorum?")? {
        return Ok(());
    }
    Err(CliError::other(
        "Nothing was changed. These files may be forged, or of an earlier machine. Use another copy of the folder.",
    ))
}

/// Each wallet's newest backup that is intact.
fn verify_newest(
    node: &Node<'_>,
    settings: &BackupSettings,
    mut backups: Vec<EncryptedBackup>,
) -> Result<Vec<Verified>, CliError> {
    let mut verified: Vec<Verified> = Vec::new();
    while let Some(newest) = newest_of_each_member(&backups).first().copied() {
        let known = Vec::from_iter(verified.iter().filter_map(|backup| backup.passphrase.clone()));
        let path = newest.path.clone();
        let wallet_id = newest.summary.wallet_id;
        match verify(node, settings, newest, known)? {
            Ok(backup) => {
                say(&format!("Verified {}.", path.display()));
                verified.push(backup);
                backups.retain(|other| other.summary.wallet_id != wallet_id);
            }
            Err(problem) => {
                say(&format!("Left out {}: {problem}.", path.display()));
                backups.retain(|other| other.path != path);
            }
        }
    }
    Ok(verified)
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
fn verify(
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

/// Adds the other members as the newest backups name them.
fn add_cosigners(node: &Node<'_>, verified: &[Verified]) -> Result<(), CliError> {
    let mut summaries = Vec::from_iter(verified.iter().map(|backup| &backup.summary));
    summaries.sort_by_key(|summary| summary.created);
    let mut added = BTreeSet::new();
    for entry in summaries.iter().flat_map(|summary| &summary.cosigners).filter(|entry| added.insert(*entry)) {
        node.submit("addcosigner", vec![entry.as_str().into(), Value::from(true)].into())?;
    }
    Ok(())
}

/// Restores and unlocks backups that have the same passphrase.
fn restore_wallets(node: &Node<'_>, backups: &[&Verified], passphrase: Option<&str>) -> Result<(), CliError> {
    let names = Vec::from_iter(backups.iter().map(|backup| backup.summary.wallet_name.clone()));
    say(&format!("Restoring {}.", the_wallets(&names)));
    let files = Value::arr(backups.iter().map(|backup| backup.file.path.to_string_lossy().into_owned()));
    let params = Value::obj().with("files", files).with_opt("passphrase", passphrase);
    let restored =
        progress::beside(node, "restoreallwallets", || node.submit_own::<Progress>("restoreallwallets", params))?;
    let Some(mut restored) = restored else { return Ok(()) };
    restored.wallets.retain(|row| names.contains(&row.wallet));
    all_wallets::say_remaining(&restored);
    for name in restored.in_state(State::Done) {
        let wallet = node.for_wallet(Some(&name));
        if let Some(passphrase) = passphrase
            && is_locked(&wallet.get("getwalletinfo")?)
        {
            passphrase::try_unlock(&wallet, passphrase)?;
        }
    }
    Ok(())
}
