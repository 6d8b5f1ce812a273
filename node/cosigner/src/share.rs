//! The state that a member keeps about each wallet, beside its signer. Nothing here sends a message or waits.

pub mod custody;
pub mod epoch;
pub mod membership;
pub mod payments;
pub mod peers;
pub mod registry;
pub mod replication;
pub mod report;
