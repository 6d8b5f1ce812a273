//! Publishes and reads the course of requests that involve an operator or are refused.
//!
//! A request is identified by its id and its asker, so only the asker can say how it ended. These facts decide which requests
//! an operator is shown and may still approve. They never stand in for an approval.

use bitcoin::Amount;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tss_wallet::MemberId;
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::text::escape_controls;

use crate::context::parts::{Publishing, Transport};
use crate::env::caller;
use crate::protocol::replication;
use crate::schema::approval::{Answer, Approval, Purpose};
use crate::schema::rows;
use crate::share::approvals::latest::LatestRequests;
use crate::share::epoch::EpochState;
use crate::wire::Message;
use crate::wire::approval::user_name;
use crate::wire::course::{
    ANSWER, ANSWERING_USER, ASKING_USER, Ask, BlockingCall, CALL, CHANGE, Ending, MAX_REASON, MAX_RECIPIENTS, Matter,
    OperatorAnswer, PAYMENT,
};
use crate::wire::facts::{Fact, Topic};

/// A fact's value, with its id, author and time.
#[derive(Debug, Clone)]
pub struct Published<T> {
    pub id: [u8; 32],
    pub author: MemberId,
    pub time: u64,
    pub value: T,
}

/// A failure is only logged: the request itself does not depend on its fact.
fn write(
    cx: Publishing<'_>,
    share_state: &EpochState,
    (prefix, id): (&[u8], &[u8; 32]),
    value: Option<impl Serialize>,
) {
    let value = value.and_then(|value| postcard::to_allocvec(&value).ok());
    if let Err(error) = replication::publish(cx, share_state, Topic::REQUEST, &[prefix, id].concat(), value) {
        tracing::warn!(
            wallet = share_state.name(),
            %error,
            "the state of a request could not be published to the other members"
        );
    }
}

/// Every author's value for one id, or for all. Skips what a faulty author or a later release has written.
fn read<T: DeserializeOwned>(share_state: &EpochState, prefix: &[u8], id: Option<&[u8; 32]>) -> Vec<Published<T>> {
    let facts = match id {
        Some(id) => share_state.facts().versions(Topic::REQUEST, &[prefix, id].concat()),
        None => share_state.facts().with_prefix(Topic::REQUEST, prefix),
    };
    let decode = |fact: Fact| {
        let id = fact.subject.strip_prefix(prefix)?.try_into().ok()?;
        let value = postcard::from_bytes(&fact.value?).ok()?;
        Some(Published { id, author: fact.author, time: plausible(fact.time), value })
    };
    rows::or_warn(share_state.db(), facts).into_iter().flatten().filter_map(decode).collect()
}

fn plausible(time: u64) -> u64 {
    time.min(u32::MAX.into())
}

fn clean(reason: &mut String) {
    *reason = escape_controls(reason).chars().take(MAX_REASON).collect();
}

/// Bounds another member's numbers and text, for display.
fn sanitized(mut ask: Published<Ask>) -> Published<Ask> {
    let Ask { matter, asked, expires, operators, ending, .. } = &mut ask.value;
    operators.truncate(2 * MAX_MEMBERS);
    (*asked, *expires) = (plausible(*asked), plausible(*expires));
    if let Matter::Payment { recipients, fee, .. } = matter {
        recipients.truncate(MAX_RECIPIENTS);
        let amounts = recipients.iter_mut().map(|(_, amount)| amount).chain(fee);
        amounts.for_each(|amount| *amount = Amount::MAX_MONEY.min(*amount));
    }
    if let Some(Ending::Rejected(reason) | Ending::Refused(reason) | Ending::Failed(reason)) = ending {
        clean(reason);
    }
    ask
}

fn payments(share_state: &EpochState, id: Option<&[u8; 32]>) -> impl Iterator<Item = Published<Ask>> {
    let is_payment = |ask: &Published<Ask>| matches!(ask.value.matter, Matter::Payment { .. });
    read(share_state, PAYMENT, id).into_iter().filter(is_payment).map(sanitized)
}

fn changes(share_state: &EpochState) -> impl Iterator<Item = Published<Ask>> {
    let is_change = |ask: &Published<Ask>| !matches!(ask.value.matter, Matter::Payment { .. });
    read(share_state, CHANGE, None).into_iter().filter(is_change).map(sanitized).map(|mut ask| {
        // A member that has left can no longer publish the end of its own change.
        if ask.value.ending.is_none() && share_state.index_of(&ask.author).is_none() {
            let is_done = matches!(&ask.value.matter, Matter::Reshare(_, next) if *next == share_state.public().roster);
            let left = || Ending::Failed("the member that asked has left".to_owned());
            ask.value.ending = Some(if is_done { Ending::Done } else { left() });
        }
        ask
    })
}

