//! What a member knows of the other members.

pub mod presence;
pub mod failures;
pub mod blame;
pub(crate) mod observed;
