//! Threshold signing: the coordinator, the signers, and what both check before a partial signature is released.

pub(crate) mod approver;
mod attempt;
pub mod authorize;
mod collision;
pub mod coordinator;
pub(crate) mod delegate;
pub mod endings;
pub mod finished;
mod node;
pub mod obstacle;
pub mod signer;
pub mod tracker;
