//! The audit log's entries about a wallet's shares: created, dealt, copied, left or erased.

use keyless_signer::error::state::StateError;
use tss_wallet::audit::{self, Entry};

use crate::env::Chain;
use crate::share::epoch::EpochState;
use crate::share::report;

fn entry(chain: &dyn Chain, outcome: &str, detail: String) -> Entry {
    Entry {
        time: chain.now(),
        kind: audit::Kind::Shares,
        request: None,
        session: None,
        member: None,
        txid: None,
        outcome: outcome.to_owned(),
        detail,
    }
}

/// Appends an audit log entry about a wallet's shares.
pub fn note(chain: &dyn Chain, share_state: &EpochState, outcome: &str, detail: String) {
    report::audit(share_state, &entry(chain, outcome, detail));
}

/// Logs that a wallet is about to be activated on this node, or left. The entry is durable on return, so that neither
/// happens without it, and is not duplicated if the step is repeated after a crash.
pub(crate) fn note_once(
    chain: &dyn Chain,
    share_state: &EpochState,
    outcome: &str,
    detail: String,
) -> Result<(), StateError> {
    let (enforcer, entry) = (share_state.enforcer(), entry(chain, outcome, detail));
    let is_it = |last: &Entry| last.outcome == entry.outcome && last.detail == entry.detail;
    if !enforcer.entries(1, 0)?.iter().any(|(_, _, last)| is_it(last)) {
        enforcer.log(&entry)?;
    }
    enforcer.sync()
}
