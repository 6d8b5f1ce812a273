//! `verifysharebackup`: checks that a backup holds a usable share of the current epoch, without restoring it.

use std::path::Path;
use std::sync::Arc;

use keyless_cosigner::EpochState;
use keyless_cosigner::error::state;
use keyless_cosigner::protocol::reshare::restore;
use keyless_cosigner::share::directory;
use keyless_cosigner::wire::refusal::peer_name;
use keyless_rpc::wallet::backend::BackupCheck;

use crate::backup::last_backup::BackupStamp;
use crate::chain_view::ChainView;
use crate::disk::unpacked::{UnpackedShare, with_unpacked};
use crate::manager::checks::ensure_same_chain;
use crate::manager::member::LocalMember;
use crate::manager::registry::Registry;
use crate::options::WalletOptions;

/// The file to verify does not exist.
#[derive(Debug, thiserror::Error)]
#[error("Backup file does not exist")]
pub struct NoBackupFile;

/// Verifies backups.
pub(crate) struct BackupVerifier<'a> {
    pub options: &'a WalletOptions,
    pub chain: &'a dyn ChainView,
    pub member: &'a LocalMember,
    pub registry: &'a Registry,
}

impl BackupVerifier<'_> {
    /// `verifysharebackup`.
    pub(crate) async fn verify(&self, file: &Path, passphrase: Option<&str>) -> Result<BackupCheck, NoBackupFile> {
        if !file.is_file() {
            return Err(NoBackupFile);
        }
        let check =
            with_unpacked(&self.options.files, file, async |dir| self.check_unpacked(dir, passphrase).await).await;
        Ok(check.unwrap_or_else(|error| invalid(&error)))
    }

    async fn check_unpacked(&self, dir: &Path, passphrase: Option<&str>) -> BackupCheck {
        let share = match UnpackedShare::open(dir) {
            Ok(share) => share,
            Err(error) => return invalid(&error),
        };
        let epoch = share.keys.epoch;
        let name = match directory::stored_invitation(&share.db) {
            Ok(stored) => stored.map(|(_, facts)| facts.name),
            Err(state::StateError::Row(row)) => return invalid(&row),
            Err(error) => return invalid(&error),
        };
        let staleness = async || {
            let cosigner = self.member.core()?;
            // A stale local share is no evidence of the quorum's current epoch.
            let here =
                cosigner.state(&share.keys.wallet).filter(|share_state| share_state.later().later_epoch().is_none());
            let now = here.map(|share_state| share_state.epoch());
            match now.filter(|now| *now >= epoch) {
                Some(now) if now == epoch => None,
                Some(now) => Some(format!("it is of epoch {epoch}, and the quorum is in epoch {now}")),
                // This node may have lost its own share, so ask the other members.
                None => restore::admit(cosigner, &share.keys, name.as_deref().unwrap_or_default(), false).await.err(),
            }
        };
        let reason = ensure_same_chain(self.chain, &share.db).err().map(|cause| cause.to_string());
        let reason = reason.or_else(|| share.prove(passphrase).err().map(|error| error.to_string()));
        let reason = if reason.is_none() { staleness().await } else { reason };
        if reason.is_none()
            && let Err(error) = self.record(&share)
        {
            tracing::warn!(wallet = name, %error, "the backup is valid, but that could not be recorded");
        }
        BackupCheck { wallet: name, peerid: Some(peer_name(&share.member)), epoch: Some(u64::from(epoch.0)), reason }
    }

    /// Records a valid backup for `getquoruminfo`, if it is of this member's own current share.
    fn record(&self, share: &UnpackedShare) -> Result<(), state::StateError> {
        let loaded = self.registry.by_id(share.keys.wallet).and_then(|wallet| wallet.keys());
        let own = loaded.map(|keys| keys.share_state).or_else(|| self.member.core()?.state(&share.keys.wallet));
        let is_same = |own: &Arc<EpochState>| {
            own.index_of(&share.member) == Some(own.me()) && own.public().statement() == share.keys.statement()
        };
        let Some(own) = own.filter(is_same) else { return Ok(()) };
        BackupStamp::of_store(&share.store, share.keys.epoch)?.record_verified(&own)
    }
}

fn invalid(error: &dyn std::fmt::Display) -> BackupCheck {
    BackupCheck { reason: Some(error.to_string()), ..BackupCheck::default() }
}
