//! Publishes this member's reports, the facts under [`Topic::WARNING`].

use keyless_signer::error::facts::FactError;
use keyless_signer::schema::rows;
use keyless_signer::state::leases::MAX_UNUSED;
use keyless_signer::state::replica::reports;
use keyless_signer::wire::facts::{Class, Fact, LogId, Topic};
use keyless_signer::wire::warnings::{Report, UnpaidAddresses};
use tss_wallet::MemberId;

use crate::context::config::{Layout, Settings};
use crate::context::parts::Publishing;
use crate::protocol::replication::{publish, push, quota};
use crate::share::epoch::EpochState;
use crate::share::replication::exchange::Outgoing;
use crate::wire::Blob;

/// Embedded co-signers have one operator, and so nobody to tell.
pub(crate) fn has_other_operators(settings: &Settings) -> bool {
    !matches!(settings.layout, Layout::Embedded { .. })
}

pub(crate) fn own_report<T: Report>(me: MemberId, share_state: &EpochState) -> Option<T> {
    reports(share_state.facts()).remove(&me)
}

/// Whether a fact is a report that this member has signed, and is later than the one that it has stored.
pub(super) fn is_own_news(me: MemberId, share_state: &EpochState, fact: &Fact) -> Result<bool, FactError> {
    if fact.author != me || fact.topic != Topic::WARNING {
        return Ok(false);
    }
    let wallet = share_state.wallet();
    let position = fact.position(&wallet);
    let held = share_state.facts().by_author(fact.topic, &fact.subject, &me)?;
    Ok(held.is_none_or(|held| held.position(&wallet) < position) && fact.has_valid_signature(&position.id))
}

/// `None` withdraws the report.
pub(crate) fn publish_report<T: Report>(
    cx: Publishing<'_>,
    share_state: &EpochState,
    report: Option<&T>,
) -> Result<(), FactError> {
    if !has_other_operators(cx.settings) {
        return Ok(());
    }
    let value = report.map(|report| rows::encoded(share_state.db(), report)).transpose()?;
    publish(cx, share_state, Topic::WARNING, T::SUBJECT, value)
}

/// Sends a report that this member cannot store. The same report gives the same fact. After the recovery, replication brings
/// it back here.
pub(crate) fn send_unstored<T: Report>(cx: Publishing<'_>, share_state: &EpochState, report: &T) {
    if !has_other_operators(cx.settings) {
        return;
    }
    let head = share_state.facts().head(&LogId { author: cx.me(), class: Class::Settings });
    let fact = Fact {
        author: cx.me(),
        sequence: head.map_or(0, |head| head.latest.sequence).saturating_add(1),
        clock: 1,
        supersedes: Vec::new(),
        time: 0,
        topic: Topic::WARNING,
        subject: T::SUBJECT.to_vec(),
        value: rows::encode(report).ok(),
        signature: Blob(Vec::new()),
    };
    push(cx.peers, share_state, &Outgoing::Facts(vec![fact.signed(&share_state.wallet(), cx.peers.identity())]));
}

/// Reports the members that will soon get no further addresses from this one. They cannot count that themselves.
pub(super) fn publish_unpaid_addresses(cx: Publishing<'_>, share_state: &EpochState) {
    if !has_other_operators(cx.settings) {
        return;
    }
    let Some(mut unpaid) = rows::or_warn(share_state.db(), share_state.leases().unpaid()) else { return };
    unpaid.retain(|_, count| quota::is_near((*count).into(), MAX_UNUSED.into()));
    let report = (!unpaid.is_empty()).then(|| UnpaidAddresses(unpaid.into_keys().collect()));
    if own_report(cx.me(), share_state) != report {
        rows::or_warn(share_state.db(), publish_report(cx, share_state, report.as_ref()));
    }
}
