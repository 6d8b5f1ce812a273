//! How the policy is stored.
//!
//! A release that would ignore one of a policy's settings must sign nothing. So a policy with any setting beside [`Policy`] is in one
//! row that ends with named fields, and the row that every release reads has the same version and no policy. A release that meets
//! a name which it does not know has no policy either. A new setting is a new name, not a new row.
//!
//! [`Policy`]: tss_wallet::policy::Policy

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::Network;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tss_wallet::policy::{Extensions, FullPolicy, REGISTERED_DESCRIPTORS, Restrictions};
use tss_wallet::store::Batch;
use tss_wallet::{Family, WalletDb};

use crate::error::state::{EnforcerError, StateError};
use crate::policy::enforcer::initial_policy;
use crate::schema::keys::{
    DELAYED_POLICY, FULL_POLICY, POLICY, RESTRICTED_POLICY, SCHEDULED_FULL_POLICY, SCHEDULED_POLICY,
};
use crate::schema::records::{PolicyRow, ScheduledPolicy, VersionedPolicy};
use crate::schema::rows::encoded;

/// A looser policy that waits for the delay of the one in force.
#[derive(Debug, Clone)]
pub(super) struct Scheduled {
    /// Unix time.
    pub effective: u64,
    /// The policy as the audit log shows it.
    pub description: String,
    pub version: u64,
    pub next: FullPolicy,
}

fn row<T>(db: &WalletDb, key: &[u8], decode: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, StateError> {
    let damaged = || StateError::Enforcer(db.path().to_owned(), EnforcerError::Policy);
    db.get(Family::Claims, key)?.map(|stored| decode(&stored).ok_or_else(damaged)).transpose()
}

/// Reads the row `key` with its named fields, or else the row `released`, which has none. The extensions are `None` if a name is
/// unknown.
fn extended<T: DeserializeOwned>(
    db: &WalletDb,
    key: &[u8],
    released: &[u8],
    is_current: impl Fn(&T) -> bool,
) -> Result<Option<(T, Option<Extensions>)>, StateError> {
    let with_fields = row(db, key, |stored| {
        let (value, fields): (T, BTreeMap<String, Vec<u8>>) = postcard::from_bytes(stored).ok()?;
        Some((value, Extensions::from_fields(&fields).ok()?))
    })?;
    let without = row(db, released, |stored| Some((postcard::from_bytes(stored).ok()?, Some(Extensions::default()))))?;

    // The released row can be current beside the other only if an earlier release wrote it later.
    Ok([without, with_fields].into_iter().flatten().find(|(value, _)| is_current(value)))
}

fn with_fields(db: &WalletDb, value: impl Serialize, extensions: &Extensions) -> Result<Vec<u8>, StateError> {
    let fields =
        extensions.to_fields().map_err(|_| StateError::Enforcer(db.path().to_owned(), EnforcerError::Encode))?;
    encoded(db, &(value, fields))
}

/// The version of the policy, and the policy in force.
pub(super) fn read(db: &WalletDb, network: Network) -> Result<(u64, Option<FullPolicy>), StateError> {
    let plain: VersionedPolicy = match row(db, POLICY, |stored| postcard::from_bytes(stored).ok())? {
        Some(plain) => plain,
        None => initial_policy::establish(db, network)?,
    };
    let version = plain.version;

    // After a downgrade, an earlier release may have set a newer policy.
    let full = extended(db, FULL_POLICY, DELAYED_POLICY, |full: &PolicyRow| full.version == version)?;
    let restricted = row(db, RESTRICTED_POLICY, VersionedPolicy::read_restricted)?;

    let (plain, restrictions) = match (full, restricted) {
        (Some((full, Some(extensions))), _) => return Ok((version, Some(full.full().with_extensions(extensions)))),
        (Some((_, None)), _) => {
            tracing::warn!(
                "the signing policy has a setting of a later release, so this member signs nothing; upgrade it, or \
                 run setsigningpolicy"
            );
            return Ok((version, None));
        }
        (None, Some(restricted)) if restricted.0.version == version => restricted,
        (None, _) => (plain, Restrictions::default()),
    };
    Ok((version, plain.policy.map(|policy| FullPolicy::new(policy, restrictions, 0))))
}

/// The scheduled policy, unless an earlier release has set another since.
pub(super) fn read_scheduled(db: &WalletDb, version_in_force: u64) -> Result<Option<Scheduled>, StateError> {
    let is_current = |scheduled: &ScheduledPolicy| scheduled.next.version > version_in_force;
    let found = extended(db, SCHEDULED_FULL_POLICY, SCHEDULED_POLICY, is_current)?;
    Ok(found.and_then(|(ScheduledPolicy { effective, description, next }, extensions)| {
        Some(Scheduled {
            effective,
            description,
            version: next.version,
            next: next.full().with_extensions(extensions?),
        })
    }))
}

/// The writes that leave no policy scheduled.
pub(super) fn unscheduling() -> Batch {
    let mut batch = Batch::new();
    batch.delete(Family::Claims, SCHEDULED_POLICY).delete(Family::Claims, SCHEDULED_FULL_POLICY);
    batch
}

/// The writes that schedule a policy.
pub(super) fn scheduling(db: &WalletDb, scheduled: &Scheduled) -> Result<Batch, StateError> {
    let Scheduled { effective, description, version, next } = scheduled.clone();
    let row = ScheduledPolicy { effective, description, next: PolicyRow::new(version, next) };
    let mut batch = unscheduling();
    batch.put(Family::Claims, SCHEDULED_FULL_POLICY, with_fields(db, row, &scheduled.next.extensions)?);
    Ok(batch)
}

/// The writes that put a policy in force, with none scheduled.
pub(super) fn writes(db: &WalletDb, version: u64, full: &FullPolicy) -> Result<Batch, StateError> {
    let mut batch = unscheduling();
    for key in [RESTRICTED_POLICY, DELAYED_POLICY, FULL_POLICY] {
        batch.delete(Family::Claims, key);
    }

    // This list only grows: a descriptor that the policy drops may still have coins.
    if !full.extensions.descriptors.is_empty() {
        let before =
            row(db, REGISTERED_DESCRIPTORS, |stored| String::from_utf8(stored.to_vec()).ok())?.unwrap_or_default();
        let all = BTreeSet::from_iter(before.lines().chain(full.extensions.descriptors.iter().map(String::as_str)));
        batch.put(Family::Claims, REGISTERED_DESCRIPTORS, Vec::from_iter(all).join("\n").into_bytes());
    }

    // The row that every release reads gets the policy only if no setting would be lost there.
    let is_plain = *full == FullPolicy::new(full.policy.clone(), Restrictions::default(), 0);
    if !is_plain {
        let row = PolicyRow::new(version, full.clone());
        batch.put(Family::Claims, FULL_POLICY, with_fields(db, row, &full.extensions)?);
    }
    let plain = VersionedPolicy { version, policy: is_plain.then(|| full.policy.clone()) };
    batch.put(Family::Claims, POLICY, encoded(db, &plain)?);
    Ok(batch)
}
