//! Puts a share into service that this co-signer did not hold: a new one, or one from the disk.

use std::sync::Arc;

use keyless_signer::error::state::StateError;

use crate::context::config::Layout;
use crate::context::parts::Custody;
use crate::protocol::{epochs, rollback};
use crate::share::epoch::EpochState;

/// Adds a share to the registry. If this process has closed a copy of it, that copy's last state applies first.
pub(crate) fn take(cx: Custody<'_>, share_state: &Arc<EpochState>) -> Result<(), StateError> {
    if let Some(last) = cx.shares.closed.last_state(&share_state.wallet()) {
        rollback::compare_with_own(cx.chain, share_state, None, last.counter)?;
        share_state.freezes().merge(last.freezes);
        share_state.freezes().store()?;
        let bans = share_state.pair_bans();
        let mut unknown = last.unwritten_bans.into_iter().filter(|ban| !bans.knows_failure(&ban.member, ban.epoch));
        unknown.try_for_each(|ban| bans.keep_ban(ban))?;
    }
    // The wallet is not loaded yet. Embedded co-signers run only while theirs is.
    if !matches!(cx.settings.layout, Layout::Embedded { .. }) {
        share_state.db().anchor_to_files();
    }
    cx.shares.closed.stop_awaiting(share_state.name());
    epochs::install(cx.limits, cx.shares, cx.host, Arc::clone(share_state));
    Ok(())
}

/// [`take`] for a share of an existing wallet, which may have missed any number of epochs and suspensions.
pub(crate) fn take_stored(cx: Custody<'_>, share_state: &Arc<EpochState>) -> Result<(), StateError> {
    if cx.settings.membership().is_standby {
        share_state.standby().hold();
        tracing::info!(wallet = share_state.name(), "this standby waits for the other members to confirm its epoch");
    }
    take(cx, share_state)
}

/// Whether one copy of a share has come further than another. Of two equal ones, that with the wallet's own name has.
pub(crate) fn is_ahead(copy: &EpochState, of: &EpochState) -> bool {
    let progress = |copy: &EpochState| {
        let has_own_name = copy.name() == copy.invitation().name;
        (copy.epoch(), !copy.is_rolled_back(), copy.synced_counter().count, has_own_name)
    };
    progress(copy) > progress(of)
}
