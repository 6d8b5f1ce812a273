//! The record of a request, as every member reads it: who asked for what, each answer, and the state.
//!
//! A request is identified by its id and its asker, so only the asker can end it.

use bitcoin::{Amount, OutPoint, ScriptBuf, Txid};
use tss_wallet::MemberId;
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::text::escape_controls;

use crate::lifecycle::{Event, State};
use crate::protocol::requests::entries::{Published, plausible, read, read_of};
use crate::schema::approval::OPEN_SECONDS_UNATTENDED;
use crate::share::approvals::KEEP_SECONDS;
use crate::share::epoch::EpochState;
use crate::wire::approval::user_name;
use crate::wire::course::{
    ANSWER, ANSWERING_USER, ASKING_USER, Ask, CHANGE, COMMENT, DetailedAsk, Ending, KEY, MAX_INPUTS, MAX_REASON,
    MAX_RECIPIENTS, Matter, OperatorAnswer, PAYMENT, REJECTED, payment_digest,
};
use crate::wire::idempotency::digest;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub id: [u8; 32],
    pub asker: MemberId,
    pub matter: Matter,
    /// The first coins that a payment spends. Members of 0.2.0 name none.
    pub inputs: Vec<OutPoint>,
    pub state: State,
    /// Unix times, by the asker's clock.
    pub asked: u64,
    pub expires: u64,
    pub changed: u64,
    /// The asker goes on with the request after a restart.
    pub is_stored: bool,
    /// The members whose operators it has waited for.
    pub operators: Vec<MemberId>,
}

/// An operator's answer, as its member reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenAnswer {
    pub member: MemberId,
    pub user: Option<String>,
    pub time: u64,
    /// The reason, or `None` for an approval.
    pub rejection: Option<String>,
}

fn clean(reason: &mut String) {
    *reason = escape_controls(reason).chars().take(MAX_REASON).collect();
}

impl Record {
    /// Bounds another member's numbers and text.
    fn of(Published { id, author, time, value: DetailedAsk { ask, mut details } }: Published<DetailedAsk>) -> Self {
        let Ask { mut matter, asked, expires, is_stored, mut operators, mut ending } = ask;
        operators.truncate(2 * MAX_MEMBERS);
        details.inputs.truncate(MAX_INPUTS);
        let (asked, expires) = (plausible(asked), plausible(expires));
        if let Matter::Payment { recipients, fee, .. } = &mut matter {
            recipients.truncate(MAX_RECIPIENTS);
            let amounts = recipients.iter_mut().map(|(_, amount)| amount).chain(fee);
            amounts.for_each(|amount| *amount = Amount::MAX_MONEY.min(*amount));
        }
        if let Some(Ending::Rejected(reason) | Ending::Refused(reason) | Ending::Failed(reason)) = &mut ending {
            clean(reason);
        }
        let waiting = State::Waiting { expires, is_released: details.is_released };
        let state = ending.into_iter().map(Event::End).fold(waiting, State::after);
        Self {
            id,
            asker: author,
            matter,
            inputs: details.inputs,
            state,
            asked,
            expires,
            changed: time,
            is_stored,
            operators,
        }
    }

    /// Applies this member's clock, because the asker may be offline when its request expires.
    #[must_use]
    pub fn at(mut self, share_state: &EpochState, now: u64) -> Self {
        // A request that reached this operator only after its deadline shows that the two clocks differ.
        let clocks_differ = || {
            let question = share_state.enforcer().approval(&self.id);
            question.is_some_and(|(question, _)| question.asked >= self.expires && question.expires > now)
        };
        if self.state.is_waiting() && !clocks_differ() && self.state.apply(Event::Clock(now)) {
            self.changed = self.expires;
        }
        self
    }

    /// The unsigned txid and the recipients of a payment.
    pub fn payment(&self) -> Option<(Txid, &[(ScriptBuf, Amount)])> {
        let Matter::Payment { txid, recipients, .. } = &self.matter else { return None };
        Some((*txid, recipients))
    }

    /// The payer's note. Nothing checks it against the transaction.
    pub fn comment(&self, share_state: &EpochState) -> Option<String> {
        let mut comment = read_of(share_state, COMMENT, &self.id, &self.asker)?;
        clean(&mut comment);
        Some(comment)
    }

    /// The user who made the request, as the asker reports it.
    pub fn user(&self, share_state: &EpochState) -> Option<String> {
        read_of(share_state, ASKING_USER, &self.id, &self.asker).map(|name: String| user_name(&name))
    }
}

/// The requests for one transaction, or for all, as their askers have published them.
pub fn payments(share_state: &EpochState, id: Option<&[u8; 32]>) -> Vec<Record> {
    read(share_state, PAYMENT, id).into_iter().map(Record::of).filter(|record| record.payment().is_some()).collect()
}

/// One member's request for a transaction, as published.
pub fn payment_of(share_state: &EpochState, id: &[u8; 32], asker: &MemberId) -> Option<Record> {
    payments(share_state, Some(id)).into_iter().find(|record| record.asker == *asker)
}

