//! Reporting to the operator where a failure must not stop the caller: audit entries, and new approval requests.

use keyless_signer::state::epoch::EpochSigner;
use tss_wallet::MemberId;
use tss_wallet::audit::Entry;

use crate::env::Observer;

/// Appends to the audit log. A failure is only reported in the node's log, because the action has already happened.
pub fn audit(share_state: &EpochSigner, entry: &Entry) {
    if let Err(error) = share_state.enforcer().log(entry) {
        tracing::error!(wallet = share_state.name(), %error, "the audit log could not be written");
    }
}

/// Notifies the operator of a newly opened approval request.
pub(crate) fn announce(observer: &dyn Observer, me: &MemberId, share_state: &EpochSigner, request: &[u8; 32]) {
    if let Some(approval) = share_state.enforcer().unanswered_question(request) {
        observer.approval_requested(share_state.name(), me, request, &approval);
    }
}
