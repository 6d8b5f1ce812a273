//! This member's policy, its record of what it has signed, and its operator's answers.

pub mod approvals;
pub mod descriptors;
pub mod enforcer;
