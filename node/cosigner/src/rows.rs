//! Reads a co-signer's database rows and handles unreadable ones. No row is skipped silently.
//!
//! A row that protects money or records a commitment is read with `get` or `all`, so the operation that needs it fails.
//! A purely informational row is read with `readable` or through `or_warn`: it stays on disk and is reported in the
//! log.

use std::fmt;
use std::path::PathBuf;

use bitcoin::hex::DisplayHex;
use serde::de::DeserializeOwned;
use tss_wallet::store::StoreError;
use tss_wallet::wallet::WalletError;
use tss_wallet::wallet::storage::StorageError;
use tss_wallet::{Family, WalletDb};

use crate::holding::HoldingError;

/// Recovery instructions for the operator of a damaged wallet.
pub const RECOVERY: &str = "Stop the node and move the wallet's directory out of the wallets folder. Then start the node \
                            and restore a backup (restorewallet) or, in a quorum of nodes, get a new share (repairshare)";

/// A row whose bytes do not decode.
#[derive(Debug, thiserror::Error)]
#[error("the wallet database {db} is damaged: {what} cannot be read (row {key})")]
pub struct UnreadableRow {
    db: PathBuf,
    what: &'static str,
    key: String,
}

impl UnreadableRow {
    /// `what` names the content of the row for the operator, such as "a payment".
    pub fn new(db: &WalletDb, what: &'static str, key: &[u8]) -> Self {
        // A key is either text, or text that ends in a slash followed by binary data.
        let text = key.iter().take_while(|byte| byte.is_ascii_graphic()).count();
        let slash = key[..text].iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1);
        let (prefix, rest) = key.split_at(if text == key.len() { text } else { slash });
        Self { db: db.path().to_owned(), what, key: format!("{}{}", prefix.escape_ascii(), rest.as_hex()) }
    }
}

/// The message for a ledger that failed to load. The ledger knows neither its database's path nor how to recover.
pub fn explain(db: &WalletDb, error: &WalletError) -> String {
    match error {
        WalletError::Storage(StorageError::Corrupt { what }) => {
            format!(
                "the wallet database {} is damaged: one of its {what} rows cannot be read. {RECOVERY}",
                db.path().display()
            )
        }
        other => other.to_string(),
    }
}

/// Decodes the value of a row.
pub fn decode<T: DeserializeOwned>(
    db: &WalletDb,
    what: &'static str,
    key: &[u8],
    value: &[u8],
) -> Result<T, UnreadableRow> {
    postcard::from_bytes(value).map_err(|_| UnreadableRow::new(db, what, key))
}

/// The row with this key. `None` means that there is no such row, never that it is unreadable.
pub fn get<T: DeserializeOwned>(db: &WalletDb, what: &'static str, key: &[u8]) -> Result<Option<T>, HoldingError> {
    Ok(db.get(Family::Claims, key)?.map(|value| decode(db, what, key, &value)).transpose()?)
}

/// All rows with this prefix and their keys, in key order. Fails if one is unreadable.
pub fn all<T: DeserializeOwned>(
    db: &WalletDb,
    what: &'static str,
    prefix: &[u8],
) -> Result<Vec<(Vec<u8>, T)>, HoldingError> {
    let rows = db.rows_with_prefix(Family::Claims, prefix)?.into_iter();
    rows.map(|(key, value)| Ok(decode(db, what, &key, &value).map(|value| (key, value))?)).collect()
}

/// The readable rows with this prefix, in key order. Logs a warning for each of the others.
pub fn readable<T: DeserializeOwned>(db: &WalletDb, what: &'static str, prefix: &[u8]) -> Result<Vec<T>, StoreError> {
    let rows = db.rows_with_prefix(Family::Claims, prefix)?;
    Ok(rows.iter().filter_map(|(key, value)| or_warn(db, decode(db, what, key, value))).collect())
}

/// Returns the result of a read that the caller can safely continue without. Logs a warning if the read failed.
pub fn or_warn<T>(db: &WalletDb, read: Result<T, impl fmt::Display>) -> Option<T> {
    let warn = |error: &_| {
        tracing::warn!(db = %db.path().display(), %error, "continuing without unreadable wallet data, which stays on disk");
    };
    read.inspect_err(warn).ok()
}
