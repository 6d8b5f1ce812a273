//! Chooses among the encrypted backups in the operators' folders, and decrypts the chosen ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use keyless_recovery_key::{
    EncryptedBackup, KeyFingerprint, OpenError, encrypted_files, key_of_file, newest_of_each_member,
};
use zeroize::Zeroizing;

use crate::backup::Unsealed;
use crate::inputs::Decrypted;
use crate::options::{Action, Options};
use crate::output::Failure;
use crate::recovery_key::Keys;

const NO_BACKUPS: &str = "it cannot be read: it is a directory without encrypted backups. Mount its disk, or name the backup \
    files in it. To get a backup from a member's wallet directory, start keylessd with that -walletdir, and run loadwallet and \
    backupwallet";

/// The command line's files, by kind.
#[derive(Default)]
pub struct Sources {
    /// Ordinary backups, sheets and papers.
    pub others: Vec<PathBuf>,
    /// The decrypted backups of each wallet, with its name.
    pub wallets: Vec<(String, Vec<Decrypted>)>,
    /// The encrypted files that are unusable.
    pub problems: Vec<Failure>,
}

/// The encrypted backups that an argument names. There are none in any other kind of input.
fn files_of(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        return encrypted_files(path).unwrap_or_default();
    }
    // Another kind of input may be a pipe, which can be read only once.
    let is_encrypted = path.is_file() && !matches!(key_of_file(path), Err(OpenError::NotEncrypted | OpenError::Io(_)));
    Vec::from_iter(is_encrypted.then(|| path.to_owned()))
}

impl Sources {
    pub fn read(options: &Options) -> Result<Self, Failure> {
        let mut sources = Self::default();
        let mut keys = Keys::new(&options.words_files)?;
        let mut by_wallet: BTreeMap<[u8; 32], Vec<EncryptedBackup>> = BTreeMap::new();
        for path in &options.files {
            let files = files_of(path);
            if files.is_empty() && path.is_dir() {
                sources.note(path, NO_BACKUPS);
                continue;
            }
            if files.is_empty() {
                sources.others.push(path.clone());
                continue;
            }
            for backup in sources.open(path, &files, &mut keys)? {
                by_wallet.entry(backup.summary.wallet_id).or_default().push(backup);
            }
        }
        if let Some(name) = &options.wallet {
            let names =
                BTreeSet::from_iter(by_wallet.values().flatten().map(|backup| backup.summary.wallet_name.clone()));
            by_wallet.retain(|_, backups| backups.iter().any(|backup| backup.summary.wallet_name == *name));
            if by_wallet.is_empty() {
                return Err(Failure::new("--wallet", format!("the encrypted backups are of the wallets {names:?}")));
            }
        }
        let needs_threshold = matches!(options.action, Action::ExportKeys(_));
        for backups in by_wallet.into_values() {
            let name = backups[0].summary.wallet_name.clone();
            let decrypted = sources.decrypt_best(backups, needs_threshold);
            sources.wallets.push((name, decrypted));
        }
        sources.wallets.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(sources)
    }

    fn note(&mut self, file: &Path, problem: impl std::fmt::Display) {
        self.problems.push(Failure::new(file.display(), problem));
    }

    fn open(&mut self, argument: &Path, files: &[PathBuf], keys: &mut Keys) -> Result<Vec<EncryptedBackup>, Failure> {
        let mut by_key: BTreeMap<KeyFingerprint, Vec<&PathBuf>> = BTreeMap::new();
        for file in files {
            match key_of_file(file) {
                Ok(fingerprint) => by_key.entry(fingerprint).or_default().push(file),
                Err(error) => self.note(file, error),
            }
        }
        if !by_key.is_empty() {
            keys.obtain(argument, &Vec::from_iter(by_key.keys().copied()))?;
        }
        let mut opened = Vec::new();
        for (fingerprint, files) in by_key {
            let Some(key) = keys.get(&fingerprint) else {
                let problem = format!(
                    "its backups for the recovery key {fingerprint} are left out. If they are newer, add those words with \
                     --words-file"
                );
                self.note(argument, problem);
                continue;
            };
            for file in files {
                match EncryptedBackup::open(file, key) {
                    Ok(backup) => opened.push(backup),
                    Err(error) => self.note(file, error),
                }
            }
        }
        Ok(opened)
    }

    /// A damaged file gives way to the next best.
    fn decrypt_best(&mut self, mut backups: Vec<EncryptedBackup>, needs_threshold: bool) -> Vec<Decrypted> {
        loop {
            let decrypt = |backup: &EncryptedBackup| {
                let mut bytes = Zeroizing::new(Vec::new());
                backup.decrypt(&mut *bytes).map_err(|error| (backup.path.clone(), error))?;
                Ok(Decrypted { source: backup.path.display().to_string(), bytes, share: share_of(backup, &backups) })
            };
            match choose(&backups, needs_threshold)
                .into_iter()
                .map(decrypt)
                .collect::<Result<_, (PathBuf, OpenError)>>()
            {
                Ok(decrypted) => return decrypted,
                Err((file, error)) => {
                    self.note(&file, error);
                    backups.retain(|backup| backup.path != file);
                }
            }
        }
    }
}

/// Each member's newest backup, and with `needs_threshold` also those of the latest epoch that enough members have.
/// If that epoch needs a passphrase, those of the latest one that needs none are added.
fn choose(backups: &[EncryptedBackup], needs_threshold: bool) -> Vec<&EncryptedBackup> {
    let mut chosen = newest_of_each_member(backups);
    let statements = BTreeSet::from_iter(backups.iter().map(|backup| backup.summary.statement));
    let of_statement =
        |statement| newest_of_each_member(backups.iter().filter(|backup| backup.summary.statement == statement));
    let is_enough = |set: &Vec<&EncryptedBackup>| set.iter().all(|one| usize::from(one.summary.threshold) <= set.len());
    let epoch = |set: &Vec<&EncryptedBackup>| set[0].summary.epoch;
    let complete = statements.iter().copied().map(of_statement).filter(is_enough).max_by_key(epoch);
    let unsealed = |statement| {
        let mut set = of_statement(statement);
        set.retain(|backup| share_of(backup, backups).is_some());
        Some(set).filter(|set| !set.is_empty() && is_enough(set))
    };
    let without_passphrase = statements.into_iter().filter_map(unsealed).max_by_key(epoch);
    for backup in complete.into_iter().chain(without_passphrase).filter(|_| needs_threshold).flatten() {
        if !chosen.iter().any(|known| known.path == backup.path) {
            chosen.push(backup);
        }
    }
    chosen
}

/// A file that was written while the share was locked borrows the share from an earlier one.
fn share_of(backup: &EncryptedBackup, all: &[EncryptedBackup]) -> Option<Unsealed> {
    let member = backup.summary.member;
    let summaries = [backup].into_iter().chain(all).map(|other| &other.summary);
    let mut same = summaries.filter(|other| other.member == member && other.statement == backup.summary.statement);
    same.find_map(|other| other.share.clone())
        .map(|plaintext| Unsealed { member, plaintext: Zeroizing::new(plaintext) })
}
