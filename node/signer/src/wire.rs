//! The data that the signer gets from other members, or gives them. The co-signer frames and sends it.

pub mod approval;
pub mod blob;
pub mod consent;
pub mod counter;
pub mod facts;
pub mod freeze;
pub mod idempotency;
pub mod lease;
pub mod refusal;
pub mod request_facts;
pub mod script_input;
pub mod subject;
pub mod warnings;
