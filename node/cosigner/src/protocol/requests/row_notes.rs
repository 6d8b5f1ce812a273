//! The payer's words about the rows of a transaction, which its approvers see.

use bitcoin::Txid;
use bitcoin::hashes::Hash;
use keyless_signer::error::facts::FactError;
use keyless_signer::records::entries::read_of;
use keyless_signer::records::record::clean;
use keyless_signer::wire::request_facts::{ROW_NOTES, RowNotes};
use tss_wallet::MemberId;

use crate::context::parts::Publishing;
use crate::protocol::requests::writing::try_write;
use crate::share::epoch::EpochState;

/// The most warnings that are shown with a request.
const MAX_WARNINGS: usize = 16;

/// Publishes the notes of the transaction with this unsigned txid. Call it before the request, so that they arrive first.
pub fn publish(cx: Publishing<'_>, share_state: &EpochState, txid: Txid, notes: RowNotes) -> Result<(), FactError> {
    let notes = Some(notes).filter(|notes| *notes != RowNotes::default());
    if notes == read_of(share_state, ROW_NOTES, txid.as_byte_array(), &cx.me()) {
        return Ok(());
    }
    try_write(cx, share_state, (ROW_NOTES, txid.as_byte_array()), notes)
}

/// What the asking member has published, bounded and safe to show.
pub fn of(share_state: &EpochState, txid: Txid, asker: &MemberId) -> RowNotes {
    let mut published: RowNotes = read_of(share_state, ROW_NOTES, txid.as_byte_array(), asker).unwrap_or_default();
    published.warnings.truncate(MAX_WARNINGS);
    published.notes.iter_mut().map(|(_, note)| note).chain(&mut published.warnings).for_each(clean);
    published
}
