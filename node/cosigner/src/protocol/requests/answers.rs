//! Publishes what this operator's answer to one request means for later requests.

use keyless_signer::error::facts::FactError;
use keyless_signer::records::entries::read_of;
use keyless_signer::records::rejection_index::rows_of;
use keyless_signer::records::versions::is_replacement;
use keyless_signer::wire::request_facts::{Amounts, REJECTED, REJECTED_TO, VERSION, Version};

use crate::context::parts::{Publishing, Signer};
use crate::protocol::requests::writing::{try_write, write};
use crate::share::epoch::EpochState;

/// Indexes this operator's rejection of a request. Only an approval of the same request removes it.
pub(super) fn index_rejection(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], is_rejection: bool) {
    let invoice = share_state.enforcer().question_with_askers(request).map(|(question, _)| question.invoice());
    let Some(invoice) = invoice.filter(|invoice| !invoice.pays_nobody()) else { return };

    // The oldest index holds one request for each invoice. An approval must not remove another request's rejection from it.
    let digest = invoice.digest();
    let names_request = read_of(share_state, REJECTED, &digest, &cx.me()) == Some(*request);
    if is_rejection && !names_request {
        write(cx, share_state, (REJECTED, &digest), Some(request));
    } else if !is_rejection && names_request {
        write(cx, share_state, (REJECTED, &digest), None::<()>);
    }

    let prefix = [REJECTED_TO, &invoice.scripts_digest()].concat();
    if is_rejection {
        write(cx, share_state, (&prefix, request), Some(rows_of(&invoice)));
    } else if read_of::<Amounts>(share_state, &prefix, request, &cx.me()).is_some() {
        write(cx, share_state, (&prefix, request), None::<()>);
    }
}

/// Publishes a transaction that the operator is about to approve, if it replaces another.
pub fn note_approved(
    cx: Signer<'_>,
    publishing: Publishing<'_>,
    share_state: &EpochState,
    request: &[u8; 32],
    version: &Version,
) -> Result<(), FactError> {
    if !is_replacement(&cx, share_state, request, version) {
        return Ok(());
    }
    try_write(publishing, share_state, (VERSION, request), Some(version))
}
