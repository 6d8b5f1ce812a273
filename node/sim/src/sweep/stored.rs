//! Reads what the invariants need from a member's database.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bitcoin::{Amount, OutPoint};
use keyless_cosigner::EpochState;
use tss_wallet::policy::Reservation;
use tss_wallet::seal::SealKey;
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{Epoch, Family, GroupKey, MemberId, PublicKeys, ShareStore, WalletDb};

use crate::sweep::plan::Quorum;

/// The public half of one epoch's shares.
#[derive(Clone, PartialEq, Eq)]
pub struct EpochKeys {
    pub epoch: Epoch,
    /// What the epoch's certificate signs. Two attempts at one epoch number differ in it.
    pub statement: [u8; 32],
    pub quorum: Quorum,
    /// The members that were dealt a share.
    pub holders: BTreeSet<usize>,
    /// With their chain codes, so they decide every address.
    pub group_keys: [GroupKey; 2],
}

impl EpochKeys {
    fn of(keys: &PublicKeys, nodes: &[MemberId]) -> Self {
        let node = |member: &MemberId| nodes.iter().position(|node| node == member).unwrap();
        let members = keys.roster.members().iter().map(node).collect();
        Self {
            epoch: keys.epoch,
            statement: keys.statement(),
            quorum: Quorum { threshold: keys.roster.threshold().into(), members },
            holders: keys.holders().map(|party| node(keys.roster.member(party).unwrap())).collect(),
            group_keys: [keys.ecdsa, keys.schnorr],
        }
    }
}

/// A member's shares and pair bans. Every write of them is flushed, so the open database shows what is on the disk.
#[derive(Default)]
pub struct Shares {
    /// Only if the share can be decrypted and fits its public keys.
    pub active: Option<EpochKeys>,
    pub previous: Option<EpochKeys>,
    /// Shares whose certificate this member has signed, but does not hold complete.
    pending: Vec<EpochKeys>,
    pub banned: Vec<usize>,
}

impl Shares {
    pub fn read(db: Arc<WalletDb>, seal_key: &Path, member: usize, nodes: &[MemberId]) -> Self {
        let store = ShareStore::new(db, nodes[member]);
        let (bans, keys) = (store.bans().unwrap(), |keys: &PublicKeys| EpochKeys::of(keys, nodes));
        // A node that joins may have no seal key yet.
        let share = SealKey::load(seal_key).ok().and_then(|key| store.unlock(&key).ok());
        Self {
            active: share.map(|share| keys(share.public())),
            previous: store.previous().unwrap().as_ref().map(keys),
            pending: store.promised().unwrap().iter().map(keys).collect(),
            banned: (0..nodes.len()).filter(|other| bans.contains_key(&nodes[*other])).collect(),
        }
    }

    pub fn certified(&self) -> impl Iterator<Item = &EpochKeys> {
        self.active.iter().chain(&self.previous)
    }

    pub fn held(&self) -> impl Iterator<Item = &EpochKeys> {
        self.certified().chain(&self.pending)
    }
}

/// The leases, idempotency keys and policy reservations that a member loaded at its start.
pub struct Promises<'a>(pub &'a EpochState);

impl Promises<'_> {
    pub fn high_water_mark(&self, chain: ChainId) -> u32 {
        self.0.leases().high_water_marks().into_iter().find(|(of, _)| *of == chain).map_or(0, |(_, mark)| mark)
    }

    pub fn has_key(&self, key: &str) -> bool {
        self.0.payments().payment(key).unwrap().is_some()
    }

    pub fn has_reserved(&self, inputs: &BTreeSet<OutPoint>, amount: Amount) -> bool {
        let rows = self.0.db().rows_with_prefix(Family::Claims, b"spend/").unwrap();
        let mut reservations = rows.iter().map(|(_, row)| postcard::from_bytes::<Reservation>(row).unwrap());
        reservations.any(|stored| stored.outflow >= amount && inputs.iter().all(|coin| stored.inputs.contains(coin)))
    }
}