/// The latest request of each member that has waited under an idempotency key. Suspended members are left out.
pub fn under_key(share_state: &EpochState, key: &str) -> Vec<Record> {
    let suspended = share_state.suspended();
    let latest = read::<[u8; 32]>(share_state, KEY, Some(&digest(key))).into_iter();
    let heeded = latest.filter(|entry| !suspended.contains(&entry.author));
    heeded.filter_map(|entry| payment_of(share_state, &entry.value, &entry.author)).collect()
}

pub(super) fn changes(share_state: &EpochState) -> Vec<Record> {
    let mut all: Vec<Record> = read(share_state, CHANGE, None).into_iter().map(Record::of).collect();
    all.retain(|record| record.payment().is_none());
    // A member that has left can no longer publish the end of its own change.
    for record in
        all.iter_mut().filter(|record| record.state.is_waiting() && share_state.index_of(&record.asker).is_none())
    {
        let is_done = matches!(&record.matter, Matter::Reshare(_, next) if *next == share_state.public().roster);
        let left = || Ending::Failed("the member that asked has left".to_owned());
        record.state.apply(Event::End(if is_done { Ending::Done } else { left() }));
    }
    all
}

/// All requests for payments, or all for changes of shares, oldest first.
pub fn list(share_state: &EpochState, of_changes: bool, now: u64) -> Vec<Record> {
    let all = if of_changes { changes(share_state) } else { payments(share_state, None) };
    let mut all = Vec::from_iter(all.into_iter().map(|record| record.at(share_state, now)));
    // A request that is sent again within a second follows the one that it repeats. Those of 0.2.0 keep their order.
    let may_repeat = |record: &Record| !record.inputs.is_empty() && record.state.withdrawal().is_none();
    all.sort_by_key(|record| (record.asked, may_repeat(record), record.id, record.asker));
    all
}

/// The operators' answers to a request, oldest first.
pub fn answers(share_state: &EpochState, request: &[u8; 32]) -> Vec<GivenAnswer> {
    let answer = |Published { author, time, value: OperatorAnswer { mut rejection }, .. }| {
        rejection.iter_mut().for_each(clean);
        let user = read_of(share_state, ANSWERING_USER, request, &author).map(|name: String| user_name(&name));
        GivenAnswer { member: author, user, time, rejection }
    };
    let mut all = Vec::from_iter(read(share_state, ANSWER, Some(request)).into_iter().map(answer));
    all.sort_by_key(|answer| (answer.time, answer.member));
    all
}

/// The subject under which the rejections of a payment are found. Paying nobody is like no other payment.
pub(super) fn rejection_subject(recipients: &[(ScriptBuf, Amount)]) -> Option<[u8; 32]> {
    (!recipients.is_empty()).then(|| payment_digest(recipients.iter().map(|(script, amount)| (script, *amount))))
}

/// The latest request for these recipients and amounts that each member has rejected, until a day after it would have expired.
pub(crate) fn recently_rejected(
    share_state: &EpochState,
    recipients: &[(ScriptBuf, Amount)],
    now: u64,
) -> Vec<[u8; 32]> {
    let latest =
        rejection_subject(recipients).into_iter().flat_map(|subject| read(share_state, REJECTED, Some(&subject)));
    latest.filter(|entry| entry.time + OPEN_SECONDS_UNATTENDED + KEEP_SECONDS > now).map(|entry| entry.value).collect()
}

/// Whether two lists pay the same amounts to the same recipients, in any order. Paying nobody is like no other payment.
pub(crate) fn pay_the_same<T: Ord>(one: &[T], other: &[T]) -> bool {
    one.len() == other.len() && !one.is_empty() && {
        let [mut one, mut other] = [one, other].map(Vec::from_iter);
        one.sort_unstable();
        other.sort_unstable();
        one == other
    }
}

/// How many earlier requests for the same payment are searched for rejections.
const MAX_EARLIER: usize = 16;

/// The rejections of recent requests, among `before`, for the same payment as one made at `asked`. Each comes with its request's id.
pub fn earlier_rejections(
    share_state: &EpochState,
    before: &[Record],
    (txid, recipients): (Txid, &[(ScriptBuf, Amount)]),
    asked: u64,
) -> Vec<([u8; 32], GivenAnswer)> {
    let is_same = |record: &&Record| {
        record.expires.saturating_add(KEEP_SECONDS) > asked
            && record.payment().is_some_and(|(other, paid)| other == txid || pay_the_same(paid, recipients))
    };
    let mut ids = Vec::from_iter(before.iter().rev().filter(is_same).take(MAX_EARLIER).map(|record| record.id));
    ids.dedup();
    let given =
        ids.into_iter().rev().flat_map(|id| answers(share_state, &id).into_iter().map(move |answer| (id, answer)));
    given.filter(|(_, answer)| answer.rejection.is_some()).collect()
}
