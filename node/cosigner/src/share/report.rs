//! Reporting to the operator where a failure must not stop the caller: audit entries, and new approval requests.

use tss_wallet::MemberId;
use tss_wallet::audit::Entry;

use crate::env::Observer;
use crate::share::epoch::Holding;

/// Appends to the audit log. A failure is only reported in the node's log, because the action has already happened.
pub fn note(holding: &Holding, entry: &Entry) {
    if let Err(error) = holding.guard().log(entry) {
        tracing::error!(wallet = holding.name(), %error, "the audit log could not be written");
    }
}

/// Notifies the operator of a newly opened approval request.
pub(crate) fn announce(observer: &dyn Observer, me: &MemberId, holding: &Holding, request: &[u8; 32]) {
    if let Some(approval) = holding.guard().question(request) {
        observer.approval_requested(holding.name(), me, request, &approval);
    }
}
