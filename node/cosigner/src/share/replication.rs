//! The replicated facts, and the progress of their exchange.

pub mod facts;
pub mod exchange;
