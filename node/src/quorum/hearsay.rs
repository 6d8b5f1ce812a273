//! What other members say was paid under which name, kept for the day when those who signed are away.
//!
//! That a name pays once rests on the memory of a member that any two sets of signers share ([`super::names`]). A lost disk
//! or another roster ends that memory. So members tell each other of their latest named payments when they connect, when
//! a wallet is opened and before shares are dealt again, and pass on what they were told.
//!
//! Hearsay is no witness: a liar's word comes back from everybody. It never makes a payment count as made, and never keeps a
//! member from signing. It only keeps a coordinator from paying beside a transaction that pays the same.

use std::collections::{BTreeSet, HashSet};
use std::sync::PoisonError;

use bitcoin::OutPoint;
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use super::core::Core;
use super::holding::{Holding, HoldingError};
use super::names;
use super::wire::{Message, Topic};

/// Payments that are told, and that are kept of each teller: 280 kB.
const MAX_PAYMENTS: usize = 4_096;
/// One row for each teller, the latest payment first.
const PREFIX: &[u8] = b"hearsay/";

/// A payment that was signed under a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedPayment {
    /// See [`names::digest`].
    pub name: [u8; 32],
    /// A coin that every transaction of the name spends, and so does one with a higher fee in its place.
    pub input: OutPoint,
}

/// Tells members of the latest named payments that this one knows of.
pub(super) fn tell(core: &Core, holding: &Holding, members: impl IntoIterator<Item = MemberId>) {
    let known = holding.named_payments().and_then(|own| Ok(to_pass_on(own, &lists(holding)?)));
    let message = match known {
        Ok(payments) if payments.is_empty() => return,
        Ok(payments) => Message::NamedPayments(payments),
        Err(error) => return tracing::warn!(wallet = holding.name(), %error, "names of payments could not be read"),
    };
    let topic = core.fresh_topic(holding.wallet(), holding.epoch());
    for member in members {
        core.tell(&topic, member, &message);
    }
}

/// Another member tells what it knows. What it told before stays behind that: it may have lost its disk since.
pub(super) fn told_by(core: &Core, from: MemberId, topic: &Topic, payments: Vec<NamedPayment>) {
    let known = core.holding(&topic.wallet).filter(|holding| holding.index_of(&from).is_some());
    let Some(holding) = known.filter(|holding| !holding.suspended().contains(&from)) else { return };
    let turn = core.limits.turn(from);
    let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
    if let Err(error) = keep(core, &holding, from, payments) {
        tracing::warn!(wallet = holding.name(), %from, %error, "names of payments could not be stored");
    }
}

fn keep(core: &Core, holding: &Holding, from: MemberId, payments: Vec<NamedPayment>) -> Result<(), HoldingError> {
    let key = [PREFIX, from.as_bytes().as_slice()].concat();
    let before = holding.db().get(Family::Claims, &key)?.map_or(Ok(Vec::new()), |row| decoded(holding, &row))?;
    let now = first_of(payments.into_iter().chain(before.iter().copied()));
    // A write costs as much as news that is asked for.
    if now == before || !core.limits.may_ask_news(from) {
        return Ok(());
    }
    let mut batch = Batch::new();
    batch.put(Family::Claims, key, postcard::to_allocvec(&now).map_err(|_| damaged(holding))?);
    Ok(holding.db().write(&batch, Sync::Yes)?)
}

/// Coins that the payment of a name is said to spend: of each teller its latest word.
pub fn coins_of(holding: &Holding, name: &str) -> Result<BTreeSet<OutPoint>, HoldingError> {
    let name = names::digest(name);
    let told = lists(holding)?.into_iter().filter_map(|list| list.into_iter().find(|payment| payment.name == name));
    Ok(told.map(|payment| payment.input).collect())
}

fn lists(holding: &Holding) -> Result<Vec<Vec<NamedPayment>>, HoldingError> {
    holding.db().rows_with_prefix(Family::Claims, PREFIX)?.iter().map(|(_, row)| decoded(holding, row)).collect()
}

fn decoded(holding: &Holding, row: &[u8]) -> Result<Vec<NamedPayment>, HoldingError> {
    postcard::from_bytes(row).map_err(|_| damaged(holding))
}

fn damaged(holding: &Holding) -> HoldingError {
    HoldingError::Damaged(holding.dir().to_owned(), "names of others' payments cannot be read or written")
}

/// One's own have half of the room; for the rest the tellers take turns, so that none crowds out the others.
fn to_pass_on(own: Vec<NamedPayment>, told: &[Vec<NamedPayment>]) -> Vec<NamedPayment> {
    let in_turns = (0..MAX_PAYMENTS).flat_map(|at| told.iter().filter_map(move |list| list.get(at).copied()));
    first_of(own.into_iter().take(MAX_PAYMENTS / 2).chain(in_turns))
}

/// As many as are kept. A coin pays under one name: else a liar would cast doubt on thousands by one old payment.
fn first_of(payments: impl Iterator<Item = NamedPayment>) -> Vec<NamedPayment> {
    let mut seen = HashSet::new();
    payments.filter(|payment| seen.insert(payment.input)).take(MAX_PAYMENTS).collect()
}

#[cfg(test)]
mod tests {
    use bitcoin::hashes::Hash;

    use super::*;

    fn payments(teller: &str, count: usize) -> Vec<NamedPayment> {
        let names = (0..count).map(|number| names::digest(&format!("{teller} {number}")));
        names.map(|name| NamedPayment { name, input: OutPoint::new(Hash::from_byte_array(name), 0) }).collect()
    }

    #[test]
    fn whoever_tells_of_very_many_payments_crowds_out_nobody() {
        let (own, honest) = (payments("own", MAX_PAYMENTS), payments("honest", 1_000));
        let passed = to_pass_on(own.clone(), &[payments("liar", MAX_PAYMENTS), honest.clone()]);
        assert_eq!(passed.len(), MAX_PAYMENTS);
        assert!(passed.starts_with(&own[..2_048]) && honest.iter().all(|payment| passed.contains(payment)));
    }

    #[test]
    fn a_coin_is_passed_on_once_under_the_name_that_this_member_knows() {
        let own = payments("own", 3);
        let renamed = own.iter().map(|payment| NamedPayment { name: [0; 32], ..*payment }).collect();
        assert_eq!(to_pass_on(own.clone(), &[renamed, own.clone()]), own);
    }
}
