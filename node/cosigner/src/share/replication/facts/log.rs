//! The stored form of the logs: their rows, and the head that sums up each one.

use bitcoin::hashes::{Hash, HashEngine, sha256};
use keyless_signer::error::facts::FactError;
use keyless_signer::error::state::UnreadableRow;
use keyless_signer::schema::keys::{FACT_PREFIX, LOG_HEAD_PREFIX, LOG_INDEX_OMITTED, LOG_INDEX_PREFIX};
use keyless_signer::schema::rows;
use keyless_signer::wire::facts::{Fact, FactId, LogId, Position, Topic};
use serde::{Deserialize, Serialize};
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId, WalletDb, WalletId};

use crate::share::replication::facts::set_hash::SetHash;
use crate::wire::replication::Digest;

pub(super) const FACT: &str = "a shared record";

/// What a fact's row keys add to its size in a quota, apart from the subject.
const KEY_BYTES: usize = 128;

/// The number of facts that are indexed in one write after a restore.
const INDEXING_STEP: usize = 256;

/// What facts of different authors compete for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FactKey {
    pub topic: Topic,
    pub subject: Vec<u8>,
}

impl FactKey {
    pub fn new(topic: Topic, subject: impl Into<Vec<u8>>) -> Self {
        Self { topic, subject: subject.into() }
    }

    pub(super) fn of(fact: &Fact) -> Self {
        Self::new(fact.topic, fact.subject.as_slice())
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        [&[self.topic.0], self.subject.as_slice()].concat()
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        bytes.split_first().map(|(topic, subject)| Self::new(Topic(*topic), subject))
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct LogHead {
    pub log: LogId,
    /// Counted against the quota.
    pub bytes: u64,
    pub latest: Position,
    pub hash: SetHash,
    /// No fact has a lower position. It lets an eviction skip the deleted rows before it.
    pub floor: Position,
}

impl LogHead {
    pub fn new(log: LogId, first: Position) -> Self {
        Self { log, bytes: 0, latest: first, hash: SetHash::default(), floor: first }
    }

    pub fn row_key(&self) -> Vec<u8> {
        log_prefix(LOG_HEAD_PREFIX, &self.log)
    }

    pub fn add(&mut self, fact: &Fact, position: Position) {
        self.bytes = self.bytes.saturating_add(size_of_fact(fact) as u64);
        self.hash.insert(&position.id);
        (self.floor, self.latest) = (self.floor.min(position), self.latest.max(position));
    }

    pub fn remove(&mut self, fact: &Fact, position: Position) {
        self.bytes = self.bytes.saturating_sub(size_of_fact(fact) as u64);
        self.hash.remove(&position.id);
    }
}

/// The bytes that a fact takes of its author's quota. Every member must count alike.
pub(crate) fn size_of_fact(fact: &Fact) -> usize {
    let fixed = KEY_BYTES + size_of::<MemberId>() + fact.signature.0.len();
    fixed
        + 2 * fact.subject.len()
        + fact.supersedes.len() * size_of::<FactId>()
        + fact.value.as_ref().map_or(0, Vec::len)
}

fn log_prefix(prefix: &[u8], log: &LogId) -> Vec<u8> {
    [prefix, log.author.as_bytes(), &[log.class as u8]].concat()
}

pub(super) fn fact_row_key(topic: Topic, subject: &[u8], author: &MemberId) -> Vec<u8> {
    [FACT_PREFIX, &[topic.0], subject, author.as_bytes()].concat()
}

pub(super) fn index_row_key(log: &LogId, position: &Position) -> Vec<u8> {
    [log_prefix(LOG_INDEX_PREFIX, log).as_slice(), &position.sequence.to_be_bytes(), &position.id.0].concat()
}

pub(super) fn read_fact(
    db: &WalletDb,
    topic: Topic,
    subject: &[u8],
    author: &MemberId,
) -> Result<Option<Fact>, FactError> {
    Ok(rows::get(db, FACT, &fact_row_key(topic, subject, author))?)
}

/// Indexes all facts, if the database comes from a backup that has omitted their index.
pub(super) fn restore_index(db: &WalletDb, wallet: &WalletId) -> Result<(), FactError> {
    if db.get(Family::Claims, LOG_INDEX_OMITTED)?.is_none() {
        return Ok(());
    }
    let mut first = FACT_PREFIX.to_vec();
    loop {
        let page = db.page(Family::Claims, FACT_PREFIX, &first, INDEXING_STEP)?;
        let mut batch = Batch::new();
        let Some((last, _)) = page.last() else {
            return Ok(db.write(batch.delete(Family::Claims, LOG_INDEX_OMITTED), Sync::No)?);
        };
        for (key, value) in &page {
            let Some(fact) = rows::or_warn(db, rows::decode::<Fact>(db, FACT, key, value)) else { continue };
            let row_key = index_row_key(&fact.log(), &fact.position(wallet));
            batch.put(Family::Claims, row_key, FactKey::of(&fact).to_bytes());
        }
        db.write(&batch, Sync::No)?;
        first = [last.as_slice(), &[0]].concat();
    }
}

/// Up to `count` entries of a log's index, from the row key `first` on.
pub(super) fn read_index(
    db: &WalletDb,
    log: &LogId,
    first: &[u8],
    count: usize,
) -> Result<Vec<(Position, FactKey)>, FactError> {
    let prefix = log_prefix(LOG_INDEX_PREFIX, log);
    let parse = |key: &[u8], value: &[u8]| {
        let (sequence, id) = key.strip_prefix(prefix.as_slice())?.split_first_chunk()?;
        let position = Position { sequence: u64::from_be_bytes(*sequence), id: FactId(id.try_into().ok()?) };
        Some((position, FactKey::parse(value)?))
    };
    let rows = db.page(Family::Claims, &prefix, first, count)?;
    rows.iter().map(|(key, value)| Ok(parse(key, value).ok_or_else(|| UnreadableRow::new(db, FACT, key))?)).collect()
}

/// Up to `count` entries of a log's index that follow a position.
pub(super) fn read_index_after(
    db: &WalletDb,
    log: &LogId,
    after: Option<Position>,
    count: usize,
) -> Result<Vec<(Position, FactKey)>, FactError> {
    let successor = |after| [index_row_key(log, &after).as_slice(), &[0]].concat();
    read_index(db, log, &after.map_or_else(|| log_prefix(LOG_INDEX_PREFIX, log), successor), count)
}

pub(super) fn fingerprint(entries: &[(Position, FactKey)]) -> Digest {
    let mut engine = sha256::Hash::engine();
    entries.iter().for_each(|(position, _)| engine.input(&position.id.0));
    Digest(sha256::Hash::from_engine(engine).to_byte_array())
}
