//! What keeps the payments of different members apart.

pub mod deferred;
pub mod gossiped;
pub mod reservations;
