//! The co-signer network as its users and its enemies see it: real sockets on loopback.
//!
//! `friends` are nodes with the public API; `strangers` speak libp2p by hand, so that they can
//! misbehave.
#![allow(clippy::unwrap_used, clippy::panic)]

mod discovered;
mod friends;
mod in_memory;
mod middleboxes;
mod misbehaving;
#[path = "../../../node/sim/src/own_process.rs"]
mod own_process;
mod proxied;
mod quorum;
mod relayed;
mod remembered;
mod strangers;
mod versions;
