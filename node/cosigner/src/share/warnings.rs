//! Reads the reports that members have published for each other's operators, and remembers what their warnings need.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, WalletDb};

use crate::error::state::StateError;
use crate::schema::keys::OBSERVED;
use crate::schema::rows;
use crate::share::facts::FactStore;
use crate::wire::facts::{Fact, Topic};
use crate::wire::warnings::{MAX_REPORT_BYTES, Report};

/// The current report of each author, former members included. A malformed one counts as none.
pub fn reports<T: Report>(facts: &FactStore) -> BTreeMap<MemberId, T> {
    let versions = facts.versions(Topic::WARNING, T::SUBJECT);
    let versions = versions.inspect_err(|error| tracing::warn!(%error, "the members' warnings cannot be read"));
    versions.unwrap_or_default().iter().filter_map(|fact| Some((fact.author, decode(fact)?))).collect()
}

pub(crate) fn decode<T: Report>(fact: &Fact) -> Option<T> {
    postcard::from_bytes(fact.value.as_ref().filter(|value| value.len() <= MAX_REPORT_BYTES)?).ok()
}

/// What this member has noticed about the others. Only the maintenance tick writes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Observed {
    /// The members that lacked `Feature::Withdrawals` when they were last connected.
    pub outdated: BTreeSet<MemberId>,
    /// When each loosening arrived here, by its author, version and effective time.
    pub loosenings: BTreeMap<(MemberId, u64, u64), u64>,
}

impl Observed {
    pub fn read(db: &WalletDb) -> Self {
        rows::or_warn(db, rows::get(db, "the state of the warnings", OBSERVED)).flatten().unwrap_or_default()
    }

    pub fn write(&self, db: &WalletDb) -> Result<(), StateError> {
        Ok(db.write(Batch::new().put(Family::Claims, OBSERVED, rows::encoded(db, self)?), Sync::No)?)
    }
}
