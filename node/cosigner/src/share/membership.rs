//! Changes of shares and members: the requests, their approvals, and what is known of later epochs.

pub mod changes;
pub mod journal;
pub mod join_approvals;
pub(crate) mod latest_approvals;
pub mod later_epochs;
pub mod leavers;
