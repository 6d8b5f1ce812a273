//! Key import: this member deals private keys that it was given to the wallet's quorum (ADR 15).
//!
//! An import is a refresh in which the coordinator adds keys, so it shares the certificate and the crash recovery of
//! [`super::reshare`]. It never costs a member its share: every holder must take part.

use std::sync::Arc;

use tss_wallet::keys::{ImportRecord, PrivateKeyToDeal};
use tss_wallet::redeal::KeyImport;
use tss_wallet::{MemberId, stack};

use crate::context::parts::Resharing;
use crate::error::QuorumError;
use crate::protocol::reshare::imports::{self, Import};
use crate::protocol::reshare::{Request, coordinator};
use crate::share::epoch::EpochState;
use crate::wire::ReshareKind;

/// Deals the keys that the wallet lacks, appends the records that it lacks, and wipes the keys. On success they are in force
/// on this member, which has waited for the others to announce the same. Returns at once if the wallet lacks nothing.
pub async fn import(
    cx: Resharing<'_>,
    share_state: &Arc<EpochState>,
    keys: Vec<PrivateKeyToDeal>,
    records: Vec<ImportRecord>,
) -> Result<(), QuorumError> {
    let public = public_part(cx.me(), &keys, records);
    let result = deal(cx, share_state, Import { public, secrets: keys }).await;
    // The messages that this thread has signed and sent held the other members' shares.
    stack::wipe();
    result
}

/// What the other members are shown. Its id is that of their approval requests.
pub fn public_part(me: MemberId, keys: &[PrivateKeyToDeal], records: Vec<ImportRecord>) -> KeyImport {
    KeyImport { importer: me, keys: keys.iter().map(PrivateKeyToDeal::public_key).collect(), records }
}

async fn deal(cx: Resharing<'_>, share_state: &Arc<EpochState>, import: Import) -> Result<(), QuorumError> {
    let share_state = cx.shares.get(&share_state.wallet()).unwrap_or_else(|| Arc::clone(share_state));
    if import.is_held(&share_state) {
        return Ok(());
    }
    if !imports::are_allowed(cx.chain, cx.settings) {
        return Err(QuorumError::KeyImportDisabled);
    }
    if share_state.is_locked() {
        return Err(QuorumError::Locked);
    }
    imports::describe(cx.host, &import.public).map_err(QuorumError::InvalidImport)?;
    let request = Request { kind: ReshareKind::Import, roster: share_state.public().roster.clone(), unasked: false };
    match coordinator::run_importing(cx, &share_state, &request, Some(&import)).await {
        Ok(_) => Ok(()),
        Err(QuorumError::CannotReshare { why, missing }) => Err(QuorumError::CannotImport { why, missing }),
        Err(error) => Err(error),
    }
}
