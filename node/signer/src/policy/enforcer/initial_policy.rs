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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::policy::enforcer::scratch::Scratch;

    #[test]
    fn only_a_new_regtest_share_stores_a_policy_without_a_fee_cap() {
        let released = Policy::default_of(Network::Regtest);
        let uncapped = released.clone().map(|policy| Policy { max_fee: None, ..policy });
        for (network, has_log, policy, is_stored) in [
            (Network::Bitcoin, false, None, false),
            (Network::Regtest, true, released, false),
            (Network::Regtest, false, uncapped, true),
        ] {
            let (disk, expected) = (Scratch::new(), VersionedPolicy { version: 0, policy });
            if has_log {
                disk.put(AUDIT_HEAD, vec![1]);
            }
            assert_eq!(establish(&disk.db, network).unwrap(), expected);
            assert_eq!(disk.get(POLICY), is_stored.then(|| encoded(&disk.db, &expected).unwrap()));
        }
    }
}
