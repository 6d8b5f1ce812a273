//! PSBT and descriptor code that a [`ScriptEngine`](super::engine::ScriptEngine) supersedes (ADR 28).
//!
//! `keylessd` gives every wallet Bitcoin Core's engine, and runs none of this. It stays for programs that were written against
//! 0.1.0. Every public item is deprecated, and is exported at its released path.
//!
//! | module | exported in | superseded by |
//! | --- | --- | --- |
//! | [`psbt`] | [`super::psbt`] | the PSBT methods of [`Satisfier`](super::engine::satisfy::Satisfier) |
//! | [`raw`] | [`super::signing`] | its methods for raw transactions |
//! | [`solving`] | [`super::solving`], [`super::descriptors`] | `inspect`, `parts` and `solve` of the engine |
#![allow(deprecated, reason = "these items use each other")]

pub(super) mod psbt;
pub(super) mod raw;
pub(super) mod solving;
