//! Test support: the real co-signer and wallet code of n members on one thread, in virtual time (ADR 20).
//!
//! One seed decides everything in a run, so a failure replays exactly. This crate replaces the operating system's random
//! numbers, and must only ever be a dev-dependency.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a failure here is a failed test")]

pub mod chain;
pub mod cluster;
pub mod disk;
mod engine;
pub mod entropy;
pub mod errors;
pub mod links;
pub mod own_process;
pub mod process;
pub mod rpc;
pub mod runtime;
pub mod seeds;
pub mod stored_quorum;
pub mod sweep;
pub mod theft;

pub use keyless_sim_macros::test;
pub use runtime::spawn;
