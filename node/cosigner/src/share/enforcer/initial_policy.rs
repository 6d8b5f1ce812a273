//! The policy of a share whose operator has set none.

use bitcoin::Network;
use tss_wallet::policy::Policy;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, WalletDb};

use crate::error::state::StateError;
use crate::schema::keys::{AUDIT_HEAD, POLICY};
use crate::schema::records::VersionedPolicy;
use crate::schema::rows::encoded;

/// The policy for a database that stores none. Only regtest has one.
///
/// A new regtest share signs any fee, as Core does, and stores that policy. A share that already has an audit log was made
/// by an earlier release, and keeps that release's fee cap.
pub(super) fn establish(db: &WalletDb, network: Network) -> Result<VersionedPolicy, StateError> {
    let mut initial = VersionedPolicy { version: 0, policy: Policy::default_of(network) };
    if let Some(policy) = &mut initial.policy
        && db.get(Family::Claims, AUDIT_HEAD)?.is_none()
    {
        policy.max_fee = None;
        // The write of the first audit entry makes this one durable too.
        db.write(Batch::new().put(Family::Claims, POLICY, encoded(db, &initial)?), Sync::No)?;
    }
    Ok(initial)
}
