//! Notes that users write on transactions and on their outputs.
//!
//! A transaction's note is the comment of its record. The notes of outputs have rows of their own.

use std::collections::BTreeMap;

use bitcoin::consensus::{deserialize, serialize};
use bitcoin::{OutPoint, Txid};

use super::Wallet;
use super::outbox::{Change, Origin};
use super::storage::{Durability, Row, StorageError, Table, Write};

const ROW_PREFIX: &[u8] = b"output-note/";
const CORRUPT: StorageError = StorageError::Corrupt { what: "note of an output" };

/// What a note is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Noted {
    Transaction(Txid),
    Output(OutPoint),
}

/// Reads the notes of outputs from the rows of [`Table::Meta`].
pub(super) fn load(rows: &[Row]) -> Result<BTreeMap<OutPoint, String>, StorageError> {
    let rows = rows.iter().filter_map(|(key, value)| Some((key.strip_prefix(ROW_PREFIX)?, value)));
    let read = |(output, text): (&[u8], &Vec<u8>)| deserialize(output).ok().zip(String::from_utf8(text.clone()).ok());
    rows.map(|row| read(row).ok_or(CORRUPT)).collect()
}

impl Wallet {
    pub fn note(&self, subject: Noted) -> Option<&str> {
        match subject {
            Noted::Transaction(txid) => self.ledger.get(&txid)?.comment.as_deref(),
            Noted::Output(output) => self.output_notes.get(&output).map(String::as_str),
        }
    }

    /// In the order of their outpoints.
    pub fn output_notes(&self) -> impl Iterator<Item = (OutPoint, &str)> {
        self.output_notes.iter().map(|(output, text)| (*output, text.as_str()))
    }

    /// Sets notes in one write, which is on the disk when this returns. An empty text removes a note. The note of a
    /// transaction that the wallet lacks is ignored.
    pub fn write_notes(&mut self, notes: &[(Noted, String)]) -> Result<(), StorageError> {
        let mut writes = Vec::new();
        for (subject, text) in notes {
            let text = Some(text.clone()).filter(|text| !text.is_empty());
            if self.note(*subject) == text.as_deref() {
                continue;
            }
            let change = match *subject {
                Noted::Transaction(txid) => {
                    self.ledger.edit(&txid, |record| record.comment = text).then_some(Change::Notes(txid))
                }
                Noted::Output(output) => {
                    let key = [ROW_PREFIX, &serialize(&output)].concat();
                    writes.push(Write { table: Table::Meta, key, value: text.clone().map(String::into_bytes) });
                    match text {
                        Some(text) => self.output_notes.insert(output, text),
                        None => self.output_notes.remove(&output),
                    };
                    Some(Change::OutputNote(output))
                }
            };
            if let Some(change) = change {
                writes.extend(self.share(Origin::User, change)?);
            }
        }
        self.store_changes(writes, Durability::Promise)
    }
}
