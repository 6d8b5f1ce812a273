//! An operator's recovery key, and the backups that a node can encrypt to it.
//!
//! A writer needs only [`BackupKey`] and [`encrypt`]. A reader has the words.
//! Source: libsodium's sealed box and secret stream (ADR 43). `node/docs/reference/backup-format.md` has the bytes.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod file;
mod folder;
mod key;
#[cfg(test)]
mod tests;

pub use self::file::{EXTENSION, EncryptedBackup, OpenError, Summary, encrypt, key_of_file};
pub use self::folder::{encrypted_files, newest_of_each_member};
pub use self::key::{BackupKey, BackupKeyError, KeyFingerprint, RecoveryKey, WORD_COUNT, WordsError};
