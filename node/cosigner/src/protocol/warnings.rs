//! Keeps this member's published warnings in step with its state, and recovers its databases after a failed write.
//!
//! The maintenance tick compares the two, so a warning also gets out, or is withdrawn, after a failed write, an upgrade, a
//! restore or a repair.

use tss_wallet::MemberId;

use crate::context::config::{Layout, Settings};
use crate::context::parts::Publishing;
use crate::protocol::replication;
use crate::schema::rows;
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::share::rosters;
use crate::share::warnings::reports;
use crate::wire::facts::{Class, Fact, LogId, Topic};
use crate::wire::refusal::peer_name;
use crate::wire::replication::Request;
use crate::wire::warnings::{DiskFailure, FormerRosters, Report, SuspensionList, shortened};
use crate::wire::{Blob, Message};

/// The maintenance tick.
pub(crate) fn maintain(cx: Publishing<'_>) {
    for share_state in cx.shares.all() {
        log_suspensions(&share_state);
        if share_state.db().recover().is_err() {
            send_disk_failure(cx.settings, cx.peers, &share_state);
            continue;
        }
        rows::or_warn(share_state.db(), share_state.pair_bans().store_unwritten());
        publish_rosters(cx, &share_state);
        publish_suspensions(cx, &share_state);
        if own_report::<DiskFailure>(cx.me(), &share_state).is_some() {
            publish::<DiskFailure>(cx, &share_state, None);
        }
    }
}

/// Logs the suspensions by other operators that have begun or ended since the last call.
pub(crate) fn log_suspensions(share_state: &EpochState) {
    let mut by_others = share_state.known_suspensions();
    by_others.retain(|suspension| share_state.index_of(&suspension.by) != Some(share_state.me()));
    for (by, member, suspended) in share_state.suspensions().changes(&by_others) {
        let (wallet, by, member) = (share_state.name(), peer_name(&by), peer_name(&member));
        tracing::warn!(
            wallet,
            by,
            member,
            suspended,
            "another operator suspended or resumed a member; this applies only on that operator's node"
        );
    }
}

pub(crate) fn publish_suspensions(cx: Publishing<'_>, share_state: &EpochState) {
    let members = share_state.suspensions().shared(&share_state.public().roster);
    if own_report::<SuspensionList>(cx.me(), share_state).map(|list| list.members).unwrap_or_default() != members {
        publish(cx, share_state, Some(&SuspensionList { entries: share_state.enforcer().head().entries, members }));
    }
}

fn publish_rosters(cx: Publishing<'_>, share_state: &EpochState) {
    let published: FormerRosters = own_report(cx.me(), share_state).unwrap_or_default();
    let known = rosters::with_former(share_state.db(), share_state.public(), published.clone());
    if let Some(known) = rows::or_warn(share_state.db(), known).filter(|known| *known != published) {
        publish(cx, share_state, Some(&known));
    }
}

fn own_report<T: Report>(me: MemberId, share_state: &EpochState) -> Option<T> {
    reports(share_state.facts()).remove(&me)
}

fn encoded(report: &impl Report) -> Option<Vec<u8>> {
    postcard::to_allocvec(report).ok()
}

/// `None` withdraws the report. Embedded co-signers have one operator, and so nobody to tell.
fn publish<T: Report>(cx: Publishing<'_>, share_state: &EpochState, report: Option<&T>) {
    if !matches!(cx.settings.layout, Layout::Embedded { .. })
        && let Err(error) = replication::publish(cx, share_state, Topic::WARNING, T::SUBJECT, report.and_then(encoded))
    {
        tracing::warn!(
            wallet = share_state.name(),
            %error,
            "a warning could not be published to the other members; trying again later"
        );
    }
}

/// Sends a fact that this member cannot store. It is the same at each tick. After the recovery, replication brings it back
/// here, and the tick withdraws it.
fn send_disk_failure(settings: &Settings, peers: &Messenger, share_state: &EpochState) {
    let failure = share_state.db().write_failure().filter(|_| !matches!(settings.layout, Layout::Embedded { .. }));
    let Some(failure) = failure else { return };
    let head = share_state.facts().head(&LogId { author: peers.me(), class: Class::Settings });
    let fact = Fact {
        author: peers.me(),
        sequence: head.map_or(0, |head| head.latest.sequence).saturating_add(1),
        clock: 1,
        supersedes: Vec::new(),
        time: 0,
        topic: Topic::WARNING,
        subject: DiskFailure::SUBJECT.to_vec(),
        value: encoded(&DiskFailure { cause: shortened(failure.cause()) }),
        signature: Blob(Vec::new()),
    };
    let message = Message::Replicate(Request::Push(vec![fact.signed(&share_state.wallet(), peers.identity())]));
    for member in share_state.others().filter(|member| replication::replicates(peers, member)) {
        peers.notify(&peers.fresh_header(share_state.wallet(), share_state.epoch()), member, &message);
    }
}
