//! The one gate before a partial signature, a signed approval or the hand-over to a delegate (ADR 35).
//!
//! It reads the request's record, the exclusions and the freeze at the moment of the call. Passing it yields the [`Participants`]
//! that the policy enforcer needs for every decision, so no path reaches the policy around it. Other members' entries can only stop
//! a signature or add a question for the operator.
//!
//! The rules, in the order of `check_standing` (1 to 5) and `pass` (6 to 10):
//!
//! | | The gate finds | Result | The loss that this prevents |
//! | --- | --- | --- | --- |
//! | 1 | This member, the coordinator or the origin is suspended or removed. | refuses | A thief with one share gets the missing signatures. |
//! | 2 | The origin is not in the roster. | refuses | A coordinator invents an origin, to evade the rules on who may ask and approve. |
//! | 3 | This operator has rejected the request. | refuses | A retry, or a restored backup, signs the rejected payment. |
//! | 4 | The wallet is frozen. | refuses | Coins leave during an emergency stop. |
//! | 5 | The origin has withdrawn the request, or it has expired. | refuses | A payment is made after its payer gave it up, and perhaps paid another way. |
//! | 6 | An approver is suspended or removed, or has since rejected the request or suspended its origin. | drops that approval | A stolen or retracted approval authorizes the payment. |
//! | 7 | An operator has rejected one of its rows, in any request of the treasury. | asks | The rejected payment is sent again, and a rule signs it. |
//! | 8 | This member has lost recent changes, and its policy is unconfirmed. | asks | An older, looser policy signs. |
//! | 9 | The first asker has withdrawn the request, or is suspended or removed. | asks | Another member pays with the approval that the first asker got. |
//! | 10 | A transaction that goes to the operator does not conflict with every version of its payment. | asks, with a warning | Two versions confirm, and the recipient is paid twice. |

use std::collections::BTreeSet;

use bitcoin::OutPoint;
use tss_wallet::MemberId;
use tss_wallet::invoice::Invoice;
use tss_wallet::policy::{Denial, Facts};

use crate::node::Node;
use crate::policy::enforcer::participants::Participants;
use crate::records::rejections::{self, Approvals, Rejection, Subject};
use crate::records::{record, versions};
use crate::schema::approval::{Answer, Concern};
use crate::state::epoch::EpochSigner;
use crate::state::replica::reports;
use crate::validate::checked::Checked;
use crate::validate::summary::Requester;
use crate::wire::approval::{COOKIE_USER, SignedApproval};
use crate::wire::course::Version;
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::warnings::PolicyReplaced;

/// Refuses a request that no policy may allow now.
pub fn check_standing(
    node: &dyn Node,
    signer: &EpochSigner,
    asking: &Requester,
    request: &[u8; 32],
) -> Result<(), Refusal> {
    let (origin, now) = (origin_of(asking), node.chain().now());
    signer.check_participants(&[signer.member(), asking.coordinator, origin])?;
    if signer.index_of(&origin).is_none() {
        return Err(Refusal::NoMember(peer_name(&origin)));
    }
    if let Some(reason) = rejections::own(signer.member(), signer, request, now) {
        return Err(Refusal::Policy(Denial::Rejected(reason)));
    }
    signer.check_not_frozen()?;
    withdrawal(signer, request, &origin, now).map_or(Ok(()), Err)
}

/// Passes a request on to the policy, with the approvals that count now and the reasons to ask the operator.
pub(super) fn pass(
    node: &dyn Node,
    signer: &EpochSigner,
    asking: &Requester,
    checked: &Checked,
    facts: &Facts,
) -> Result<Participants, Refusal> {
    let (request, origin, now) = (&checked.request, origin_of(asking), node.chain().now());
    checked.check_is_for(signer)?;
    check_standing(node, signer, asking, request)?;
    note_ruled_out(node, signer, checked);
    let approvals = valid_approvals(signer, &asking.provenance.approvals, (request, origin), now);
    let mut who = Participants {
        user: asking.provenance.user.clone(),
        eligible: eligible(signer),
        approvals: approvals.into_iter().map(|approval| (approval.member, approval.user)).collect(),
        can_collect: node.collects_approvals(&asking.coordinator),
        other_approvers: other_approvers(node, signer, request),
        concerns: standing_rejections(node, signer, asking, checked),
        ..Participants::new(signer.member(), origin)
    };
    who.concerns.extend(policy_concern(signer.member(), signer));
    let first_asker = signer.enforcer().approval(request).map(|(question, _)| question.coordinator);
    if let Some(asker) = first_asker
        && (!who.eligible.contains(&asker) || withdrawal(signer, request, &asker, now).is_some())
    {
        who.concerns.push(Concern::TakenOver(asker));
    }
    // A rule that signs by itself would sign a second payment too.
    if first_asker.is_some() || signer.enforcer().asks_operator(facts, &who) {
        note_second_payment(node, signer, checked, &mut who);
    }
    Ok(who)
}

