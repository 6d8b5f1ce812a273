//! JSON-RPC as Bitcoin Core speaks it: HTTP, authentication, envelopes, the one method table, amounts, error codes,
//! and `keyless-cli`.
//!
//! Owns the bytes between a client and a method. Refuses to know where answers come from: it calls the traits of
//! [`backend`] and [`wallet::backend`], which the node implements; it holds no chain, no peer and no key.
//!
//! | module | holds |
//! | --- | --- |
//! | [`server`] | sockets, HTTP/1.1, authentication, whitelist, work queue, JSON-RPC 1.0/1.1/2.0 envelopes, batches |
//! | [`table`] | what a row of the method table is: names, argument types, usage lines |
//! | [`methods`] | the rows of the node's methods, and those of them that are answered here |
//! | [`wallet`] | the rows of the wallet's methods and their JSON |
//! | `help` | arguments, results and examples in the help of wallet methods; the generated reference pages |
//! | [`args`] | named and positional arguments, type checks, accessors with Core's error texts |
//! | [`backend`] | the traits a node implements, and the context of a call |
//! | [`caller`] | the user of the current call, for a backend's records |
//! | [`json`], [`amount`], [`error`], [`subnet`] | values with order and digits kept; money; codes; address ranges |
//! | `recovery_line` | what a member tells the machine that replaces another |
//! | [`cli`] | `keyless-cli` |

pub mod amount;
pub mod args;
pub mod backend;
pub mod caller;
pub mod cli;
pub mod error;
mod help;
pub mod json;
pub mod methods;
mod recovery_line;
pub mod server;
pub mod subnet;
pub mod table;
pub mod wallet;

pub use error::{RpcError, code};
