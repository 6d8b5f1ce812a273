//! Each author's latest compaction, which says which of its facts on coin locks are dead.

use std::collections::BTreeMap;

use keyless_signer::wire::facts::{Compaction, Fact, Topic};
use tss_wallet::MemberId;

#[derive(Default)]
pub(super) struct Compactions {
    pub latest: BTreeMap<MemberId, Compaction>,
    /// Counts down to the next search for dead facts.
    pub changes_left: usize,
}

impl Compactions {
    pub fn drops(&self, fact: &Fact) -> bool {
        self.latest.get(&fact.author).is_some_and(|compaction| compaction.drops(fact))
    }

    /// Notes a fact that has been stored.
    pub fn note(&mut self, fact: &Fact) {
        if fact.topic == Topic::COIN_LOCK {
            self.changes_left = self.changes_left.saturating_sub(1);
        } else if fact.topic == Topic::COMPACTION && fact.subject.is_empty() {
            let compaction = fact.value.as_ref().and_then(|value| postcard::from_bytes(value).ok());
            self.latest.insert(fact.author, compaction.unwrap_or_default());
            // Removals that only outweighed the dropped locks are dead now.
            self.changes_left = 0;
        }
    }
}
