//! Whose approval a policy requires, beyond what its rules' actions say.
//!
//! These settings only narrow a [`Policy`]: they add approvals to a request that it allows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::rule::Fit;
use super::{Action, Extensions, Facts, Policy, Rule, SpendBook};
use crate::ids::MemberId;

/// Stands for the member that has the policy, if the caller does not name it. No identity has this key.
pub(super) const UNNAMED: MemberId = MemberId([0; 32]);

/// The approval settings that go with one [`Policy`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalRules {
    /// By the name of a rule: the members whose operators must all approve.
    pub approvers: BTreeMap<String, BTreeSet<MemberId>>,
    /// An approval does not count if it comes from the user who made the request.
    pub distinct_approver: bool,
}

impl ApprovalRules {
    /// The members whose operators a rule of the member `me` needs. Both the evaluation and the comparison of policies go by this.
    pub(super) fn operators_of(&self, me: MemberId, rule: &Rule) -> BTreeSet<MemberId> {
        let named = self.approvers.get(&rule.name).into_iter().flatten().copied();
        named.chain((rule.action == Action::Ask).then_some(me)).collect()
    }

    /// The members whose operators must approve a request which the `policy` of the member `me` does not refuse: those of the rule
    /// that decides, and of each earlier rule that matches some of the payments. Adding another recipient therefore escapes no
    /// approval.
    #[must_use]
    pub fn operators_for(&self, me: MemberId, policy: &Policy, facts: &Facts, book: &SpendBook) -> BTreeSet<MemberId> {
        self.operators_with(me, policy, &Extensions::NONE, facts, book)
    }

    pub(super) fn operators_with(
        &self,
        me: MemberId,
        policy: &Policy,
        extensions: &Extensions,
        facts: &Facts,
        book: &SpendBook,
    ) -> BTreeSet<MemberId> {
        let mut operators = BTreeSet::new();
        if policy.rules.iter().all(|rule| self.operators_of(me, rule).is_empty()) {
            return operators;
        }
        for rule in &policy.rules {
            let action = if rule.action == Action::Sign { Action::Ask } else { rule.action };
            let fit = rule.fits_as(action, extensions.budget_of(rule), facts, book);
            if !matches!(fit, Ok(Fit::No(_))) {
                operators.extend(self.operators_of(me, rule));
            }
            if fit == Ok(Fit::Whole) {
                break;
            }
        }
        operators
    }

    /// Those of [`Self::operators_for`] that [`Self::approvers`] names.
    #[must_use]
    pub fn required(&self, policy: &Policy, facts: &Facts, book: &SpendBook) -> BTreeSet<MemberId> {
        let mut required = self.operators_for(UNNAMED, policy, facts, book);
        required.remove(&UNNAMED);
        required
    }
}
