//! Why a replicated fact was not stored or read.

use tss_wallet::MemberId;
use tss_wallet::store::StoreError;

use crate::error::state::{StateError, UnreadableRow};
use crate::wire::facts::{Class, MAX_SUBJECT_BYTES, MAX_VALUE_BYTES};
use crate::wire::refusal::peer_name;

/// Why a replicated fact was not stored or read.
#[derive(Debug, thiserror::Error)]
pub enum FactError {
    /// Its subject or value exceeds the size limit.
    #[error("a shared record may have {MAX_VALUE_BYTES} bytes, and its subject {MAX_SUBJECT_BYTES}. Shorten it")]
    TooLarge,
    /// This member's log of settings is full.
    #[error(
        "this member has used its {} MiB for shared records. Make the change on another member",
        Class::Settings.quota() >> 20
    )]
    QuotaUsed,
    /// This member's quota for addresses, labels and notes is used up.
    #[error("this member has used its {} MiB for addresses, labels and notes, so nothing was changed. {remedy}", .limit >> 20)]
    LabelQuotaUsed {
        /// The quota, in bytes.
        limit: u64,
        /// What the operator can do.
        remedy: String,
    },
    /// It lacks the signature of its alleged author.
    #[error("a shared record in the name of {} lacks that member's signature", peer_name(.0))]
    Forged(MemberId),
    /// Too many received facts still wait for the ledger.
    #[error(
        "the wallet has not yet applied the shared records that it received. Check that it is loaded (listwallets)"
    )]
    Backlog,
    /// The database has failed.
    #[error(transparent)]
    State(#[from] StateError),
}

impl From<StoreError> for FactError {
    fn from(error: StoreError) -> Self {
        Self::State(error.into())
    }
}

impl From<UnreadableRow> for FactError {
    fn from(error: UnreadableRow) -> Self {
        Self::State(error.into())
    }
}
