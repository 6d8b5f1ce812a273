//! The records that members publish for each other, as the signer reads them. The co-signer stores and exchanges them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tss_wallet::MemberId;

use crate::error::facts::FactError;
use crate::wire::facts::{Fact, Topic};
use crate::wire::warnings::{MAX_REPORT_BYTES, Report};

/// A member's copy of one wallet's replicated facts. Each fact was verified to be its author's, but its contents are only a claim.
pub trait Replica: Send + std::marker::Sync + 'static {
    /// Each author's latest fact on one subject, removals included. The one that wins comes first.
    fn versions(&self, topic: Topic, subject: &[u8]) -> Result<Vec<Fact>, FactError>;
    /// Each author's latest facts on the subjects with this prefix, removals included.
    fn with_prefix(&self, topic: Topic, subject_prefix: &[u8]) -> Result<Vec<Fact>, FactError>;
    /// [`Self::with_prefix`] without the removals. It is kept in memory, for prefixes that every request reads.
    fn cached(&self, topic: Topic, subject_prefix: &'static [u8]) -> Result<Arc<[Fact]>, FactError>;
    /// The members and former members of which this copy has a log.
    fn authors(&self) -> BTreeSet<MemberId>;
}

/// The current report of each author, former members included. A malformed one counts as none.
pub fn reports<T: Report>(facts: &dyn Replica) -> BTreeMap<MemberId, T> {
    let versions = facts.versions(Topic::WARNING, T::SUBJECT);
    let versions = versions.inspect_err(|error| tracing::warn!(%error, "the members' warnings cannot be read"));
    versions.unwrap_or_default().iter().filter_map(|fact| Some((fact.author, decode(fact)?))).collect()
}

/// The report in a fact. `None` if it is removed, too large or malformed.
pub fn decode<T: Report>(fact: &Fact) -> Option<T> {
    postcard::from_bytes(fact.value.as_ref().filter(|value| value.len() <= MAX_REPORT_BYTES)?).ok()
}
