//! Follows a request for a transaction on its coordinator, and publishes its course once it waits for an operator or is refused.

use std::cell::{Cell, RefCell};
use std::fmt;

use tss_wallet::MemberId;
use tss_wallet::policy::Denial;

use crate::context::parts::Signing;
use crate::error::{Absence, Missing, QuorumError};
use crate::protocol::requests;
use crate::share::epoch::EpochState;
use crate::validate::request::Checked;
use crate::wire::course::{Ask, Ending, MAX_RECIPIENTS, Matter};
use crate::wire::refusal::Refusal;

/// Stores a payment that has to wait for an operator. From then on the keeper retries it and publishes its end.
pub trait Keeper {
    /// Called before each wait. The payment is durable on return.
    fn keep(&self, request: &[u8; 32]) -> Result<(), QuorumError>;
    fn is_kept(&self) -> bool;
}

impl fmt::Debug for dyn Keeper + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keeper").field("is_kept", &self.is_kept()).finish()
    }
}

pub(crate) struct Course<'a> {
    cx: Signing<'a>,
    share_state: &'a EpochState,
    keeper: Option<&'a dyn Keeper>,
    /// `None` for a message, and until the transaction has passed this member's checks.
    request: RefCell<Option<([u8; 32], Ask)>>,
    has_waited: Cell<bool>,
}

impl<'a> Course<'a> {
    pub fn new(cx: Signing<'a>, share_state: &'a EpochState, keeper: Option<&'a dyn Keeper>) -> Self {
        Self { cx, share_state, keeper, request: RefCell::default(), has_waited: Cell::default() }
    }

    /// Notes what is asked for. Publishes nothing.
    pub fn begin(&self, checked: &Checked, approval_seconds: u64) {
        let Some((txid, spend)) = checked.txid.zip(checked.spend.as_ref()) else { return };
        self.request.borrow_mut().get_or_insert_with(|| {
            let recipients = spend.recipients.iter().take(MAX_RECIPIENTS).cloned().collect();
            let (matter, asked) = (Matter::Payment { txid, recipients, fee: spend.fee }, self.cx.chain.now());
            let (expires, is_stored) = (asked.saturating_add(approval_seconds), self.keeper.is_some());
            (checked.request, Ask { matter, asked, expires, is_stored, operators: Vec::new(), ending: None })
        });
    }

    /// Called before each wait for these members' operators.
    pub fn waits_for(&self, operators: &[MemberId]) -> Result<(), QuorumError> {
        let Some((request, fresh)) = self.request.borrow().clone() else { return Ok(()) };
        let is_continued = self.has_waited.replace(true) || self.keeper.is_some_and(Keeper::is_kept);
        self.keeper.map_or(Ok(()), |keeper| keeper.keep(&request))?;
        let published = requests::own_payment(self.cx.me(), self.share_state, &request);
        let mut ask = published.clone().filter(|ask| is_continued && ask.ending.is_none()).unwrap_or(fresh);
        ask.operators.extend(operators);
        ask.operators.sort_unstable();
        ask.operators.dedup();
        if published.as_ref() != Some(&ask) {
            requests::publish_payment(self.cx.publishing(), self.share_state, &request, &ask);
        }
        Ok(())
    }

    pub fn end(self, failure: Option<&QuorumError>) {
        let Self { cx, share_state, keeper, .. } = self;
        let Some((request, ask)) = self.request.take().filter(|_| !keeper.is_some_and(Keeper::is_kept)) else { return };
        if self.has_waited.get() {
            let ending = failure.map_or(Ending::Done, |error| match final_ending(share_state, error) {
                Some(Ending::Aborted) if cx.shutdown.is_stopping() => requests::stopped(),
                ending => ending.or_else(|| denial(error)).unwrap_or_else(|| Ending::Failed(error.to_string())),
            });
            return requests::end_payment(cx.publishing(), share_state, &request, ending);
        }
        let Some(ending) = failure.and_then(denial) else { return };
        // A caller that repeats a refused request adds nothing.
        if requests::own_payment(cx.me(), share_state, &request)
            .is_none_or(|known| known.ending.as_ref() != Some(&ending))
        {
            requests::publish_payment(cx.publishing(), share_state, &request, &Ask { ending: Some(ending), ..ask });
        }
    }
}

/// The ending of a request that failed after an operator rejected it or a policy refused it.
fn denial(error: &QuorumError) -> Option<Ending> {
    let denials: Vec<&Denial> = match error {
        QuorumError::HalfSigned(error) => return denial(error),
        QuorumError::OwnRefusal(Refusal::Policy(denial)) => vec![denial],
        QuorumError::ApprovalDenied(missing) => Vec::from_iter(denial_of(missing)),
        QuorumError::NotEnough { missing, .. } | QuorumError::TimedOut { missing, .. } => {
            missing.0.iter().filter_map(denial_of).collect()
        }
        _ => return None,
    };
    let is_rejected = denials.iter().any(|denial| matches!(denial, Denial::Rejected(_)));
    denials.first().map(|_| if is_rejected { Ending::Rejected } else { Ending::Refused }(error.to_string()))
}

fn denial_of(missing: &Missing) -> Option<&Denial> {
    match &missing.why {
        Absence::Refused(Refusal::Policy(denial)) => Some(denial),
        Absence::ApprovalDenied(approver) => denial_of(approver),
        _ => None,
    }
}

/// Whether a member will take no part in a request, however long that waits.
pub(super) fn is_out(missing: &Missing) -> bool {
    match &missing.why {
        Absence::Refused(refusal) => is_lasting(refusal),
        Absence::FailedAsDelegate { is_final, .. } => *is_final,
        Absence::ApprovalDenied(_) | Absence::Delegates => true,
        why => matches!(why, Absence::LongRefusal(_) | Absence::Suspended | Absence::Banned),
    }
}

/// How a failed attempt ends its request, or `None` if the same request may succeed once members are back or unlocked.
pub fn final_ending(share_state: &EpochState, error: &QuorumError) -> Option<Ending> {
    let is_final = match error {
        QuorumError::HalfSigned(error) => return final_ending(share_state, error),
        QuorumError::NotApproved { .. } => return Some(Ending::Expired),
        QuorumError::Stopped => return Some(Ending::Aborted),
        QuorumError::OwnRefusal(refusal) => is_lasting(refusal),
        QuorumError::NotEnough { missing, .. } | QuorumError::TimedOut { missing, .. } => {
            let left =
                share_state.members().len().saturating_sub(missing.0.iter().filter(|missing| is_out(missing)).count());
            left < usize::from(share_state.threshold())
        }
        QuorumError::Locked | QuorumError::Busy | QuorumError::CoinTaken(_) | QuorumError::Stale { .. } => false,
        _ => true,
    };
    is_final.then(|| denial(error).unwrap_or_else(|| Ending::Failed(error.to_string())))
}

/// Whether a member would repeat this refusal after it has started, caught up with the chain and been unlocked.
fn is_lasting(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Policy(denial) => !matches!(denial, Denial::NotCurrent | Denial::UnknownPrevout(_)),
        Refusal::Mempool(reason) => !["missing", "non-final"].iter().any(|passing| reason.contains(passing)),
        Refusal::OtherTransaction | Refusal::Suspended(_) | Refusal::NoMember(_) | Refusal::Malformed(_) => true,
        _ => false,
    }
}
