//! The epochs of this member's recorded paper share and last backup.

use keyless_signer::error::state::StateError;
use keyless_signer::schema::keys::{LAST_BACKUP, PAPER_EPOCH};
use keyless_signer::state::rosters::rosters;
use keyless_signer::wire::warnings::{ShareCopies, ShareCopy};
use tss_wallet::{Epoch, Family, PublicKeys, WalletDb};

/// A malformed row counts as no copy.
pub fn recorded(db: &WalletDb, now: &PublicKeys) -> Result<ShareCopies, StateError> {
    let copy = |key: &[u8]| -> Result<Option<ShareCopy>, StateError> {
        let Some(bytes) = db.get(Family::Claims, key)?.and_then(|row| row.first_chunk().copied()) else {
            return Ok(None);
        };
        let (epoch, known) = (Epoch(u32::from_be_bytes(bytes)), rosters(db)?);
        // A repaired member may not know a roster that is as old as its paper.
        let then = known.iter().rfind(|(since, _)| *since <= epoch).or(known.first()).filter(|_| epoch < now.epoch);
        Ok(Some(ShareCopy { epoch, threshold: then.map_or(&now.roster, |(_, roster)| roster).threshold() }))
    };
    Ok(ShareCopies { paper: copy(PAPER_EPOCH)?, backup: copy(LAST_BACKUP)? })
}
