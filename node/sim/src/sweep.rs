//! The seed sweep: a seed chooses a quorum, its faults and a workload, and invariants are checked after every step.
//!
//! | Module | Owns |
//! | --- | --- |
//! | `plan` | what a seed chooses |
//! | `workload` | running the plan through the wallet API, and the final reshare and payment |
//! | `world` | the members, their crashes and their restarts |
//! | `network` | each member's carrier: the checks of every frame, loss, duplication, crashes at a frame |
//! | `byzantine` | the lies of a Byzantine member |
//! | `frames` | opening and sealing frames |
//! | `invariants` | the rules, on what members sent, stored and returned; `invariants::epochs` has those on shares |
//! | `stored` | reading a member's disk for the invariants |
//! | `trace` | the events that a run counts |

mod byzantine;
mod frames;
mod invariants;
mod network;
mod plan;
mod stored;
mod trace;
mod workload;
mod world;

pub use self::frames::Packet;
use self::plan::Plan;
pub use self::trace::{Event, Trace};

/// Runs one seed. A broken invariant or a panic is the trace's [`Trace::failure`].
pub fn run(seed: u64) -> Trace {
    Trace::record(seed, async |trace| workload::run(Plan::of(seed), trace).await)
}
