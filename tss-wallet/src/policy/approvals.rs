//! Whose approval a policy requires, beyond what its rules' actions say.
//!
//! These settings only narrow a [`Policy`]: they add approvals to a request that it allows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::rule::Fit;
use super::{Action, Facts, Policy, SpendBook};
use crate::ids::MemberId;

/// The approval settings that go with one [`Policy`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalRules {
    /// By the name of a rule: the members whose operators must all approve.
    pub approvers: BTreeMap<String, BTreeSet<MemberId>>,
    /// An approval does not count if it comes from the user who made the request.
    pub distinct_approver: bool,
}

impl ApprovalRules {
    /// The members that must approve a request which `policy` does not refuse: those of the rule that decides, and of each
    /// earlier rule that matches some of the payments. Adding another recipient therefore escapes no approval.
    #[must_use]
    pub fn required(&self, policy: &Policy, facts: &Facts, book: &SpendBook) -> BTreeSet<MemberId> {
        let mut required = BTreeSet::new();
        if self.approvers.is_empty() {
            return required;
        }
        for rule in &policy.rules {
            let action = if rule.action == Action::Sign { Action::Ask } else { rule.action };
            let fit = rule.fits_as(action, facts, book);
            if fit != Ok(Fit::No) {
                required.extend(self.approvers.get(&rule.name).into_iter().flatten());
            }
            if fit == Ok(Fit::Whole) {
                break;
            }
        }
        required
    }
}
