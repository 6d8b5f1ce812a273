//! Reads the summaries that carry a predecessor's recent rejections to members that hold no share of it.
//!
//! A summary is its author's claim, so it can only add a question or a refusal, as that author's own rejection could.

use std::sync::Arc;

use tss_wallet::{MemberId, WalletId};

use crate::records::entries::read_since;
use crate::records::{record, rejection_index};
use crate::state::epoch::EpochSigner;
use crate::wire::request_facts::{HANDOVER, Handover};

/// What still counts of the summaries among a wallet's facts, by author. Those of the `held` wallets are left out, because this
/// member's own copy of their records is more recent.
pub fn received(signer: &EpochSigner, held: &[Arc<impl AsRef<EpochSigner>>], now: u64) -> Vec<(MemberId, Handover)> {
    let oldest = rejection_index::oldest_counted(now);
    let mut summaries = Vec::new();
    for (_, entry) in read_since::<Handover>(signer, HANDOVER, oldest) {
        let is_held = held.iter().any(|other| (**other).as_ref().wallet() == WalletId(entry.id));
        if is_held || !record::is_heeded(signer, &entry.author) {
            continue;
        }

        let mut summary = entry.value;
        summary.rejections.retain(|rejection| rejection.time >= oldest);
        summary.calls.retain(|cut_off| cut_off.call.until > now);
        summary.rejections.iter_mut().for_each(|rejection| record::clean(&mut rejection.reason));
        summary.calls.iter_mut().for_each(|cut_off| record::clean(&mut cut_off.wallet));
        summaries.push((entry.author, summary));
    }
    summaries
}