/// Adds the concern that a transaction may pay twice, for a request that is put to the operator.
pub(super) fn note_second_payment(node: &dyn Node, signer: &EpochSigner, checked: &Checked, who: &mut Participants) {
    let Some(spend) = checked.spend.as_ref().filter(|_| !who.concerns.contains(&Concern::PaysTwice)) else { return };
    let version =
        Version { inputs: checked.inputs.clone(), recipients: spend.recipients.clone(), is_loose: spend.is_loose };
    if versions::may_pay_twice(node, signer, Some(&checked.request), &version) {
        who.concerns.push(Concern::PaysTwice);
    }
}

/// The member on which the request was made: the coordinator, unless that acts as a delegate.
pub fn origin_of(asking: &Requester) -> MemberId {
    asking.provenance.origin.unwrap_or(asking.coordinator)
}

/// The refusal of a request that its asker has withdrawn, or that has expired.
fn withdrawal(signer: &EpochSigner, request: &[u8; 32], asker: &MemberId, now: u64) -> Option<Refusal> {
    let record = record::payment_of(signer, request, asker)?;
    if record.state.withdrawal().is_some() {
        // A member of 0.2.0 reuses the id when it asks again, and publishes that only after this answer.
        return Some(Refusal::NeedsApproval);
    }
    // Until its own operator is asked, this member cannot tell an expiry from a clock that differs from the asker's.
    signer.enforcer().approval(request)?;
    record.by_clock(signer, now).state.withdrawal().map(|_| Refusal::Expired)
}

/// The members of the roster that are neither suspended here nor removed.
fn eligible(signer: &EpochSigner) -> BTreeSet<MemberId> {
    let excluded = signer.excluded();
    signer.members().iter().filter(|member| !excluded.contains(member)).copied().collect()
}

/// The approvals that count at `now`, one for each member: validly signed for this request by an eligible member, which has
/// neither rejected the request nor suspended its origin since.
pub fn valid_approvals(
    signer: &EpochSigner,
    approvals: &[SignedApproval],
    (request, origin): (&[u8; 32], MemberId),
    now: u64,
) -> Vec<SignedApproval> {
    if approvals.is_empty() {
        return Vec::new();
    }
    let mut eligible = eligible(signer);
    let rejections = record::answers(signer, request).into_iter().filter(|answer| answer.rejection.is_some());
    for member in rejections.map(|answer| answer.member).chain(signer.suspended_by(&origin)) {
        eligible.remove(&member);
    }
    let valid = approvals.iter().filter(|approval| approval.is_valid(&signer.wallet(), request, now));
    valid.filter(|approval| eligible.remove(&approval.member)).cloned().collect()
}

/// The users who have approved a request on other members. `None` among embedded co-signers, which share one operator.
pub fn other_approvers(node: &dyn Node, signer: &EpochSigner, request: &[u8; 32]) -> Option<BTreeSet<String>> {
    if node.is_embedded() {
        return None;
    }
    let (mut answers, eligible) = (record::answers(signer, request), eligible(signer));
    answers.retain(|answer| {
        answer.member != signer.member() && answer.rejection.is_none() && eligible.contains(&answer.member)
    });
    Some(answers.into_iter().filter_map(|answer| answer.user).filter(|user| user != COOKIE_USER).collect())
}

