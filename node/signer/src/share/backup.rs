//! The share in a backup that is encrypted to the operator's recovery key (ADR 43).
//!
//! Such a backup holds the share's plaintext under that key, so that the 24 words alone recover it. The caller gets only ciphertext.

use std::io::{self, Read, Write};
use std::sync::Arc;

use keyless_recovery_key::{BackupKey, Summary};
use tss_wallet::seal::{self, SealContext};
use tss_wallet::{Family, MemberId, ShareStore, WalletDb};
use zeroize::Zeroizing;

use crate::env::entropy;
use crate::error::state::StateError;
use crate::share::key::SealingKey;

/// The row of the sealed share (`reference/backup-format.md`).
const ACTIVE_SHARE: &[u8] = b"active/share";

/// A share that was read back from a backup, and fits its public keys.
pub struct VerifiedShare(Zeroizing<Vec<u8>>);

impl VerifiedShare {
    /// Opens and checks a member's share in the database of an unpacked backup.
    pub fn read(db: &Arc<WalletDb>, member: MemberId, key: &SealingKey) -> Result<Self, StateError> {
        let share = ShareStore::new(Arc::clone(db), member).unlock(&key.0)?;

        let sealed = db.get(Family::Share, ACTIVE_SHARE)?;
        let sealed = sealed.ok_or_else(|| StateError::Damaged(db.path().to_owned(), "it holds no share"))?;
        let kind = format!("share/{}", share.public().epoch);
        let context = SealContext { wallet: &share.public().wallet, member: &member, kind: &kind };
        Ok(Self(seal::open(&key.0, &context, &sealed)?))
    }
}

/// Writes an ordinary backup, its summary and its share, all encrypted to `key`. A locked wallet has no `share` to add.
pub fn encrypt(
    key: &BackupKey,
    mut summary: Summary,
    share: Option<&VerifiedShare>,
    backup: impl Read,
    out: impl Write,
) -> io::Result<()> {
    summary.share = share.map(|share| share.0.to_vec());
    keyless_recovery_key::encrypt(key, &summary, backup, out, &mut entropy::rng())
}
