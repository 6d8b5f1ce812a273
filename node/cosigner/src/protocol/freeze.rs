//! The emergency stop: an operator freezes a wallet on every member, and lifts the freeze on one.
//!
//! Each member publishes the freezes that it has obeyed. That both confirms and relays them.

use std::collections::BTreeSet;

use tss_wallet::MemberId;

use crate::context::parts::Publishing;
use crate::env::{Instant, sleep};
use crate::error::state::StateError;
use crate::protocol::lineage;
use crate::protocol::replication::freezes::{audit_entry, commit, obey};
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::share::report;
use crate::share::warnings::reports;
use crate::timeouts::{FACT_LOOKUP, FACT_PUSH_INTERVAL};
use crate::wire::freeze::{Freeze, FreezeRecord};
use crate::wire::version::Feature;

/// Freezes the wallet here and tells the other members. An error means only that the freeze is not yet durable here.
pub fn freeze(cx: Publishing<'_>, share_state: &EpochState, reason: &str) -> Result<(), StateError> {
    // The time keeps the number above those of freezes that this member has lost in a restore.
    // The number must also be new in the predecessors, to which the freeze spreads.
    let latest = |share_state: &EpochState| share_state.freezes().record().latest(&cx.me());
    let relatives = lineage::relatives(share_state.wallet(), cx.shares.all());
    let of_predecessors = relatives.iter().filter(|other| other.is_predecessor).map(|other| latest(&other.share_state));
    let number = of_predecessors.fold(latest(share_state), u64::max).saturating_add(1).max(cx.chain.now());
    let freeze = Freeze::new(&share_state.wallet(), cx.peers.identity(), number, share_state.epoch(), reason);
    obey(cx, share_state, cx.me(), freeze, cx.me());
    commit(cx, share_state)
}

/// Durably lifts every freeze on this member. Returns false if the wallet was not frozen.
pub fn unfreeze(cx: Publishing<'_>, share_state: &EpochState) -> Result<bool, StateError> {
    if !share_state.freezes().lift()? {
        return Ok(false);
    }
    tracing::warn!(wallet = share_state.name(), "the freeze is lifted on this member");
    report::audit(share_state, &audit_entry(cx.chain.now(), cx.me(), "unfreeze", String::new()));
    commit(cx, share_state)?;
    share_state.enforcer().sync()?;
    Ok(true)
}

/// The other members that report that they are frozen.
pub fn frozen_members(share_state: &EpochState) -> BTreeSet<MemberId> {
    let records = reports::<FreezeRecord>(share_state.facts());
    share_state.others().filter(|member| records.get(member).is_some_and(FreezeRecord::is_frozen)).collect()
}

/// Waits briefly for the other members to confirm this member's latest freeze, and returns those that have not.
pub async fn unconfirmed(peers: &Messenger, share_state: &EpochState) -> Vec<MemberId> {
    let (me, suspended) = (peers.me(), share_state.suspended());
    let (number, suspending) = (share_state.freezes().record().latest(&me), share_state.suspended_by(&me));
    let confirms = |record: &FreezeRecord| record.in_force().any(|(by, freeze)| *by == me && freeze.number == number);
    let is_expected = |member: &MemberId| {
        peers.is_online(member)
            && peers.negotiated(member).has(Feature::Withdrawals)
            && !suspended.contains(member)
            && !suspending.contains(member)
    };
    let deadline = Instant::now() + FACT_LOOKUP.over(peers.round_trip(share_state.members()));
    loop {
        let records = reports::<FreezeRecord>(share_state.facts());
        let missing = Vec::from_iter(share_state.others().filter(|member| !records.get(member).is_some_and(confirms)));
        if !missing.iter().any(is_expected) || Instant::now() >= deadline {
            return missing;
        }
        sleep(FACT_PUSH_INTERVAL).await;
    }
}