/// All requests for payments, or all for changes of shares, oldest first.
pub fn list(share_state: &EpochState, of_changes: bool, now: u64) -> Vec<Published<Ask>> {
    let mut all: Vec<_> =
        if of_changes { changes(share_state).collect() } else { payments(share_state, None).collect() };
    // The asker may be offline when its request expires.
    for ask in all.iter_mut().filter(|ask| ask.value.ending.is_none() && ask.value.expires <= now) {
        (ask.time, ask.value.ending) = (ask.value.expires, Some(Ending::Expired));
    }
    all.sort_by_key(|ask| (ask.value.asked, ask.id, ask.author));
    all
}

/// The operators' answers to a request, oldest first.
pub fn answers(share_state: &EpochState, request: &[u8; 32]) -> Vec<Published<OperatorAnswer>> {
    let mut all: Vec<Published<OperatorAnswer>> = read(share_state, ANSWER, Some(request));
    all.iter_mut().flat_map(|answer| &mut answer.value.rejection).for_each(clean);
    all.sort_by_key(|answer| (answer.time, answer.author));
    all
}

/// Publishes the current user's name under a request, if there is a user.
fn write_user(cx: Publishing<'_>, share_state: &EpochState, prefix: &[u8], request: &[u8; 32]) {
    if let Some(user) = caller::user() {
        write(cx, share_state, (prefix, request), Some(user));
    }
}

fn user_of(share_state: &EpochState, prefix: &[u8], request: &[u8; 32], member: &MemberId) -> Option<String> {
    let names: Vec<Published<String>> = read(share_state, prefix, Some(request));
    names.iter().find(|name| name.author == *member).map(|name| user_name(&name.value))
}

/// The user who made a request on this member, as that member reports it.
pub fn asking_user(share_state: &EpochState, request: &[u8; 32], member: &MemberId) -> Option<String> {
    user_of(share_state, ASKING_USER, request, member)
}

/// The user who answered a request on this member, as that member reports it.
pub fn answering_user(share_state: &EpochState, request: &[u8; 32], member: &MemberId) -> Option<String> {
    user_of(share_state, ANSWERING_USER, request, member)
}

/// Publishes this operator's answer to a request for a transaction.
pub fn publish_answer(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], answer: &Answer) {
    let rejection = match answer {
        Answer::Approved => None,
        Answer::Rejected(reason) => Some(reason.chars().take(MAX_REASON).collect()),
    };
    write_user(cx, share_state, ANSWERING_USER, request);
    write(cx, share_state, (ANSWER, request), Some(OperatorAnswer { rejection }));
    sync(share_state);
}

/// Removes this operator's answer, which no longer applies.
pub fn withdraw_answer(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32]) {
    write(cx, share_state, (ANSWER, request), None::<OperatorAnswer>);
}

fn sync(share_state: &EpochState) {
    if let Err(error) = share_state.db().sync() {
        tracing::warn!(wallet = share_state.name(), %error, "the state of a request could not be synced to disk");
    }
}

/// This member's own account of a request for a transaction.
pub fn own_payment(me: MemberId, share_state: &EpochState, request: &[u8; 32]) -> Option<Ask> {
    read(share_state, PAYMENT, Some(request)).into_iter().find(|ask| ask.author == me).map(|ask| ask.value)
}

pub(crate) fn publish_payment(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], ask: &Ask) {
    if asking_user(share_state, request, &cx.me()) != caller::user() {
        write_user(cx, share_state, ASKING_USER, request);
    }
    write(cx, share_state, (PAYMENT, request), Some(ask));
    if !ask.operators.is_empty() {
        sync(share_state);
    }
}

pub(crate) fn publish_change(cx: Publishing<'_>, share_state: &EpochState, change: &[u8; 32], ask: &Ask) {
    write(cx, share_state, (CHANGE, change), Some(ask));
    sync(share_state);
}

/// Ends a request of this member that has waited for operators.
pub fn end_payment(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], ending: Ending) {
    if let Some(ask) = own_payment(cx.me(), share_state, request).filter(|ask| ask.ending.is_none()) {
        publish_payment(cx, share_state, request, &Ask { ending: Some(ending), ..ask });
    }
    // Members of earlier releases get no facts.
    for member in share_state.others().filter(|member| !replication::replicates(cx.peers, member)) {
        let header = cx.peers.fresh_header(share_state.wallet(), share_state.epoch());
        cx.peers.send(&header, 0, member, &Message::Withdrawn(*request));
    }
}

