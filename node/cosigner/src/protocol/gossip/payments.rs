//! Gossiped idempotency records: other members' claims of what was paid under which idempotency key, stored for when
//! the original signers are unavailable.
//!
//! A key pays only once because any two signer sets share a member that remembers it. A lost disk or a roster change
//! breaks that guarantee. Members therefore exchange their latest idempotent payments when they connect, when a wallet
//! is opened and before a reshare, and they forward the records that they received. A member that is queried about a
//! key includes its gossiped records in the reply, because a new member may pay before the gossip reaches it.
//!
//! Gossiped records are unverified: a Byzantine member's claim is echoed by everyone. They never make a payment count
//! as made and never stop a member from signing. They only stop a coordinator from paying when a transaction that makes
//! the same payment already exists.

use std::collections::BTreeSet;

use bitcoin::OutPoint;
use parking_lot::MutexGuard;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use crate::context::Core;
use crate::error::state::HoldingError;
use crate::schema::keys::GOSSIPED_PAYMENTS_PREFIX;
use crate::schema::rows;
use crate::share::epoch::Holding;
use crate::share::gossiped::{Hearsay, MAX_PAYMENTS, first_of};
use crate::wire::idempotency::NamedPayment;
use crate::wire::{Message, Topic};

/// Maximum records in a gossip message that are the sender's own payments.
const MAX_OWN: usize = MAX_PAYMENTS / 2;

fn told(holding: &Holding) -> MutexGuard<'_, Hearsay> {
    holding.hearsay().lock()
}

/// Sends `members` the latest idempotent payments known to this member.
pub(crate) fn tell(core: &Core, holding: &Holding, members: impl IntoIterator<Item = MemberId>) {
    let known = holding.payments().named_payments(MAX_OWN).map(|own| told(holding).to_pass_on(own));
    let message = match known {
        Ok(payments) if payments.is_empty() => return,
        Ok(payments) => Message::NamedPayments(payments),
        Err(error) => return tracing::warn!(wallet = holding.name(), %error, "names of payments could not be read"),
    };
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    for member in members {
        core.peers.tell(&topic, member, &message);
    }
}

/// Handles records gossiped by another member. Its earlier records are retained after the new ones, because it may have
/// lost its disk since.
pub fn told_by(core: &Core, from: MemberId, topic: &Topic, payments: Vec<NamedPayment>) {
    let known = core.shares.of_member(&topic.wallet, &from);
    let Some(holding) = known.filter(|holding| !holding.suspended().contains(&from)) else { return };
    let turn = core.limits.turn(from);
    let _turn = turn.lock();
    if let Err(error) = keep(core, &holding, from, payments) {
        tracing::warn!(wallet = holding.name(), %from, %error, "names of payments could not be stored");
    }
}

fn keep(core: &Core, holding: &Holding, from: MemberId, payments: Vec<NamedPayment>) -> Result<(), HoldingError> {
    let before = told(holding).0.get(&from).cloned().unwrap_or_default();
    let now = first_of(payments.into_iter().chain(before.iter().copied()));
    // A write is charged to the same rate limit as a request for state gossip.
    if now == before || !core.limits.may_ask_news(from) {
        return Ok(());
    }
    store(holding, from, now)
}

/// Replaces the records that one member has gossiped, on disk and in memory.
pub(crate) fn store(holding: &Holding, from: MemberId, payments: Vec<NamedPayment>) -> Result<(), HoldingError> {
    let mut batch = Batch::new();
    batch.put(
        Family::Claims,
        [GOSSIPED_PAYMENTS_PREFIX, from.as_bytes().as_slice()].concat(),
        rows::encoded(holding.db(), &payments)?,
    );
    holding.db().write(&batch, Sync::Yes)?;
    told(holding).0.insert(from, payments);
    Ok(())
}

/// The coins that the payment under an idempotency key allegedly spends, taking each sender's latest record.
pub fn coins_of(holding: &Holding, name: &[u8; 32]) -> BTreeSet<OutPoint> {
    let coin = |list: &Vec<NamedPayment>| Some(list.iter().find(|payment| payment.name == *name)?.input);
    told(holding).0.values().filter_map(coin).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::wire::idempotency::digest;
    use bitcoin::hashes::Hash;
    use tss_wallet::WalletDb;

    use super::*;

    fn of_two(one: Vec<NamedPayment>, other: Vec<NamedPayment>) -> Hearsay {
        Hearsay([(MemberId([1; 32]), one), (MemberId([2; 32]), other)].into())
    }

    fn payments(teller: &str, count: usize) -> Vec<NamedPayment> {
        let names = (0..count).map(|number| digest(&format!("{teller} {number}")));
        names.map(|name| NamedPayment { name, input: OutPoint::new(Hash::from_byte_array(name), 0) }).collect()
    }

    #[test]
    fn whoever_tells_of_very_many_payments_crowds_out_nobody() {
        let (own, honest) = (payments("own", MAX_OWN), payments("honest", 1_000));
        let passed = of_two(payments("liar", MAX_PAYMENTS), honest.clone()).to_pass_on(own.clone());
        assert_eq!(passed.len(), MAX_PAYMENTS);
        assert!(passed.starts_with(&own) && honest.iter().all(|payment| passed.contains(payment)));
    }

    #[test]
    fn a_coin_is_passed_on_once_under_the_name_that_this_member_knows() {
        let own = payments("own", 3);
        let renamed = own.iter().map(|payment| NamedPayment { name: [0; 32], ..*payment }).collect();
        assert_eq!(of_two(renamed, own.clone()).to_pass_on(own.clone()), own);
    }

    #[test]
    fn a_row_that_cannot_be_read_is_not_taken_for_an_empty_one() {
        let dir = tempfile::tempdir().unwrap();
        let db = WalletDb::open(dir.path()).unwrap();
        let (said, teller) = (payments("teller", 2), MemberId([1; 32]));
        let opened = |row: &[u8]| {
            let mut batch = Batch::new();
            batch.put(Family::Claims, [GOSSIPED_PAYMENTS_PREFIX, teller.as_bytes().as_slice()].concat(), row);
            db.write(&batch, Sync::No).unwrap();
            Hearsay::open(&db).unwrap().map(|hearsay| hearsay.0)
        };
        let row = postcard::to_allocvec(&said).unwrap();
        assert_eq!(opened(&row), Some([(teller, said)].into()));
        assert_eq!(opened(&row[..row.len() - 1]), None);
    }
}
