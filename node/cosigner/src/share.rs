//! The state that a member keeps about each wallet. Nothing here sends a message or waits.

pub mod approvals;
pub mod bans;
pub mod blame;
pub mod changes;
pub mod deferred;
pub mod directory;
pub mod enforcer;
pub mod epoch;
pub mod exchange;
pub mod facts;
pub mod failures;
pub mod gossiped;
pub mod joins;
pub mod journal;
pub mod later_epochs;
pub mod leases;
pub mod nonces;
pub mod payments;
pub mod pending;
pub mod registry;
pub mod report;
pub mod reservations;
pub mod rosters;
pub mod sealed;
pub mod suspensions;
pub mod wallet;
