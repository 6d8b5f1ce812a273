//! Checks an automatic backup before it counts.

use std::path::Path;

use keyless_cosigner::EpochState;
use keyless_cosigner::error::state::StateError;
use tss_wallet::Family;
use tss_wallet::seal::{self, Protection, SealContext, SealKey};
use zeroize::Zeroizing;

use crate::backup::BackupError;
use crate::backup::last_backup::BackupStamp;
use crate::backup::mounted::DiskError;
use crate::disk::archive::ArchiveError;
use crate::disk::unpacked::{UnpackedError, UnpackedShare, with_unpacked};
use crate::node_files::NodeFiles;

/// The row of the sealed share (`reference/backup-format.md`).
const ACTIVE_SHARE: &[u8] = b"active/share";

#[derive(Debug, thiserror::Error)]
pub(super) enum AutomaticBackupError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Write(#[from] BackupError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Share(#[from] StateError),
    #[error("the file does not read back: {0}")]
    Unpacked(#[from] UnpackedError),
    #[error("the file holds another share")]
    OtherShare,
    #[error("the file reads back with other contents")]
    Changed,
}

/// A backup of the share in use.
pub(super) struct Checked {
    pub stamp: BackupStamp,
    /// The plaintext of its share. `None` while the share is locked, and the backup is then not verified.
    pub share: Option<Zeroizing<Vec<u8>>>,
}

impl Checked {
    /// A locked share's backup can be verified only with the passphrase.
    pub async fn read(
        files: &NodeFiles,
        share_state: &EpochState,
        file: &Path,
        passphrase: Option<&str>,
    ) -> Result<Self, AutomaticBackupError> {
        let check = async |dir: &Path| {
            let copy = UnpackedShare::open(dir)?;
            if copy.keys.statement() != share_state.public().statement() {
                return Err(AutomaticBackupError::OtherShare);
            }
            let stamp = BackupStamp::of_store(&copy.store, &copy.db, copy.keys.epoch)?;
            Ok(Self { stamp, share: unseal(&copy, share_state, passphrase)? })
        };
        with_unpacked(files, file, check).await?
    }
}

/// Checks the copy's share against its public keys, and returns the plaintext.
fn unseal(
    copy: &UnpackedShare,
    share_state: &EpochState,
    passphrase: Option<&str>,
) -> Result<Option<Zeroizing<Vec<u8>>>, AutomaticBackupError> {
    let sealed = copy.db.get(Family::Share, ACTIVE_SHARE).map_err(UnpackedError::from)?;
    let sealed = sealed.ok_or(UnpackedError::NoShare)?;
    let kind = format!("share/{}", copy.keys.epoch);
    let context = SealContext { wallet: &copy.keys.wallet, member: &copy.member, kind: &kind };
    match (passphrase, seal::protection_of(&sealed).map_err(UnpackedError::from)?) {
        (Some(passphrase), Protection::Passphrase(params)) => {
            let open = || -> Result<_, UnpackedError> {
                let key = SealKey::from_passphrase(passphrase.as_bytes(), params)?;
                copy.prove_with(&key)?;
                Ok(seal::open(&key, &context, &sealed)?)
            };
            Ok(Some(open()?))
        }
        _ if share_state.secret().opens_copy(&copy.store)? => Ok(share_state.secret().unseal(&context, &sealed)?),
        _ => Ok(None),
    }
}