fn subject_of(checked: &Checked) -> Subject {
    match &checked.spend {
        Some(spend) => Subject::Payment {
            txid: checked.txid,
            invoice: Invoice::paid(&spend.recipients, spend.fee),
            inputs: checked.inputs.clone(),
        },
        None => Subject::Message(checked.text.clone()),
    }
}

/// A rejected request for this payment, which the coordinator names to signers that may not have heard of it.
pub fn rejected_request(node: &dyn Node, signer: &EpochSigner, checked: &Checked) -> Option<[u8; 32]> {
    let subject = checked.spend.is_some().then(|| subject_of(checked))?;
    let known = rejections::known(node, signer, &checked.request, &subject);
    known.iter().find(|rejection| rejection.is_heeded).map(|rejection| rejection.request)
}

/// The rejections of this payment that the operator has not overruled.
fn standing_rejections(node: &dyn Node, signer: &EpochSigner, asking: &Requester, checked: &Checked) -> Vec<Concern> {
    let request = &checked.request;
    let subject = subject_of(checked);
    let known = rejections::known(node, signer, request, &subject);
    let is_unknown = |rejected: &[u8; 32]| known.iter().all(|rejection| rejection.request != *rejected);
    let reported = asking.provenance.rejected.filter(is_unknown);
    // A question stays open if the rejection that raised it is forgotten.
    let mut shown = signer.enforcer().question(request).and_then(|question| question.concerns).unwrap_or_default();
    shown.retain(Concern::is_rejection);
    if known.is_empty() && reported.is_none() && shown.is_empty() {
        return Vec::new();
    }
    let approvals = Approvals::read(signer, request, &subject, node.chain().now());
    let approval = approvals.of_request();
    let applies = |rejection: &&Rejection| match approval {
        _ if asking.coordinator == signer.member() => approval.is_none() && binds_coordinator(node, signer, rejection),
        // Rejecting a later duplicate does not take back the approval of the payment that it duplicates.
        Some(approval) => rejection.request == *request || rejection.answer.time < approval.asked,
        None => true,
    };
    let heeded = known.iter().filter(|rejection| rejection.is_heeded).filter(applies).map(Rejection::concern);
    let reported = reported.filter(|rejected| approval.is_none() || rejected == request);
    let reported = reported.map(|request| Concern::Rejected { request, reason: String::new() });
    let mut standing: Vec<Concern> = Vec::new();
    for concern in heeded.chain(reported).chain(shown) {
        if !approvals.overrule(&concern) && !standing.iter().any(|other| other.is_same(&concern)) {
            standing.push(concern);
        }
    }
    standing
}

/// Every payment has a co-signer, which asks about each rejection. The coordinator may have no operator, so it asks only if its
/// operator has given the rejection, or was asked about the rejected request and has no approval of it that still counts.
fn binds_coordinator(node: &dyn Node, signer: &EpochSigner, rejection: &Rejection) -> bool {
    rejection.answer.member == signer.member()
        || signer.enforcer().approval(&rejection.request).is_some_and(|(row, _)| {
            row.answer != Some(Answer::Approved)
                || withdrawal(signer, &rejection.request, &row.coordinator, node.chain().now()).is_some()
        })
}

/// The reason to ask the operator about every request, while the policy may be outdated. A member that has never been given a policy
/// has lost none, so a regtest script can put its snapshot back and pay.
pub fn policy_concern(me: MemberId, signer: &EpochSigner) -> Option<Concern> {
    let enforcer = signer.enforcer();
    let had_policy = || enforcer.policy_version() > 0 || reports::<PolicyReplaced>(signer.replica()).contains_key(&me);
    (enforcer.is_policy_unconfirmed() && had_policy()).then_some(Concern::PolicyUnconfirmed)
}

/// Lets the policy disregard this member's signatures of transactions that a block has ruled out.
pub fn note_ruled_out(node: &dyn Node, signer: &EpochSigner, checked: &Checked) {
    // The ledger follows a reorganization with a delay, so the chain must agree.
    let is_gone = |coin: &OutPoint| node.is_gone(signer.wallet(), *coin) && node.chain().output(coin).is_none();
    signer.enforcer().compare_with_chain(&checked.inputs, |coins| coins.iter().copied().filter(is_gone).collect());
}
