//! Threshold signing: the coordinator, the signers, and what both check before a partial signature is released.

pub mod authorize;
mod collision;
pub mod coordinator;
pub mod course;
pub mod pairs;
pub mod signer;
