//! What a member checks by itself before it signs, from its own keys, chain and mempool.

pub mod dummy;
pub mod facts;
pub mod mempool;
pub mod request;
pub mod summary;
