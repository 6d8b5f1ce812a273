//! `-standby`: asks the other members whether a share's epoch is still the current one, and whom they have suspended (ADR 38).

use std::collections::BTreeSet;

use keyless_signer::state::removals::rules::ends_standby;
use tss_wallet::MemberId;

use crate::context::parts::Transport;
use crate::protocol::{replication, survey};
use crate::share::epoch::EpochState;
use crate::wire::WalletStatus;

/// Ends the hold on a share if the others confirm its epoch and the operator has answered their reports. Takes at most a second.
pub(super) async fn confirm(cx: Transport<'_>, share_state: &EpochState) {
    if !share_state.standby().is_held() {
        return;
    }
    let others = share_state.other_holders();
    let Ok(surveyed) = survey::probe(cx, &others).await else { return };
    // Unconfirmed members count, or two standbys would wait for each other.
    let confirms =
        |row: &WalletStatus| row.wallet == share_state.wallet() && row.epoch == share_state.epoch() && !row.rolled_back;
    let confirming = surveyed.ready.iter().filter(|(member, status)| {
        status.wallets.iter().any(confirms) && replication::has_caught_up_with(cx.peers, share_state, **member)
    });
    let confirmed: BTreeSet<MemberId> = confirming.map(|(member, _)| *member).collect();
    if ends_standby(&others, &share_state.suspended(), &confirmed) && share_state.unanswered_suspensions().is_empty() {
        share_state.standby().end_hold();
        tracing::info!(wallet = share_state.name(), epoch = %share_state.epoch(), "the standby's epoch is confirmed");
    } else {
        share_state.standby().note_confirmations(confirmed);
    }
}
