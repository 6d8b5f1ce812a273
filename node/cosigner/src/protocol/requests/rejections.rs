//! The one view of a payment's rejections: this operator's rows and every member's published answers, for all requests for the
//! same payment.

use std::collections::BTreeSet;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use bitcoin::{Amount, ScriptBuf, Txid};
use tss_wallet::MemberId;

use crate::context::parts::Publishing;
use crate::protocol::requests::entries::{Published, read, read_of, write};
use crate::protocol::requests::record::{self, GivenAnswer, Record};
use crate::schema::approval::{Answer, Approval, Concern, OPEN_SECONDS_UNATTENDED};
use crate::share::approvals::KEEP_SECONDS;
use crate::share::epoch::EpochState;
use crate::wire::consent::Consent;
use crate::wire::course::{Amounts, Ending, Matter, REJECTED, REJECTED_TO, payment_digest};

/// How many earlier requests for the same payment a listing searches for rejections.
const MAX_EARLIER: usize = 16;

/// What a transaction pays, whichever coins it spends.
pub struct Invoice {
    txid: Option<Txid>,
    /// The hash of the recipients' scripts.
    recipients: [u8; 32],
    amounts: Amounts,
    /// The subject of [`REJECTED`].
    digest: [u8; 32],
}

impl Invoice {
    pub fn new(txid: Option<Txid>, recipients: &[(ScriptBuf, Amount)], fee: Option<Amount>) -> Self {
        let (mut sorted, mut engine) = (Vec::from_iter(recipients), sha256::Hash::engine());
        sorted.sort_unstable();
        engine.input(b"keyless/recipients/v1");
        sorted.iter().for_each(|(script, _)| engine.input(script.wscript_hash().as_byte_array()));
        Self {
            txid,
            recipients: sha256::Hash::from_engine(engine).to_byte_array(),
            amounts: Amounts { paid: sorted.iter().map(|(_, amount)| *amount).collect(), fee: fee.unwrap_or_default() },
            digest: payment_digest(recipients.iter().map(|(script, amount)| (script, *amount))),
        }
    }

    fn of_question(question: &Approval) -> Option<Self> {
        Some(Self::new(Some(question.txid?), &question.recipients(), question.fee_sat.map(Amount::from_sat)))
    }

    pub fn of_record(record: &Record) -> Option<Self> {
        let Matter::Payment { txid, recipients, fee } = &record.matter else { return None };
        Some(Self::new(Some(*txid), recipients, *fee))
    }

    fn is_same(&self, other: &Self) -> bool {
        self.txid == other.txid || (self.recipients == other.recipients && self.has_amounts(&other.amounts))
    }

    /// Whether the amounts differ by at most a fee, as they do when the recipients bear it. Paying nobody is like no other payment.
    fn has_amounts(&self, other: &Amounts) -> bool {
        let own = &self.amounts;
        let differences = own.paid.iter().zip(&other.paid).map(|(one, other)| one.to_sat().abs_diff(other.to_sat()));
        !own.paid.is_empty()
            && own.paid.len() == other.paid.len()
            && differences.fold(0, u64::saturating_add) <= own.fee.max(other.fee).to_sat()
    }

    fn prefix(&self) -> Vec<u8> {
        [REJECTED_TO, &self.recipients].concat()
    }

    /// The index entries of the rejected requests for this payment, of any age.
    fn index(&self, share_state: &EpochState) -> Vec<Published<Amounts>> {
        let mut entries = read(share_state, &self.prefix(), None);
        entries.retain(|entry: &Published<Amounts>| self.has_amounts(&entry.value));
        entries
    }

    /// The requests for this payment that a member has rejected, until a day after they would have expired.
    fn rejected_requests(&self, share_state: &EpochState, now: u64) -> impl Iterator<Item = [u8; 32]> {
        let exact = read::<[u8; 32]>(share_state, REJECTED, Some(&self.digest)).into_iter();
        let similar = self.index(share_state).into_iter().map(|entry| (entry.id, entry.time));
        let all = exact.map(|entry| (entry.value, entry.time)).chain(similar);
        all.filter(move |(_, time)| time + OPEN_SECONDS_UNATTENDED + KEEP_SECONDS > now).map(|(request, _)| request)
    }
}

