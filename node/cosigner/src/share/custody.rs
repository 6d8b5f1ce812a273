//! Where a member keeps its shares: directories, and shares that are pending or closed.

pub(crate) mod closed;
pub mod copies;
pub mod directory;
pub mod joins;
pub mod names;
pub mod pending;
