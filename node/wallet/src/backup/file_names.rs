//! The names of the files in `-backupdir`.

use std::fs;
use std::path::Path;

use crate::quorum::Keys;

/// What the name of each backup of this wallet and member starts with. The epoch and a hyphen follow.
pub(super) fn prefix(wallet: &str, keys: &Keys) -> String {
    let wallet: String =
        wallet.chars().take(40).map(|letter| if letter.is_alphanumeric() { letter } else { '_' }).collect();
    let member: String = keys.quorum.core().me().fingerprint().split(' ').take(2).collect();
    format!("{wallet}-{member}-epoch")
}

/// The names in a directory that start with `prefix`, sorted. There are none in a directory that cannot be read.
pub(super) fn starting_with(dir: &Path, prefix: &str) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    names.retain(|name| name.starts_with(prefix));
    names.sort();
    names
}