/// What a request asks to sign.
pub enum Subject {
    Payment(Invoice),
    Message(Option<String>),
}

impl Subject {
    pub fn of_question(question: &Approval) -> Self {
        Invoice::of_question(question).map_or_else(|| Self::Message(Some(question.text.clone())), Self::Payment)
    }

    /// The recent requests for the same payment or message that were put to this operator.
    pub(crate) fn questions(&self, share_state: &EpochState, now: u64) -> Vec<([u8; 32], Approval)> {
        share_state.enforcer().recent_questions(now, |question| match self {
            Self::Payment(invoice) => {
                (question.txid == invoice.txid || question.payments.len() == invoice.amounts.paid.len())
                    && Invoice::of_question(question).is_some_and(|other| invoice.is_same(&other))
            }
            Self::Message(text) => question.txid.is_none() && text.as_ref() == Some(&question.text),
        })
    }
}

/// One operator's rejection of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub request: [u8; 32],
    pub answer: GivenAnswer,
}

impl Rejection {
    pub fn concern(&self) -> Concern {
        let reason = self.answer.rejection.clone().unwrap_or_default();
        Concern::RejectedBy { request: self.request, member: self.answer.member, reason }
    }

    /// A suspended member must not be able to stop the payments that rules sign.
    pub(crate) fn is_heeded(&self, share_state: &EpochState) -> bool {
        record::is_heeded(share_state, &self.answer.member)
    }
}

/// This operator's rejection, by its row or by the replicated record. A restore brings back rows that are older than the record.
pub fn own(me: MemberId, share_state: &EpochState, request: &[u8; 32], now: u64) -> Option<String> {
    if let Consent::Rejected(reason) = share_state.enforcer().consent(request, now) {
        return Some(reason);
    }
    let published = record::answers(share_state, request).into_iter().find(|answer| answer.member == me)?;
    // A rejection that has expired leaves a question, so that the operator can take it back.
    let is_superseded = |row: &Approval| matches!(row.answer, Some(Answer::Rejected(_))) || row.asked > published.time;
    let row = share_state.enforcer().approval(request);
    if row.is_some_and(|(row, _)| is_superseded(&row)) { None } else { published.rejection }
}

/// Every known rejection of a request, and of the recent requests for the same subject. The request's own come first.
pub fn known(
    me: MemberId,
    share_state: &EpochState,
    request: &[u8; 32],
    subject: &Subject,
    now: u64,
) -> Vec<Rejection> {
    let questions = subject.questions(share_state, now);
    let mut others = BTreeSet::from_iter(questions.iter().map(|(id, _)| *id));
    if let Subject::Payment(invoice) = subject {
        others.extend(invoice.rejected_requests(share_state, now));
    }
    others.remove(request);
    let mut all = Vec::from_iter([*request].into_iter().chain(others).flat_map(|id| published(share_state, id)));
    // Answers to messages are not published, and publishing can fail.
    for (request, question) in questions {
        if let Some(Answer::Rejected(reason)) = question.answer
            && !all.iter().any(|known| known.request == request && known.answer.member == me)
        {
            let (user, time) = (question.users.answered, question.asked);
            all.push(Rejection { request, answer: GivenAnswer { member: me, user, time, rejection: Some(reason) } });
        }
    }
    all
}

fn published(share_state: &EpochState, request: [u8; 32]) -> impl Iterator<Item = Rejection> {
    let answers = record::answers(share_state, &request).into_iter();
    answers.filter(|answer| answer.rejection.is_some()).map(move |answer| Rejection { request, answer })
}

/// The rejections that an approval of a question would overrule.
pub fn to_overrule(me: MemberId, share_state: &EpochState, request: &[u8; 32], now: u64) -> Vec<Concern> {
    let Some((question, _)) = share_state.enforcer().approval(request) else { return Vec::new() };
    let subject = Subject::of_question(&question);
    let (known, questions) = (known(me, share_state, request, &subject, now), subject.questions(share_state, now));
    // As for the fee bump of a payment that this operator has approved despite a rejection.
    let is_settled = |concern: &Concern| {
        let mut approved = questions.iter().filter(|(_, row)| row.answer == Some(Answer::Approved));
        !question.shows(concern) && approved.any(|(_, row)| row.shows(concern))
    };
    let heeded = known.iter().filter(|rejection| rejection.is_heeded(share_state)).map(Rejection::concern);
    let heeded = Vec::from_iter(heeded.filter(|concern| !is_settled(concern)));
    let reported =
        question.concerns.into_iter().flatten().filter(|concern| matches!(concern, Concern::Rejected { .. }));
    heeded.into_iter().chain(reported).collect()
}

