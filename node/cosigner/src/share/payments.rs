//! What keeps the payments of different members apart.

pub mod reservations;
pub mod gossiped;
pub mod deferred;
