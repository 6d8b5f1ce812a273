//! The state that a member keeps about each wallet, beside its signer. Nothing here sends a message or waits.

pub mod epoch;
pub mod registry;
pub mod report;
pub mod custody;
pub mod membership;
pub mod peers;
pub mod payments;
pub mod replication;