/// The rejections of recent requests, among `before`, for the same payment as one made at `asked`. Listings show these for good.
pub fn earlier(share_state: &EpochState, before: &[Record], invoice: &Invoice, asked: u64) -> Vec<Rejection> {
    let is_same = |record: &&Record| {
        record.expires.saturating_add(KEEP_SECONDS) > asked
            && Invoice::of_record(record).is_some_and(|other| invoice.is_same(&other))
    };
    let mut ids = Vec::from_iter(before.iter().rev().filter(is_same).take(MAX_EARLIER).map(|record| record.id));
    ids.dedup();
    ids.into_iter().rev().flat_map(|id| published(share_state, id)).collect()
}

/// The ending of a request of this member that its own operator has rejected, or so many others that too few are left to sign.
pub fn veto(me: MemberId, share_state: &EpochState, request: &[u8; 32]) -> Option<Ending> {
    let rejections = record::heeded_rejections(share_state, request);
    let is_final = rejections.iter().any(|answer| answer.member == me)
        || share_state.members().len() < rejections.len() + usize::from(share_state.threshold());
    record::describe(&rejections).filter(|_| is_final).map(Ending::Rejected)
}

/// Indexes this operator's rejection by its payment. An approval removes the operator's entries for the same payment.
pub(super) fn publish(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], is_rejection: bool) {
    let invoice = share_state.enforcer().approval(request).and_then(|(question, _)| Invoice::of_question(&question));
    let Some(invoice) = invoice.filter(|invoice| !invoice.amounts.paid.is_empty()) else { return };
    let rejected = is_rejection.then_some(*request);
    if rejected != read_of(share_state, REJECTED, &invoice.digest, &cx.me()) {
        write(cx, share_state, (REJECTED, &invoice.digest), rejected);
    }
    if is_rejection {
        return write(cx, share_state, (&invoice.prefix(), request), Some(&invoice.amounts));
    }
    for entry in invoice.index(share_state).into_iter().filter(|entry| entry.author == cx.me()) {
        write(cx, share_state, (&invoice.prefix(), &entry.id), None::<Amounts>);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invoice(number: u8, paid: &[(u8, u64)], fee_sat: u64) -> Invoice {
        let paid = Vec::from_iter(paid.iter().map(|(script, sat)| (vec![*script].into(), Amount::from_sat(*sat))));
        Invoice::new(Some(Txid::from_byte_array([number; 32])), &paid, Some(Amount::from_sat(fee_sat)))
    }

    #[test]
    fn a_payment_is_the_same_if_its_recipients_match_and_its_amounts_differ_by_at_most_the_fee() {
        let first = invoice(1, &[(1, 5_000), (2, 7_000)], 100);
        for (other, is_same) in [
            (invoice(2, &[(2, 7_000), (1, 5_000)], 0), true),
            (invoice(2, &[(1, 4_950), (2, 7_050)], 10), true),
            (invoice(2, &[(1, 4_950), (2, 7_051)], 10), false),
            (invoice(2, &[(1, 4_800), (2, 6_800)], 400), true),
            (invoice(2, &[(1, 7_000), (2, 5_000)], 100), false),
            (invoice(2, &[(1, 5_000), (3, 7_000)], 100), false),
            (invoice(2, &[(1, 5_000)], 100), false),
        ] {
            assert_eq!((first.is_same(&other), other.is_same(&first)), (is_same, is_same), "{:?}", other.amounts);
        }
        assert!(!invoice(1, &[], 100).is_same(&invoice(2, &[], 100)));
        assert!(invoice(1, &[], 100).is_same(&invoice(1, &[], 100)));
    }
}
