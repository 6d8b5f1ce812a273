//! Takes back this member's own retirement of a wallet, if it has lost that in a restore.
//!
//! A copy of the identity file can sign the fact. It therefore only stops new addresses, and neither loosens the policy nor
//! names where coins go.

use keyless_signer::error::facts::FactError;
use keyless_signer::state::replica::decode;
use keyless_signer::wire::facts::Fact;
use keyless_signer::wire::warnings::{Report as _, RetiredFor};

use crate::context::parts::Replication;
use crate::protocol::replication::reports::is_own_news;
use crate::share::epoch::EpochState;

/// The caller stores the facts afterwards.
pub(super) fn recover(cx: Replication<'_>, share_state: &EpochState, facts: &[Fact]) -> Result<(), FactError> {
    for fact in facts.iter().filter(|fact| fact.subject == RetiredFor::SUBJECT) {
        if let Some(RetiredFor { successor }) = decode(fact)
            && is_own_news(cx.me(), share_state, fact)?
            && share_state.retirement().relearn(successor)?
        {
            tracing::warn!(
                wallet = share_state.name(),
                "this member had retired the wallet, and hands out no addresses"
            );
        }
    }
    Ok(())
}
