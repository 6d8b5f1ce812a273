//! The steps that make a member ready for real use, and which of them are done.

use super::CliError;
use super::node::{Node, is_set};
use crate::json::Value;

#[derive(Debug, Clone, Copy)]
pub struct Checklist {
    pub policy: bool,
    pub passphrase: bool,
    /// There is a backup of the current share and passphrase.
    pub backup: bool,
    pub backup_verified: bool,
}

impl Checklist {
    /// From the results of `getquoruminfo`, `getwalletinfo` and `getsigningpolicy`.
    pub fn new(quorum: &Value, wallet: &Value, policy: &Value) -> Self {
        let backup = !quorum.member("last_backup_epoch").is_null() && !is_set(quorum, "backup_outdated");
        Self {
            policy: !policy.member("policy").is_null(),
            passphrase: !wallet.member("unlocked_until").is_null(),
            backup,
            backup_verified: backup && is_set(quorum, "backup_verified"),
        }
    }

    pub fn load(wallet: &Node<'_>) -> Result<Self, CliError> {
        Ok(Self::new(&wallet.get("getquoruminfo")?, &wallet.get("getwalletinfo")?, &wallet.get("getsigningpolicy")?))
    }

    fn steps(self) -> [(bool, &'static str); 5] {
        [
            (true, "This member has its share"),
            (self.policy, "A signing policy is set"),
            (self.passphrase, "The share has a passphrase"),
            (self.backup, "The current share is backed up"),
            (self.backup_verified, "The backup is verified"),
        ]
    }

    pub fn is_done(self) -> bool {
        self.steps().iter().all(|(done, _)| *done)
    }

    pub fn lines(self) -> impl Iterator<Item = String> {
        self.steps().into_iter().map(|(done, step)| format!("  [{}] {step}", if done { 'x' } else { ' ' }))
    }
}
