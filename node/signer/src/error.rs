//! Why stored state could not be used, and why a mempool refuses a transaction.

pub mod facts;
pub mod reject_code;
pub mod state;
