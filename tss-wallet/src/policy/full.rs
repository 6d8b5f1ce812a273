//! All that an operator sets with one policy document.

use super::{Policy, Restrictions};

/// A [`Policy`] with its restrictions and its loosening delay.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullPolicy {
    pub policy: Policy,
    pub restrictions: Restrictions,
    /// How long a change that [loosens](Self::loosenings_on) this policy waits. 0 if it does not wait.
    pub loosening_delay_seconds: u64,
}

impl FullPolicy {
    /// Puts the parts together.
    #[must_use]
    pub const fn new(policy: Policy, restrictions: Restrictions, loosening_delay_seconds: u64) -> Self {
        Self { policy, restrictions, loosening_delay_seconds }
    }
}
