//! Reads the replicated entries of which a request's record is made.

use serde::de::DeserializeOwned;
use tss_wallet::MemberId;

use crate::schema::rows;
use crate::state::epoch::EpochSigner;
use crate::wire::facts::{Fact, Topic};

/// A fact's value, with its id, author and time.
#[derive(Debug, Clone)]
pub struct Published<T> {
    /// The last part of the fact's subject, usually a request id.
    pub id: [u8; 32],
    /// The member that signed the fact.
    pub author: MemberId,
    /// Unix time, by the author's clock.
    pub time: u64,
    /// The author's claim.
    pub value: T,
}

/// Every author's value for one id, or for all. Skips what a faulty author or a later release has written.
pub fn read<T: DeserializeOwned>(signer: &EpochSigner, prefix: &[u8], id: Option<&[u8; 32]>) -> Vec<Published<T>> {
    let facts = match id {
        Some(id) => signer.replica().versions(Topic::REQUEST, &[prefix, id].concat()),
        None => signer.replica().with_prefix(Topic::REQUEST, prefix),
    };
    let decode = |fact: Fact| {
        let id = fact.subject.strip_prefix(prefix)?.try_into().ok()?;
        let value = postcard::from_bytes(&fact.value?).ok()?;
        Some(Published { id, author: fact.author, time: plausible(fact.time), value })
    };
    rows::or_warn(signer.db(), facts).into_iter().flatten().filter_map(decode).collect()
}

/// Every author's values that were written at or after a time, from memory. Each comes with the part of its subject that lies
/// between the prefix and the id.
pub fn read_since<T: DeserializeOwned>(
    signer: &EpochSigner,
    prefix: &'static [u8],
    time: u64,
) -> Vec<(Vec<u8>, Published<T>)> {
    let decode = |fact: &Fact| {
        let (infix, id) = fact.subject.strip_prefix(prefix)?.split_last_chunk()?;
        let value = postcard::from_bytes(fact.value.as_ref()?).ok()?;
        Some((infix.to_vec(), Published { id: *id, author: fact.author, time: plausible(fact.time), value }))
    };
    let facts = rows::or_warn(signer.db(), signer.replica().cached(Topic::REQUEST, prefix)).unwrap_or_default();
    facts.iter().filter(|fact| fact.time >= time).filter_map(decode).collect()
}

/// One author's value.
pub fn read_of<T: DeserializeOwned>(
    signer: &EpochSigner,
    prefix: &[u8],
    id: &[u8; 32],
    author: &MemberId,
) -> Option<T> {
    read(signer, prefix, Some(id)).into_iter().find(|entry| entry.author == *author).map(|entry| entry.value)
}

/// Bounds another member's Unix time, so that sums and dates made from it cannot overflow.
pub(super) fn plausible(time: u64) -> u64 {
    time.min(u32::MAX.into())
}
