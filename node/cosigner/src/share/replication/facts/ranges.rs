//! Range-based set reconciliation of one log: one member describes what it holds, and the other sends the rest.

use keyless_signer::error::facts::FactError;
use keyless_signer::wire::facts::{LogId, Position};
use tss_wallet::WalletDb;

use crate::share::replication::facts::log::{fingerprint, read_fact, read_index_after, size_of_fact};
use crate::wire::replication::{CHUNK_FACTS, Chunk, MAX_CHUNKS, PAGE_BYTES, Page, Range};

/// The request for all facts of a log after a position that this member lacks.
pub(super) fn describe(db: &WalletDb, log: LogId, after: Option<Position>) -> Result<Range, FactError> {
    let entries = read_index_after(db, &log, after, MAX_CHUNKS * CHUNK_FACTS)?;
    let chunk =
        |entries: &[_]| entries.last().map(|(last, _)| Chunk { last: *last, fingerprint: fingerprint(entries) });
    let chunks = entries.chunks(CHUNK_FACTS).filter_map(chunk).collect();
    Ok(Range { log, after, chunks, to_end: entries.len() < MAX_CHUNKS * CHUNK_FACTS })
}

/// The first page of the facts that a request asks for.
pub(super) fn answer(db: &WalletDb, range: &Range) -> Result<Page, FactError> {
    let mut writer = PageWriter { db, log: range.log, page: Page::default(), bytes: 0 };
    let mut after = range.after;
    for chunk in &range.chunks {
        let mut own = read_index_after(db, &range.log, after, CHUNK_FACTS + 1)?;
        own.retain(|(position, _)| *position <= chunk.last);
        if fingerprint(&own) != chunk.fingerprint && !writer.add(after, Some(chunk.last))? {
            return Ok(writer.page);
        }
        after = after.max(Some(chunk.last));
    }
    if range.to_end {
        writer.add(after, None)?;
    }
    Ok(writer.page)
}

struct PageWriter<'a> {
    db: &'a WalletDb,
    log: LogId,
    page: Page,
    bytes: usize,
}

impl PageWriter<'_> {
    /// Adds the facts after one position, up to another. Returns false if the page has filled up.
    fn add(&mut self, mut after: Option<Position>, last: Option<Position>) -> Result<bool, FactError> {
        loop {
            let entries = read_index_after(self.db, &self.log, after, CHUNK_FACTS)?;
            for (position, key) in &entries {
                if last.is_some_and(|last| *position > last) {
                    return Ok(true);
                }
                let fact = read_fact(self.db, key.topic, &key.subject, &self.log.author)?;
                self.bytes += fact.as_ref().map_or(0, size_of_fact);
                self.page.facts.extend(fact);
                after = Some(*position);
                if self.bytes >= PAGE_BYTES {
                    self.page.resume_after = after;
                    return Ok(false);
                }
            }
            if entries.len() < CHUNK_FACTS {
                return Ok(true);
            }
        }
    }
}
