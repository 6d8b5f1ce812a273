//! Drops the facts on coin locks that have ended. A service that locks each coin before it spends it would otherwise keep one or
//! more facts for every coin that it ever had.
//!
//! Only an author declares its facts dead, by a [`Compaction`], so all members drop the same ones.

use std::collections::BTreeSet;

use keyless_signer::error::facts::FactError;
use keyless_signer::wire::facts::{Compaction, Topic};
use tss_wallet::MemberId;

use crate::share::replication::facts::FactStore;
use crate::share::replication::facts::update::Update;

/// The number of changes to locks between two searches for dead facts.
const SEARCH_INTERVAL: usize = 500;
/// Fewer dead facts are not worth a compaction.
const MIN_DEAD: usize = 100;
/// The most exceptions that fit in one value.
const MAX_KEPT: usize = 100_000;

/// Reads the stored compactions. A crash, or an earlier release, may have left their facts.
pub(super) fn load(store: &FactStore) -> Result<(), FactError> {
    let stored = store.versions(Topic::COMPACTION, &[])?;
    stored.iter().for_each(|fact| store.logs.lock().compactions.note(fact));
    if stored.is_empty() { Ok(()) } else { apply(store) }
}

/// Drops every fact that its author has declared dead.
pub(super) fn apply(store: &FactStore) -> Result<(), FactError> {
    let mut locks = store.with_prefix(Topic::COIN_LOCK, &[])?;
    let mut logs = store.logs.lock();
    locks.retain(|fact| logs.compactions.drops(fact));
    let mut update = Update::new(&store.db, &store.wallet, &mut logs);
    locks.iter().try_for_each(|fact| update.remove(fact))?;
    update.commit()
}

/// The compaction that this member should publish now, if any. Call it only while the member has all of its own facts.
pub fn due(store: &FactStore, me: MemberId) -> Result<Option<Compaction>, FactError> {
    let earlier = {
        let compactions = &mut store.logs.lock().compactions;
        if compactions.changes_left > 0 {
            return Ok(None);
        }
        compactions.changes_left = SEARCH_INTERVAL;
        compactions.latest.get(&me).map_or(0, |earlier| earlier.up_to)
    };
    let mut kept = BTreeSet::new();
    let mut dead = BTreeSet::new();
    for own in store.with_prefix(Topic::COIN_LOCK, &[])?.iter().filter(|fact| fact.author == me) {
        let versions = store.versions(Topic::COIN_LOCK, &own.subject)?;
        let is_unlocked = versions.first().is_some_and(|last| last.value.is_none());
        // A removal stays for as long as a lock does that it outweighs.
        let is_needed = own.value.is_none() && versions.iter().any(|fact| fact.value.is_some());
        if is_unlocked && !is_needed {
            dead.insert(own.sequence)
        } else {
            kept.insert(own.sequence)
        };
    }
    let up_to = earlier.max(dead.last().copied().unwrap_or(0));
    kept.retain(|sequence| *sequence <= up_to);
    Ok((dead.len() >= MIN_DEAD && kept.len() <= MAX_KEPT).then_some(Compaction { up_to, kept }))
}
