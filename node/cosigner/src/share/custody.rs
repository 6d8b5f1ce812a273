//! Where a member keeps its shares: directories, and shares that are pending or closed.

pub mod directory;
pub mod names;
pub mod pending;
pub mod joins;
pub(crate) mod closed;
pub mod copies;
