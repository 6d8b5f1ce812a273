//! Partially signed transactions in the `bitcoin` crate's form.
//!
//! A [`Satisfier`](super::engine::satisfy::Satisfier) fills, signs and finalizes them. It supersedes all here but [`is_final`].

pub use super::signing::signature::is_final;
#[allow(deprecated, reason = "the released paths")]
pub use super::superseded::psbt::{PsbtError, coins_of, extract, shared_sighash};
