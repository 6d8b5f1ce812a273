//! Whole quorums run synchronously in one process: key generation, signing, the store, and their faults.
//!
//! No socket, clock or task: a test carries every message itself, and may reorder, alter, drop or repeat it.

#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "quorum/batch_verdict.rs"]
mod batch_verdict;
#[path = "quorum/cluster.rs"]
mod cluster;
#[path = "quorum/complaints.rs"]
mod complaints;
#[path = "quorum/costs.rs"]
mod costs;
#[path = "quorum/dkg.rs"]
mod dkg;
#[path = "quorum/one_round.rs"]
mod one_round;
#[path = "../../node/sim/src/own_process.rs"]
mod own_process;
#[path = "quorum/redeal.rs"]
mod redeal;
#[path = "quorum/sign.rs"]
mod sign;
#[path = "quorum/sign_faults.rs"]
mod sign_faults;
#[path = "quorum/sign_low_r.rs"]
mod sign_low_r;
#[path = "quorum/sign_modes.rs"]
mod sign_modes;
#[path = "quorum/snapshots.rs"]
mod snapshots;
#[path = "quorum/store.rs"]
mod store;
