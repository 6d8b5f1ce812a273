//! Reads the reports that members have published for each other's operators.

use std::collections::BTreeMap;

use tss_wallet::MemberId;

use crate::share::facts::FactStore;
use crate::wire::facts::{Fact, Topic};
use crate::wire::warnings::{MAX_REPORT_BYTES, Report};

/// The current report of each author, former members included. A malformed one counts as none.
pub fn reports<T: Report>(facts: &FactStore) -> BTreeMap<MemberId, T> {
    let versions = facts.versions(Topic::WARNING, T::SUBJECT);
    let versions = versions.inspect_err(|error| tracing::warn!(%error, "the members' warnings cannot be read"));
    let decode = |fact: Fact| {
        let value = fact.value.filter(|value| value.len() <= MAX_REPORT_BYTES)?;
        Some((fact.author, postcard::from_bytes(&value).ok()?))
    };
    versions.unwrap_or_default().into_iter().filter_map(decode).collect()
}
