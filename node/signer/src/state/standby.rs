//! The hold that `-standby` puts on a share (ADR 38). It is in memory only, because every start begins a new one.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tss_wallet::MemberId;

use crate::state::suspensions::Suspension;

#[derive(Default)]
struct Hold {
    /// The members that confirmed the share's epoch when they were last asked, and whose facts have arrived.
    confirmed: BTreeSet<MemberId>,
    /// The reports that were known when the operator resumed the accused member.
    dismissed: Vec<Suspension>,
}

/// Whether a share is held, and what has been done to end the hold.
#[derive(Default)]
pub struct Standby(Mutex<Option<Hold>>);

impl Standby {
    /// Begins a hold. The share signs nothing until [`Self::end_hold`].
    pub fn hold(&self) {
        *self.0.lock() = Some(Hold::default());
    }

    /// Ends the hold. The caller has checked the confirmations and the reported suspensions.
    pub fn end_hold(&self) {
        *self.0.lock() = None;
    }

    /// Whether the hold is in force.
    pub fn is_held(&self) -> bool {
        self.0.lock().is_some()
    }

    /// The state for the next epoch's share. A new share ends no hold: its certificate may be old, and it answers no report.
    pub fn renewed(&self) -> Self {
        let renew = |hold: &Hold| Hold { confirmed: BTreeSet::new(), dismissed: hold.dismissed.clone() };
        Self(Mutex::new(self.0.lock().as_ref().map(renew)))
    }

    /// Replaces the set of members that have confirmed the share's epoch.
    pub fn note_confirmations(&self, members: BTreeSet<MemberId>) {
        if let Some(hold) = self.0.lock().as_mut() {
            hold.confirmed = members;
        }
    }

    /// The members that have confirmed the share's epoch. `None` without a hold.
    pub fn confirmations(&self) -> Option<BTreeSet<MemberId>> {
        self.0.lock().as_ref().map(|hold| hold.confirmed.clone())
    }

    /// Records that the operator trusts `accused` despite the `known` suspensions.
    pub(crate) fn dismiss(&self, accused: &MemberId, known: Vec<Suspension>) {
        if let Some(hold) = self.0.lock().as_mut() {
            hold.dismissed.retain(|report| report.member != *accused);
            hold.dismissed.extend(known.into_iter().filter(|report| report.member == *accused));
        }
    }

    /// The `known` suspensions that keep the share held: the operator has neither dismissed them nor suspended either party.
    pub fn unanswered(&self, mut known: Vec<Suspension>, suspended: &BTreeSet<MemberId>) -> Vec<Suspension> {
        let hold = self.0.lock();
        known.retain(|report| {
            hold.as_ref().is_some_and(|hold| !hold.dismissed.contains(report))
                && !suspended.contains(&report.member)
                && !suspended.contains(&report.by)
        });
        known
    }
}
