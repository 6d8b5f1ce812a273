//! How the policy is stored.
//!
//! A release that would ignore one of a policy's settings must sign nothing. So such a policy is in a row that the release does
//! not read, and the row that it does read has the same version and no policy.

use bitcoin::Network;
use tss_wallet::policy::{FullPolicy, Restrictions};
use tss_wallet::store::Batch;
use tss_wallet::{Family, WalletDb};

use crate::error::state::{GuardError, StateError};
use crate::schema::keys::{DELAYED_POLICY, POLICY, RESTRICTED_POLICY, SCHEDULED_POLICY};
use crate::schema::records::{PolicyRow, ScheduledPolicy, VersionedPolicy};
use crate::schema::rows::encoded;
use crate::share::enforcer::initial_policy;

fn row<T>(db: &WalletDb, key: &[u8], decode: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, StateError> {
    let damaged = || StateError::Guard(db.path().to_owned(), GuardError::Policy);
    db.get(Family::Claims, key)?.map(|stored| decode(&stored).ok_or_else(damaged)).transpose()
}

/// The policy in force, its restrictions and its loosening delay in seconds.
pub(super) fn read(db: &WalletDb, network: Network) -> Result<(VersionedPolicy, Restrictions, u64), StateError> {
    let plain: VersionedPolicy = match row(db, POLICY, |stored| postcard::from_bytes(stored).ok())? {
        Some(plain) => plain,
        None => initial_policy::establish(db, network)?,
    };
    let delayed: Option<PolicyRow> = row(db, DELAYED_POLICY, |stored| postcard::from_bytes(stored).ok())?;
    // After a downgrade, an earlier release may have set a newer policy.
    Ok(match (delayed, row(db, RESTRICTED_POLICY, VersionedPolicy::read_restricted)?) {
        (Some(delayed), _) if delayed.version == plain.version => {
            let full = delayed.full();
            (
                VersionedPolicy { version: plain.version, policy: Some(full.policy) },
                full.restrictions,
                full.loosening_delay_seconds,
            )
        }
        (_, Some((policy, restrictions))) if policy.version == plain.version => (policy, restrictions, 0),
        _ => (plain, Restrictions::default(), 0),
    })
}

/// The scheduled policy, unless an earlier release has set another since.
pub(super) fn read_scheduled(db: &WalletDb, version_in_force: u64) -> Result<Option<ScheduledPolicy>, StateError> {
    let scheduled: Option<ScheduledPolicy> = row(db, SCHEDULED_POLICY, |stored| postcard::from_bytes(stored).ok())?;
    Ok(scheduled.filter(|scheduled| scheduled.next.version > version_in_force))
}

/// The writes that put a policy in force, with none scheduled.
pub(super) fn writes(db: &WalletDb, version: u64, full: &FullPolicy) -> Result<Batch, StateError> {
    let mut batch = Batch::new();
    for key in [RESTRICTED_POLICY, DELAYED_POLICY, SCHEDULED_POLICY] {
        batch.delete(Family::Claims, key);
    }
    let mut plain = VersionedPolicy { version, policy: Some(full.policy.clone()) };
    if full.loosening_delay_seconds > 0 {
        batch.put(Family::Claims, DELAYED_POLICY, encoded(db, &PolicyRow::new(version, full.clone()))?);
        plain.policy = None;
    } else if !full.restrictions.is_empty() {
        batch.put(Family::Claims, RESTRICTED_POLICY, encoded(db, &plain.with(&full.restrictions))?);
        plain.policy = None;
    }
    batch.put(Family::Claims, POLICY, encoded(db, &plain)?);
    Ok(batch)
}
