//! The key share. No public item returns it, its nonces or the key that seals it.

pub mod backup;
pub mod ceremony;
pub mod key;
pub mod nonces;
pub mod sealed;
