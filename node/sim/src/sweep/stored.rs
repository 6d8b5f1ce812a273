//! Reads what the invariants need from a member's database.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bitcoin::{Amount, OutPoint};
use keyless_cosigner::EpochState;
use tss_wallet::policy::Reservation;
use tss_wallet::seal::SealKey;
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{Family, MemberId, PublicKeys, ShareStore, WalletDb};

/// What an epoch's certificate signs. Two attempts at one epoch number differ in it.
type Statement = [u8; 32];

/// A member's shares and pair bans. Every write of them is flushed, so the open database shows what is on the disk.
pub struct Shares {
    /// Only if the share can be decrypted and fits its public keys.
    pub active: Option<Statement>,
    previous: Option<Statement>,
    /// Shares whose certificate this member has signed, but does not hold complete.
    pending: Vec<Statement>,
    pub banned: Vec<usize>,
}

impl Shares {
    pub fn read(db: Arc<WalletDb>, seal_key: &Path, member: usize, roster: &[MemberId]) -> Self {
        let store = ShareStore::new(db, roster[member]);
        let bans = store.bans().unwrap();
        Self {
            active: store.unlock(&SealKey::load(seal_key).unwrap()).ok().map(|share| share.public().statement()),
            previous: store.previous().unwrap().as_ref().map(PublicKeys::statement),
            pending: store.promised().unwrap().iter().map(PublicKeys::statement).collect(),
            banned: (0..roster.len()).filter(|other| bans.contains_key(&roster[*other])).collect(),
        }
    }

    pub fn certified(&self) -> impl Iterator<Item = Statement> {
        self.active.into_iter().chain(self.previous)
    }

    pub fn held(&self) -> impl Iterator<Item = Statement> {
        self.certified().chain(self.pending.iter().copied())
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
