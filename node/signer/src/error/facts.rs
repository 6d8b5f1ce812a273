//! Why a replicated fact was not stored or read.

use tss_wallet::MemberId;
use tss_wallet::store::StoreError;

use crate::error::state::{StateError, UnreadableRow};
use crate::wire::facts::{Class, MAX_SUBJECT_BYTES, MAX_VALUE_BYTES};
use crate::wire::refusal::peer_name;

#[derive(Debug, thiserror::Error)]
pub enum FactError {
    #[error("a shared record may have {MAX_VALUE_BYTES} bytes, and its subject {MAX_SUBJECT_BYTES}. Shorten it")]
    TooLarge,
    #[error(
        "this member has used its {} MiB for shared records. Make the change on another member",
        Class::Settings.quota() >> 20
    )]
    QuotaUsed,
    #[error("this member has used its {} MiB for addresses, labels and notes, so nothing was changed. {remedy}", .limit >> 20)]
    LabelQuotaUsed { limit: u64, remedy: String },
    #[error("a shared record in the name of {} lacks that member's signature", peer_name(.0))]
    Forged(MemberId),
    #[error(
        "the wallet has not yet applied the shared records that it received. Check that it is loaded (listwallets)"
    )]
    Backlog,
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
