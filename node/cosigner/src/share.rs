//! The state that a member keeps about each wallet. Nothing here sends a message or waits.

pub mod blame;
pub mod changes;
pub(crate) mod closed;
pub mod copies;
pub mod deferred;
pub mod directory;
pub mod epoch;
pub mod exchange;
pub mod facts;
pub mod failures;
pub mod gossiped;
pub mod joins;
pub mod joins_approvals;
pub mod journal;
pub mod later_epochs;
pub(crate) mod latest_approvals;
pub mod leavers;
pub mod names;
pub(crate) mod observed;
pub mod pending;
pub mod presence;
pub mod registry;
pub mod report;
pub mod reservations;
