//! The node below its sockets: Bitcoin Core's own code behind a safe interface.
//!
//! Owns the C++ shim (`../shim`), every line of `unsafe` outside tests, and the one node a process can hold: options
//! and `bitcoin.conf`, `debug.log`, block files, chainstate, mempool, fee estimates, templates, indexes, and the RPC
//! methods whose answers lie there. It refuses to know sockets, HTTP, wallets and keys. No vendored file is edited or
//! copied; the shim only calls (ADR 1, ADR 5).
//!
//! | module | what it holds |
//! | --- | --- |
//! | [`args`] | the command line, `bitcoin.conf`, `settings.json`, paths |
//! | [`node`] | [`Kernel`]: prepare, start, load, interrupt, shut down |
//! | [`addresses`] | Core's address manager, groups of networks, anchors, fixed seeds |
//! | [`chain`] | headers, blocks, undo data, coins, locators, anti-DoS thresholds |
//! | [`utxo_set`] | a walk over all coins |
//! | [`headers_sync`] | Core's low-work header filter, one for each peer |
//! | [`mempool`] | acceptance, packages, entries, fee rates, broadcast |
//! | [`relay`] | transactions that peers announce and send: requests, orphans, packages |
//! | [`rules`] | whom to drop for another peer, what a fee filter tells, in which order transactions are announced |
//! | [`private_broadcast`] | own transactions that go out by short connections, and to which |
//! | [`compact`] | compact blocks, made and rebuilt |
//! | [`filters`] | block filters and bloom filters, for light clients |
//! | [`unconfirmed`] | ancestors and what they lack, limits on clusters |
//! | [`rpc`] | Core's RPC table: execution, warm-up, command list |
//! | [`notify`] | what the node tells: blocks, transactions, flushes, shutdown |
//! | [`log`] | lines and categories of `debug.log`, the layer that feeds `tracing` into it |
//! | [`daemon`] | the fork of `-daemon` |
//! | [`exec`] | a restart in the same process |
//! | [`memory`] | what is given back to the operating system |
//! | [`error`] | the errors |
//! | [`scripts`] | descriptors, PSBTs and script satisfaction, for the wallet |
//! | `ffi`, `codec` | the calls into the shim; the bytes that cross |
//!
//! Calls block: run them on their own threads (`spawn_blocking`), never on a reactor. Options, parameters, mock time and
//! logger are global to a process, so a process opens one node, once.
//!
//! # Example
//!
//! Open a regtest node, mine a block through Core's RPC table, and shut down.
//!
//! ```
//! use std::sync::Arc;
//!
//! use keyless_api::json::Value;
//! use keyless_kernel::{Args, Kernel, Notification, Notifications, RpcCall};
//!
//! struct Ignore;
//!
//! impl Notifications for Ignore {
//!     fn notify(&self, _event: Notification) {}
//! }
//!
//! let directory = tempfile::tempdir()?;
//! let datadir = format!("-datadir={}", directory.path().display());
//! let args = Args::parse(&["example", "-regtest", "-printtoconsole=0", datadir.as_str()])?;
//! Kernel::prepare(&args)?;
//! Kernel::lock_directories()?;
//! let kernel = Kernel::start(&args, Arc::new(Ignore))?;
//! kernel.load()?;
//! kernel.ready()?;
//!
//! let mined = kernel.rpc(RpcCall::internal("generatetodescriptor", &Value::parse(r#"[1, "raw(51)"]"#)?))?;
//! let tip = kernel.tip()?;
//!
//! kernel.interrupt()?;
//! kernel.shutdown()?;
//! assert_eq!(tip.height, 1);
//! assert_eq!(mined, format!(r#"["{}"]"#, tip.hash));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![deny(missing_docs)]
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

pub mod addresses;
pub mod args;
pub mod chain;
mod codec;
pub mod compact;
pub mod daemon;
pub mod error;
pub mod exec;
mod ffi;
pub mod filters;
pub mod headers_sync;
mod json;
pub mod log;
pub mod memory;
pub mod mempool;
pub mod node;
pub mod notify;
pub mod private_broadcast;
pub mod relay;
pub mod rpc;
pub mod rules;
pub mod scripts;
pub mod unconfirmed;
pub mod utxo_set;

/// The vendored tree this crate was built from.
pub const CORE_SOURCE: &str = env!("KEYLESS_CORE_SOURCE");

pub use args::{Args, RefusedFile};
pub use chain::{BlockInfo, BlockOutcome, BlockVerdict, BlockVerdictKind, Coin, HeadersOutcome, Tip};
pub use error::{ArgsError, InitError, KernelError};
pub use headers_sync::HeadersSync;
pub use mempool::{Acceptance, Accepted, MempoolEntry, MempoolInfo, RejectKind, Rejection};
pub use node::Kernel;
pub use notify::{Notification, Notifications};
pub use rpc::{RpcCall, RpcFailure};
pub use unconfirmed::MempoolAncestry;
