//! The signer: the daemon's only holder of an open key share, and its only source of a partial signature.
//!
//! Each module imports only those above it in this table. A test enforces that.
//!
//! | Module | Holds |
//! | --- | --- |
//! | [`timeouts`] | durations |
//! | [`wire`] | the data of requests, refusals, approvals and replicated facts |
//! | [`lifecycle`] | the states of a request |
//! | [`error`] | errors of stored state |
//! | [`schema`] | stored keys and rows |
//! | [`env`](mod@env) | the clock, randomness and the chain |
//! | [`policy`] | the policy's enforcement, the operator's answers, the signing counter and the audit log |
//! | [`share`] | the share: sealing, nonces, ceremonies and backups |
//! | [`state`] | a wallet's signer, with its freezes, suspensions, removals and bans |
//! | [`node`] | all that the signer asks of the rest of the node |
//! | [`validate`] | the checks of a request |
//! | [`records`] | what the members have published about requests |
//! | [`gate`] | the decision on a request, and its permit |
//! | [`machine`] | the signing machines |
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

pub mod env;
pub mod error;
pub mod gate;
pub mod lifecycle;
pub mod machine;
pub mod node;
pub mod policy;
pub mod records;
pub mod schema;
pub mod share;
pub mod state;
pub mod timeouts;
pub mod validate;
pub mod wire;
