//! Which backups to use. The check, the export and the guided restore all ask [`choose`], which reads no file.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::file::EncryptedBackup;

/// The backups to use for one wallet.
#[non_exhaustive]
pub struct Choice<'a> {
    /// The wallet's most recent backup, which gives its name.
    pub latest: &'a EncryptedBackup,
    /// A later wallet of the same member has this name.
    pub is_name_reused: bool,
    /// Each member's newest backup of each sharing. The latest sharing is first.
    pub sharings: Vec<Vec<&'a EncryptedBackup>>,
    /// Each member's newest backup, from which it is restored.
    pub newest: Vec<&'a EncryptedBackup>,
    /// The backups that recover the most keys: the newest, those of the latest sharing that enough members have, and those
    /// of the latest one that also needs no passphrase.
    pub for_keys: Vec<&'a EncryptedBackup>,
}

/// Chooses for each wallet, in the order of their names. To pass over a damaged file, choose again without it.
pub fn choose<'a>(backups: impl IntoIterator<Item = &'a EncryptedBackup>) -> Vec<Choice<'a>> {
    // The epoch counts first, because a node's clock may be wrong.
    let mut backups = Vec::from_iter(backups);
    backups.sort_by_key(|backup| Reverse((backup.summary.epoch, backup.summary.created, &backup.path)));

    let mut wallets: BTreeMap<[u8; 32], Vec<&EncryptedBackup>> = BTreeMap::new();
    for backup in &backups {
        wallets.entry(backup.summary.wallet_id).or_default().push(backup);
    }
    let mut choices = Vec::from_iter(wallets.values().map(|own| choose_for_wallet(own, &backups)));
    choices.sort_by_key(|choice| (&choice.latest.summary.wallet_name, choice.is_name_reused));
    choices
}

/// `own` are the wallet's backups, the newest first.
fn choose_for_wallet<'a>(own: &[&'a EncryptedBackup], all: &[&EncryptedBackup]) -> Choice<'a> {
    let newest = first_of_each(own.iter().copied(), |backup| backup.summary.member);
    let sharing_of = |first: &EncryptedBackup| {
        let files = own.iter().copied().filter(|backup| backup.summary.statement == first.summary.statement);
        first_of_each(files, |backup| backup.summary.member)
    };
    let firsts = first_of_each(own.iter().copied(), |backup| backup.summary.statement);
    let sharings = Vec::from_iter(firsts.into_iter().map(sharing_of));

    let is_enough = |set: &Vec<&EncryptedBackup>| {
        !set.is_empty() && set.iter().all(|one| set.len() >= one.summary.threshold.into())
    };
    let unsealed = |set: &Vec<&'a EncryptedBackup>| {
        Vec::from_iter(set.iter().copied().filter(|backup| share_of(backup, own.iter().copied()).is_some()))
    };
    let complete = sharings.iter().find(|set| is_enough(set)).cloned().unwrap_or_default();
    let without_passphrase = sharings.iter().map(unsealed).find(is_enough).unwrap_or_default();
    let for_keys = first_of_each([newest.clone(), complete, without_passphrase].concat(), |backup| &backup.path);

    Choice { latest: own[0], is_name_reused: is_name_reused(own[0], all), sharings, newest, for_keys }
}

/// Only one member's times are compared, since each member has its own clock.
fn is_name_reused(latest: &EncryptedBackup, all: &[&EncryptedBackup]) -> bool {
    let own = &latest.summary;
    let summaries = all.iter().map(|backup| &backup.summary);
    let namesakes = summaries.filter(|other| other.member == own.member && other.wallet_name == own.wallet_name);
    namesakes.max_by_key(|other| (other.created, other.wallet_id)).is_some_and(|last| last.wallet_id != own.wallet_id)
}

fn first_of_each<'a, K: Ord>(
    backups: impl IntoIterator<Item = &'a EncryptedBackup>,
    key: impl Fn(&'a EncryptedBackup) -> K,
) -> Vec<&'a EncryptedBackup> {
    let mut seen = BTreeSet::new();
    backups.into_iter().filter(|backup| seen.insert(key(backup))).collect()
}

/// The plaintext of a backup's share. A file that was written while the share was locked borrows it from another.
pub fn share_of<'a>(
    backup: &'a EncryptedBackup,
    others: impl IntoIterator<Item = &'a EncryptedBackup>,
) -> Option<&'a [u8]> {
    let mut same = [backup].into_iter().chain(others).filter(|other| other.is_of_same_share(backup));
    same.find_map(|other| other.summary.share.as_deref())
}
