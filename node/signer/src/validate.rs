//! What a member checks by itself before it signs, from its own keys, chain and mempool.

pub mod ancestors;
pub mod checked;
pub mod conflicts;
mod decode;
pub mod dummy;
pub mod facts;
mod keys;
pub mod mempool;
mod prevouts;
mod proof;
pub mod request;
mod scripts;
mod sighash;
pub mod summary;
