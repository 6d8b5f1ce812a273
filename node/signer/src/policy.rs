//! This member's policy, its record of what it has signed, and its operator's answers.

pub mod descriptors;
pub mod enforcer;
pub mod questions;
