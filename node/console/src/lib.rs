//! The listener of `-ui`: the web console, and JSON-RPC with subscriptions over a WebSocket.
//!
//! The console has no authority of its own. Everything that it shows or does is an RPC call in the name of the user who
//! logged in, made through [`Node`], so `-rpcrole` and `-rpcwhitelist` apply to all of it.
//!
//! | module | holds |
//! | --- | --- |
//! | `node`, `feed` | the interface to the node: calls and events |
//! | `server`, `tls` | the listener and its connections |
//! | `origin` | the names under which the console is served |
//! | `guard` | the checks of every request (address, Host, Origin) and the security headers |
//! | `sessions`, `login` | sessions, one-time links and the login page |
//! | `socket`, `subscriptions` | `/ws` |
//! | `offers` | which pages and forms a role is offered |
//! | `page` | the context of a page request: session, wallet, form and CSRF check |
//! | `upload` | forms with a backup file |
//! | `pages` | the routes, one module for each part of the console |
//! | `view` | the layout and shared components |
//! | `json` | accessors for RPC results |
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

mod app;
mod config;
mod connection;
mod cookie;
mod feed;
mod form;
mod guard;
mod json;
mod login;
mod markup;
mod node;
mod offers;
mod origin;
mod outcome;
mod page;
mod pages;
mod server;
mod sessions;
mod socket;
mod standalone;
mod subscriptions;
mod tls;
mod upload;
mod view;

pub use config::Config;
pub use feed::Feed;
pub use node::{CallError, Node};
pub use origin::{Origin, OriginError};
pub use server::{Console, Links, StartError};
pub use tls::{Tls, TlsError};

#[cfg(test)]
mod tests;
