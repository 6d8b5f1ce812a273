//! An operator's recovery key, and the backups that a node can encrypt to it.
//!
//! A writer needs only [`BackupKey`] and [`encrypt`]. A reader has the words.
//! Source: libsodium's sealed box and secret stream (ADR 43). `node/docs/reference/backup-format.md` has the bytes.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod choice;
mod file;
mod folder;
mod key;
#[cfg(test)]
mod tests;
mod words;

pub use self::choice::{Choice, choose, share_of};
pub use self::file::{EXTENSION, EncryptedBackup, OpenError, Summary, encrypt, key_of_file};
pub use self::folder::{FileName, encrypted_files};
pub use self::key::{BackupKey, BackupKeyError, KeyFingerprint, RecoveryKey, WORD_COUNT};
pub use self::words::{Repair, Words, WordsError};
