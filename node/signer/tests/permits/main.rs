//! The promises of the signer's `lib.rs`, tested through its public interface. Shares and databases are real; the node is a fake.
#![allow(clippy::unwrap_used, clippy::panic)]

mod ancestors;
mod approvals;
mod descriptors;
mod fakes;
mod gate;
mod machines;
mod member;
mod records;
mod rosters;
mod secrets;
mod state;
mod treasury;
