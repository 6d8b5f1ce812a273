//! `-backupdir`: a backup whenever the last one is outdated, read back before it counts.
//!
//! With a recovery key, [`super::encrypted`] writes the file. Without one, only a share with a passphrase is written. That
//! file's name follows from the share and its backup stamp, so the directory itself says whether a backup is due.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::{Hash as _, sha256};
use bitcoin::hex::DisplayHex as _;
use keyless_cosigner::EpochState;
use keyless_cosigner::env::Instant;
use keyless_cosigner::error::state::StateError;
use keyless_cosigner::protocol::warnings::publish_backup_key;
use keyless_durable as durable;
use keyless_rpc::wallet::backend::{Warning, WarningKind};
use parking_lot::Mutex;

use crate::backup::encrypted::{Wanted, Written};
use crate::backup::last_backup::BackupStamp;
use crate::backup::read_back::{AutomaticBackupError, Checked};
use crate::backup::target::Target;
use crate::backup::{Backup, exposed, file_names, mounted};
use crate::disk::archive::{self, ArchiveError};
use crate::quorum::{Keys, Quorum};

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The file that holds the current share.
#[derive(Clone)]
enum Latest {
    WithPassphrase { file: PathBuf, is_verified: bool },
    WithRecoveryKey(Written),
}

impl Latest {
    fn file(&self) -> &Path {
        match self {
            Self::WithPassphrase { file, .. } | Self::WithRecoveryKey(Written { file, .. }) => file,
        }
    }
}

#[derive(Default)]
struct Progress {
    latest: Option<Latest>,
    failure: Option<(Instant, String)>,
    /// Updated by the maintenance tick, so that no RPC call waits for the backup disk.
    exposed: Option<Warning>,
}

pub(crate) struct AutomaticBackup {
    backup: Arc<Backup>,
    running: tokio::sync::Mutex<()>,
    progress: Mutex<Progress>,
}

