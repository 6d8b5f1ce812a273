//! What a member checks by itself before it signs, from its own keys, chain and mempool.

pub mod ancestors;
pub mod checked;
pub mod conflicts;
mod decode;
pub mod dummy;
mod keys;
pub mod mempool;
pub mod policy_input;
mod prevouts;
mod proof;
pub mod request;
mod scripts;
mod sighash;
pub mod summary;
