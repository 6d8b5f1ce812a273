//! Retires a wallet for a successor, after which this member's policy treats outputs to the successor like change.
//!
//! That loosens the policy, so it waits for the policy's loosening delay. It binds only the operator's own node.

use keyless_signer::env::clock::clock_bounds;
use keyless_signer::error::state::StateError;
use keyless_signer::state::retirement::Successor;

use crate::context::parts::Publishing;
use crate::protocol::requests::handover;
use crate::protocol::{rollback, warnings};
use crate::share::epoch::EpochState;

/// Retires a wallet for the successor with this local name and share, or with `None` undoes that.
pub fn retire(
    cx: Publishing<'_>,
    share_state: &EpochState,
    successor: Option<(&str, &EpochState)>,
) -> Result<(), StateError> {
    let (now, delay) = (cx.chain.now(), share_state.enforcer().policy_delay().0);
    let effective = (delay > 0).then(|| now.max(clock_bounds(cx.chain).0).saturating_add(delay));
    let successor = successor.map(|(name, held)| Successor { wallet: held.wallet(), name: name.to_owned(), effective });
    share_state.retirement().set(successor, now)?;
    rollback::announce(cx.peers, share_state);
    warnings::publish_retirement(cx, share_state);
    handover::refresh(cx, share_state);
    Ok(())
}
