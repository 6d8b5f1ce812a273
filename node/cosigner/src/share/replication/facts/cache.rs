//! The few kinds of facts that every payment reads in full, kept in memory until one of them changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use keyless_signer::wire::facts::{Fact, Topic};

use crate::share::replication::facts::log::FactKey;

/// The facts with a value, by topic and subject prefix. The logs' quotas bound them.
#[derive(Default)]
pub(super) struct Cache(pub BTreeMap<(Topic, &'static [u8]), Arc<[Fact]>>);

impl Cache {
    pub fn invalidate(&mut self, changed: &FactKey) {
        self.0.retain(|(topic, prefix), _| *topic != changed.topic || !changed.subject.starts_with(prefix));
    }
}
