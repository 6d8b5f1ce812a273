//! Changes of shares and members: the requests, their approvals, and what is known of later epochs.

pub mod changes;
pub mod join_approvals;
pub mod journal;
pub mod later_epochs;
pub(crate) mod latest_approvals;
pub mod leavers;
