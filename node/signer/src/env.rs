//! The signer's sources of time, randomness and chain data (ADR 20). `clippy.toml` bars all others.

pub mod caller;
pub mod chain;
pub mod clock;
pub mod entropy;
pub mod rate;

pub use tokio::time::{Instant, sleep};

pub use self::chain::Chain;
