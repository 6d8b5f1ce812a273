//! The replicated index of one wallet's rejected invoices, in the forms of every release.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use bitcoin::ScriptBuf;
use tss_wallet::invoice::Invoice;

use crate::policy::questions::KEEP_SECONDS;
use crate::records::entries::read_since;
use crate::records::record;
use crate::schema::approval::OPEN_SECONDS_UNATTENDED;
use crate::state::epoch::EpochSigner;
use crate::wire::request_facts::{Amounts, REJECTED, REJECTED_TO, RejectedRows};

/// The time of the oldest rejection that still counts: until a day after its request would have expired.
pub fn oldest_counted(now: u64) -> u64 {
    now.saturating_sub(OPEN_SECONDS_UNATTENDED + KEEP_SECONDS - 1)
}

/// An invoice in the form that the index stores.
pub fn rows_of(invoice: &Invoice) -> RejectedRows {
    let (scripts, paid) = invoice.payments().map(|(script, amount)| (script.to_owned(), amount)).unzip();
    RejectedRows { amounts: Amounts { paid, fee: invoice.fee() }, scripts }
}

pub(super) fn invoice_of(scripts: &[ScriptBuf], amounts: &Amounts) -> Invoice {
    Invoice::paid(&Vec::from_iter(scripts.iter().zip(amounts.paid.iter().copied())), Some(amounts.fee))
}

/// The requests that operators have rejected recently, each with what it pays. A request may come several times.
///
/// Releases up to 0.4.0 index a request only by digests. Its rows are then those of `wanted`, if a digest matches, and otherwise those
/// in the request's record.
pub fn recent(signer: &EpochSigner, wanted: &Invoice, now: u64) -> Vec<([u8; 32], Invoice)> {
    let recorded = |request: [u8; 32]| {
        let records = record::payments(signer, Some(&request)).into_iter();
        records.filter_map(move |record| Some((request, record.invoice()?)))
    };

    // The index by recipients. Its entries have their scripts, unless 0.4.0 wrote them.
    let mut found = Vec::new();
    for (scripts_digest, entry) in read_since::<RejectedRows>(signer, REJECTED_TO, oldest_counted(now)) {
        let RejectedRows { amounts, scripts } = &entry.value;
        if !scripts.is_empty() {
            found.push((entry.id, invoice_of(scripts, amounts)));
        } else if scripts_digest == wanted.scripts_digest() {
            found.push((entry.id, invoice_of(&rows_of(wanted).scripts, amounts)));
        } else {
            found.extend(recorded(entry.id));
        }
    }

    // The index of 0.3.0, which maps the digest of a whole invoice to a request id.
    let indexed = BTreeSet::from_iter(found.iter().map(|(request, _)| *request));
    let digest = LazyCell::new(|| wanted.digest());
    for (_, entry) in read_since::<[u8; 32]>(signer, REJECTED, oldest_counted(now)) {
        if entry.id == *digest {
            found.push((entry.value, wanted.clone()));
        } else if !indexed.contains(&entry.value) {
            found.extend(recorded(entry.value));
        }
    }
    found
}
