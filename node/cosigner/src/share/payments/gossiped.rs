//! The idempotency records that other members have gossiped. They are unverified, so they are kept apart from first-hand ones.

use std::collections::{BTreeMap, HashSet};

use keyless_signer::schema::keys::GOSSIPED_PAYMENTS_PREFIX;
use keyless_signer::wire::idempotency::GossipedPayment;
use tss_wallet::store::StoreError;
use tss_wallet::{Family, MemberId, WalletDb};

/// Maximum records per gossip message, and stored per sender: 280 kB.
pub(crate) const MAX_PAYMENTS: usize = 4_096;

/// The records received from each sender, newest first. Mirrors the database.
pub(crate) struct GossipedPayments(pub(crate) BTreeMap<MemberId, Vec<GossipedPayment>>);

impl GossipedPayments {
    /// Loads the records. Returns `None` if a row is unreadable.
    pub(crate) fn open(db: &WalletDb) -> Result<Option<Self>, StoreError> {
        let row = |(key, payments): (Vec<u8>, Vec<u8>)| {
            let teller = <[u8; 32]>::try_from(key.strip_prefix(GOSSIPED_PAYMENTS_PREFIX)?).ok()?;
            Some((MemberId(teller), postcard::from_bytes(&payments).ok()?))
        };
        let lists: Option<_> =
            db.rows_with_prefix(Family::Claims, GOSSIPED_PAYMENTS_PREFIX)?.into_iter().map(row).collect();
        Ok(lists.map(Self))
    }

    /// The records to gossip: this member's own payments, then the senders' records round-robin, so that no sender
    /// crowds out the others.
    pub(crate) fn to_pass_on(&self, own: Vec<GossipedPayment>) -> Vec<GossipedPayment> {
        let in_turns = (0..MAX_PAYMENTS).flat_map(|at| self.0.values().filter_map(move |list| list.get(at).copied()));
        first_of(own.into_iter().chain(in_turns))
    }
}

/// Takes records up to the limit, at most one per coin. Otherwise a Byzantine member could use one old payment to cast
/// doubt on thousands of idempotency keys.
pub(crate) fn first_of(payments: impl Iterator<Item = GossipedPayment>) -> Vec<GossipedPayment> {
    let mut seen = HashSet::new();
    payments.filter(|payment| seen.insert(payment.input)).take(MAX_PAYMENTS).collect()
}