impl AutomaticBackup {
    pub(crate) fn new(backup: Arc<Backup>) -> Self {
        Self { backup, running: tokio::sync::Mutex::default(), progress: Mutex::default() }
    }

    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let problem = self.problem();
        problem.into_iter().chain(self.progress.lock().exposed.clone()).collect()
    }

    /// Why the directory gets no backup, if that is so.
    fn problem(&self) -> Option<Warning> {
        let keys = self.backup.quorum.keys()?;
        let target = match Target::read(&self.backup.options) {
            Ok(target) => target?,
            Err(error) => {
                let warning = Warning::new(WarningKind::BackupFailed, format!("No backup is written: {error}."));
                return Some(warning.advise(" Run keyless-cli -setup backups"));
            }
        };
        let dir = target.dir.display();
        if target.key.is_none() && !keys.share_state.secret().is_encrypted() {
            let problem = format!("-backupdir takes only encrypted backups, so {dir} gets none of this share.");
            let warning = Warning::new(WarningKind::BackupFailed, problem).advise(" Run encryptwallet");
            return Some(warning.with_step(Some(("Set a passphrase", &["-stdin", "encryptwallet"]))));
        }
        let (_, cause) = self.progress.lock().failure.clone()?;
        let problem = format!(
            "The backup to {dir} (-backupdir) has failed: {cause}. Check that directory; the node keeps trying"
        );
        Some(Warning::new(WarningKind::BackupFailed, problem))
    }

    /// The file that holds the current share, under the current settings.
    pub(crate) fn current_file(&self) -> Option<PathBuf> {
        let (keys, target) = self.keys_and_target()?;
        let latest = self.progress.lock().latest.clone()?;
        let is_current = match (&latest, target.key) {
            (Latest::WithRecoveryKey(written), Some(key)) => {
                Wanted::new(&self.backup, &keys, &target.dir, key).ok()?.is_held_by(written)
            }
            (Latest::WithPassphrase { file, .. }, None) => *file == self.plain_file(&keys, &target).ok()?,
            _ => false,
        };
        is_current.then(|| latest.file().to_owned())
    }

    fn keys_and_target(&self) -> Option<(Keys, Target)> {
        let keys = self.backup.quorum.keys().filter(|_| !self.backup.ledger.is_closed())?;
        Some((keys, Target::read(&self.backup.options).ok()??))
    }

    /// Whether a file is yet to be written, or can be verified now.
    fn is_due(&self, keys: &Keys, target: &Target, has_passphrase: bool) -> bool {
        let can_unseal = has_passphrase || keys.share_state.share().is_some();
        let latest = self.progress.lock().latest.clone();
        match (target.key, latest) {
            (Some(key), Some(Latest::WithRecoveryKey(written))) => Wanted::new(&self.backup, keys, &target.dir, key)
                .is_ok_and(|wanted| !wanted.is_met_by(&written, can_unseal)),
            (Some(_), _) => true,
            (None, _) if !keys.share_state.secret().is_encrypted() => false,
            (None, Some(Latest::WithPassphrase { file, is_verified })) => self
                .plain_file(keys, target)
                .is_ok_and(|wanted| wanted != file || (can_unseal && !is_verified) || !file.is_file()),
            (None, _) => true,
        }
    }

    /// Starts a backup if one is due, unless one has just failed.
    pub(crate) fn start_if_due(self: &Arc<Self>) {
        let Some(keys) = self.backup.quorum.keys().filter(|_| !self.backup.ledger.is_closed()) else { return };
        let Ok(target) = Target::read(&self.backup.options) else { return };
        report_key(&keys, target.as_ref());
        let exposed = target.as_ref().and_then(|target| exposed::warning(self.backup.ledger.name(), &keys, target));
        let has_just_failed = {
            let mut progress = self.progress.lock();
            progress.exposed = exposed;
            progress.failure.as_ref().is_some_and(|(at, _)| at.elapsed() < RETRY_INTERVAL)
        };
        let is_due = || target.is_some_and(|target| self.is_due(&keys, &target, false));
        if !has_just_failed && self.running.try_lock().is_ok() && is_due() {
            let this = Arc::clone(self);
            self.backup.env.spawn(async move || this.run(None).await);
        }
    }

    /// Writes and verifies a backup if one is due. A locked share's backup can be verified only with the passphrase.
    pub(crate) async fn run(&self, passphrase: Option<&str>) {
        let _running = self.running.lock().await;
        let Some((keys, target)) = self.keys_and_target() else { return };
        if !self.is_due(&keys, &target, passphrase.is_some()) {
            return;
        }
        // The other members learn of a new key before any share is encrypted to it.
        report_key(&keys, Some(&target));
        let outcome = self.ensure(&keys, &target, passphrase).await;
        let wallet = self.backup.ledger.name();
        let mut progress = self.progress.lock();
        match outcome {
            Ok(latest) => {
                tracing::info!(wallet, file = %latest.file().display(), "the current share is backed up");
                progress.latest = Some(latest);
                progress.failure = None;
            }
            Err(error) => {
                // The backup stays due, so that the failure ends when its disk returns.
                progress.latest = None;
                if progress.failure.replace((Instant::now(), error.to_string())).is_none() {
                    let dir = target.dir.display();
                    tracing::error!(wallet, %dir, %error, "the backup has failed, and will be retried");
                }
            }
        }
    }

    pub(crate) fn has_recovery_key(&self) -> bool {
        self.keys_and_target().is_some_and(|(_, target)| target.key.is_some())
    }

    /// A warning for an operator who relies on automatic backups.
    pub(crate) fn unload_warning(&self) -> Option<String> {
        const WARNING: &str = "While the wallet is unloaded, its share still takes part in changes of shares, but gets no \
                               automatic backup. Load the wallet after each change";
        let is_member = matches!(self.backup.quorum.keys()?.quorum, Quorum::Network(_));
        (is_member && self.has_recovery_key()).then(|| WARNING.to_owned())
    }

    /// Writes a backup that is due while the share is still unlocked, so that the recovery words alone open it.
    pub(crate) async fn before_close(&self) {
        if self.has_recovery_key() {
            self.run(None).await;
        }
    }

    /// Waits for a running backup of a closed wallet.
    pub(crate) async fn close(&self) {
        drop(self.running.lock().await);
    }

    async fn ensure(
        &self,
        keys: &Keys,
        target: &Target,
        passphrase: Option<&str>,
    ) -> Result<Latest, AutomaticBackupError> {
        mounted::prepare(&target.dir, &self.backup.options.files.backup_disk())?;
        if let Some(key) = target.key {
            let wanted = Wanted::new(&self.backup, keys, &target.dir, key)?;
            return wanted.ensure(passphrase).await.map(Latest::WithRecoveryKey);
        }
        let file = self.plain_file(keys, target)?;
        let is_verified = self.ensure_plain(&keys.share_state, &file, passphrase).await?;
        Ok(Latest::WithPassphrase { file, is_verified })
    }

    /// Returns whether the share in the file was unsealed.
    async fn ensure_plain(
        &self,
        share_state: &EpochState,
        file: &Path,
        passphrase: Option<&str>,
    ) -> Result<bool, AutomaticBackupError> {
        let read_back = async || {
            let checked = Checked::read(&self.backup.options.files, share_state, file, passphrase).await?;
            checked.record(share_state)?;
            Ok(checked.share.is_some())
        };
        if file.exists() {
            match read_back().await {
                Ok(is_verified) => return Ok(is_verified),
                Err(error @ AutomaticBackupError::Archive(ArchiveError::Io { .. } | ArchiveError::Store(_))) => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::warn!(file = %file.display(), %error, "a backup is damaged, and is written again");
                    durable::rename(file, &file.with_extension("damaged")).map_err(archive::io(file))?;
                }
            }
        }
        self.backup.try_write(file)?;
        read_back().await
    }

    /// Its name ends in a hash that differs for each sharing, passphrase and tightening of the policy.
    fn plain_file(&self, keys: &Keys, target: &Target) -> Result<PathBuf, StateError> {
        let share_state = &keys.share_state;
        let hash = sha256::Hash::hash(
            &[share_state.public().statement().to_vec(), BackupStamp::of(share_state)?.value()].concat(),
        );
        let prefix = file_names::prefix(self.backup.ledger.name(), keys);
        Ok(target.dir.join(format!("{prefix}{}-encrypted-{}.bak", share_state.epoch(), hash[..4].as_hex())))
    }
}

fn report_key(Keys { quorum, share_state }: &Keys, target: Option<&Target>) {
    let fingerprint = target.and_then(|target| target.key).map(|key| key.fingerprint().0);
    publish_backup_key(quorum.core().publishing(), share_state, fingerprint);
}
