//! The emergency stop, as members store it and tell each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tss_wallet::identity::{SIGNATURE_BYTES, verify};
use tss_wallet::{Epoch, MemberId, SigningIdentity, WalletId};

use crate::wire::blob::Blob;
use crate::wire::warnings::{MAX_TEXT_CHARS, Report, shortened};

const SIGNATURE_DOMAIN: &[u8] = b"keyless/freeze/v1";

/// One member's order to stop signing. It has its own signature, so other members can relay it after its author withdraws it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    /// Increases with each freeze by the same author.
    pub number: u64,
    /// The author's epoch at the time.
    pub epoch: Epoch,
    /// The operator's reason.
    pub reason: String,
    /// The author's signature over the wallet and the other fields.
    pub signature: Blob,
}

impl Freeze {
    /// Signs a freeze, with its reason shortened.
    pub fn new(wallet: &WalletId, author: &SigningIdentity, number: u64, epoch: Epoch, reason: &str) -> Self {
        let unsigned = Self { number, epoch, reason: shortened(reason), signature: Blob(Vec::new()) };
        Self { signature: Blob(author.sign(&unsigned.statement(wallet)).to_vec()), ..unsigned }
    }

    /// Whether `author` signed it for this wallet, and its reason is within the limit.
    pub fn is_valid(&self, wallet: &WalletId, author: &MemberId) -> bool {
        self.reason.chars().count() <= MAX_TEXT_CHARS
            && <&[u8; SIGNATURE_BYTES]>::try_from(self.signature.0.as_slice())
                .is_ok_and(|signature| verify(author, &self.statement(wallet), signature).is_ok())
    }

    fn statement(&self, wallet: &WalletId) -> Vec<u8> {
        let number = self.number.to_be_bytes();
        let epoch = self.epoch.0.to_be_bytes();
        [SIGNATURE_DOMAIN, wallet.as_bytes(), &number, &epoch, self.reason.as_bytes()].concat()
    }
}

/// A freeze that has taken effect on a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObeyedFreeze {
    /// The author's order.
    pub freeze: Freeze,
    /// Whether that member has lifted it since.
    pub is_lifted: bool,
}

/// What one member has done about each author's latest freeze.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezeRecord {
    /// Each author's latest freeze that took effect.
    pub obeyed: BTreeMap<MemberId, ObeyedFreeze>,
    /// The number of the latest freeze that arrived while its author was suspended.
    pub ignored: BTreeMap<MemberId, u64>,
}

impl Report for FreezeRecord {
    const SUBJECT: &'static [u8] = b"freezes";
}

impl FreezeRecord {
    /// The freezes that are not lifted, each with its author.
    pub fn in_force(&self) -> impl Iterator<Item = (&MemberId, &Freeze)> {
        self.obeyed.iter().filter(|(_, obeyed)| !obeyed.is_lifted).map(|(author, obeyed)| (author, &obeyed.freeze))
    }

    /// Whether any freeze is in force.
    pub fn is_frozen(&self) -> bool {
        self.in_force().next().is_some()
    }

    /// The highest number of an author's freezes that were obeyed or ignored, or 0.
    pub fn latest(&self, author: &MemberId) -> u64 {
        let obeyed = self.obeyed.get(author).map(|obeyed| obeyed.freeze.number);
        obeyed.max(self.ignored.get(author).copied()).unwrap_or(0)
    }
}
