//! The successor for which this member's operator has retired a wallet, and that successor's receiving addresses.
//!
//! A member derives the addresses from its own share of the successor, so a signing request needs no claim about them.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bitcoin::ScriptBuf;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::wallet::keychain::{ChainId, KeyId, Keychains};
use tss_wallet::{Family, WalletDb, WalletId};

use crate::error::state::StateError;
use crate::policy::enforcer::PolicyEnforcer;
use crate::schema::keys::{RELEARNED_SUCCESSOR, SUCCESSOR};
use crate::schema::rows;
use crate::state::leases::AddressLeases;

/// The stored row of a retired wallet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    /// The successor's ID.
    pub wallet: WalletId,
    /// Its name on this node at the time of the retirement.
    pub name: String,
    /// The Unix time at which the policy's loosening delay ends. `None` if the policy had no delay.
    pub effective: Option<u64>,
}

/// A cache of one wallet's leased receiving addresses. Every member watches those, so a coin sent there cannot be overlooked.
#[derive(Default)]
pub(crate) struct Addresses {
    pub wallet: Option<WalletId>,
    /// Whether the wallet belongs to another set of embedded co-signers, and so is not among this co-signer's shares.
    pub is_embedded: bool,
    /// The first index of each chain that is not in `scripts`.
    ends: BTreeMap<ChainId, u32>,
    pub scripts: HashSet<ScriptBuf>,
}

impl Addresses {
    /// Derives the receiving addresses that were leased since the last call.
    pub fn update(&mut self, wallet: WalletId, keys: &Keychains, leases: &AddressLeases) {
        if self.wallet != Some(wallet) {
            *self = Self { wallet: Some(wallet), ..Self::default() };
        }
        let marks = leases.high_water_marks();
        for (chain, mark) in marks.into_iter().filter(|(chain, _)| !chain.branch.is_change()) {
            let first = self.ends.insert(chain, mark).unwrap_or(0);
            let derived = (first..mark).filter_map(|index| keys.derive(KeyId { chain, index }));
            self.scripts.extend(derived.map(|key| key.script));
        }
    }
}

/// Whether one wallet is retired on this member.
pub struct Retirement {
    db: Arc<WalletDb>,
    enforcer: Arc<PolicyEnforcer>,
    successor: Mutex<Option<Successor>>,
    /// Locked after `successor`. It is `None` while that is set.
    relearned: Mutex<Option<WalletId>>,
    addresses: Mutex<Addresses>,
}

impl Retirement {
    pub(crate) fn open(db: &Arc<WalletDb>, enforcer: &Arc<PolicyEnforcer>) -> Result<Self, StateError> {
        let successor = Mutex::new(rows::get(db, "the wallet's successor", SUCCESSOR)?);
        let relearned = Mutex::new(rows::get(db, "the wallet's relearned successor", RELEARNED_SUCCESSOR)?);
        Ok(Self {
            db: Arc::clone(db),
            enforcer: Arc::clone(enforcer),
            successor,
            relearned,
            addresses: Mutex::default(),
        })
    }

    /// `None` unless the wallet is retired.
    pub fn successor(&self) -> Option<Successor> {
        self.successor.lock().clone()
    }

    /// The successor that the operator has named, or that this member has relearned. It must not choose where coins go.
    pub fn retired_for(&self) -> Option<WalletId> {
        self.successor.lock().as_ref().map(|stored| stored.wallet).or(*self.relearned.lock())
    }

    /// Durably notes a retirement that this member had published. Returns false if the wallet is retired already.
    pub fn relearn(&self, successor: WalletId) -> Result<bool, StateError> {
        let stored = self.successor.lock();
        if stored.is_none() {
            let row = rows::encoded(&self.db, &successor)?;
            self.db.write(Batch::new().put(Family::Claims, RELEARNED_SUCCESSOR, row), Sync::Yes)?;
            *self.relearned.lock() = Some(successor);
        }
        Ok(stored.is_none())
    }

    /// Retires the wallet, or with `None` undoes that. Durable, audited and counted against rollback on return. Naming the same
    /// successor again does not restart the delay.
    pub fn set(&self, next: Option<Successor>, now: u64) -> Result<(), StateError> {
        let mut stored = self.successor.lock();
        let mut batch = Batch::new();
        let mut relearned = self.relearned.lock();

        let is_same_successor = stored.as_ref().map(|old| old.wallet) == next.as_ref().map(|new| new.wallet);
        if is_same_successor && relearned.is_none() {
            return Ok(());
        }

        batch.delete(Family::Claims, RELEARNED_SUCCESSOR);
        let (outcome, detail) = match &next {
            Some(new) => {
                batch.put(Family::Claims, SUCCESSOR, rows::encoded(&self.db, new)?);
                let from = new.effective.map(|time| format!(", from time {time}")).unwrap_or_default();
                ("retired", format!("for the successor {:?} ({}){from}", new.name, new.wallet))
            }
            None => {
                batch.delete(Family::Claims, SUCCESSOR);
                ("unretired", "the wallet has no successor".to_owned())
            }
        };

        self.enforcer.write_audited(batch, now, outcome, detail)?;
        *stored = next;
        *relearned = None;
        Ok(())
    }

    pub(crate) fn addresses(&self) -> MutexGuard<'_, Addresses> {
        self.addresses.lock()
    }
}