/// Ends the requests of this member that a restart has cut off, except for the stored ones that go on.
pub fn end_orphans(cx: Publishing<'_>, share_state: &EpochState, stored: &[[u8; 32]]) {
    for ask in payments(share_state, None) {
        if ask.author == cx.me() && ask.value.ending.is_none() && !stored.contains(&ask.id) {
            end_payment(cx, share_state, &ask.id, stopped());
        }
    }
}

pub(crate) fn stopped() -> Ending {
    Ending::Failed("the node that asked has stopped".to_owned())
}

/// Publishes or removes this member's blocking call for these recipients.
pub fn publish_call(cx: Publishing<'_>, share_state: &EpochState, recipients: &[u8; 32], call: Option<BlockingCall>) {
    write(cx, share_state, (CALL, recipients), call);
}

/// Another member's payment to these recipients whose caller has lost its call.
pub fn broken_call(
    cx: Transport<'_>,
    share_state: &EpochState,
    recipients: &[u8; 32],
) -> Option<Published<BlockingCall>> {
    read(share_state, CALL, Some(recipients)).into_iter().find(|call: &Published<BlockingCall>| {
        let is_heeded =
            share_state.others().any(|member| member == call.author) && !share_state.suspended().contains(&call.author);
        is_heeded && call.value.until > cx.chain.now() && (call.value.is_cut_off || !cx.peers.is_online(&call.author))
    })
}

/// How the request behind an approval request has ended, if it has.
pub fn ending(latest_requests: &LatestRequests, share_state: &EpochState, request: &[u8; 32]) -> Option<Ending> {
    let Some((approval, askers)) = share_state.enforcer().approval(request) else {
        return payments(share_state, Some(request)).find_map(|ask| ask.value.ending);
    };
    if approval.txid.is_none() {
        return ending_of_change(latest_requests, share_state, request, &approval);
    }
    // Several members may ask for the same transaction, and one cannot end another's request.
    let asks: Vec<_> = payments(share_state, Some(request)).collect();
    let of = |asker: &MemberId| asks.iter().find(|ask| ask.author == *asker)?.value.ending.clone();
    of(&approval.coordinator).filter(|_| askers.iter().all(|asker| of(asker).is_some()))
}

fn ending_of_change(
    latest_requests: &LatestRequests,
    share_state: &EpochState,
    request: &[u8; 32],
    approval: &Approval,
) -> Option<Ending> {
    // A request that is known to be of this epoch has nothing to do with the changes of earlier ones.
    let is_current = latest_requests.is_of_epoch(request, share_state.epoch());
    let is_meant = |matter: &Matter| match (matter, &approval.membership) {
        (Matter::Import(id), None) => id == request,
        (Matter::Refresh(epoch) | Matter::Reshare(epoch, _), _) if is_current && *epoch != share_state.epoch() => false,
        (Matter::Refresh(_), Some(next)) => next.purpose == Purpose::Refresh,
        (Matter::Reshare(_, roster), Some(next)) => {
            next.purpose == Purpose::Reshare && next.threshold == roster.threshold() && next.members == roster.members()
        }
        _ => false,
    };
    let asks = changes(share_state).filter(|ask| ask.author == approval.coordinator && is_meant(&ask.value.matter));
    let endings: Option<Vec<_>> = asks.map(|ask| Some((ask.time, ask.value.ending?))).collect();
    endings?.into_iter().max_by_key(|(time, _)| *time).map(|(_, ending)| ending)
}

/// The approval requests that wait for this member's operator. A stored payment stays listed while its asker is down.
pub fn open_approvals(
    latest_requests: &LatestRequests,
    share_state: &EpochState,
    now: u64,
) -> Vec<([u8; 32], Approval)> {
    let is_stored = |request: &[u8; 32], approval: &Approval| {
        payments(share_state, Some(request)).any(|ask| ask.author == approval.coordinator && ask.value.is_stored)
    };
    let mut open = share_state.enforcer().pending_approvals(now);
    open.extend(share_state.enforcer().unpolled_approvals(now).into_iter().filter(|(id, row)| is_stored(id, row)));
    open.retain(|(request, _)| ending(latest_requests, share_state, request).is_none());
    open
}
