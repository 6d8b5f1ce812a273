//! The replicated facts, and the progress of their exchange.

pub mod exchange;
pub mod facts;
