//! What a member knows of the other members.

pub mod blame;
pub mod failures;
pub(crate) mod observed;
pub mod presence;
