//! Sessions between members: the table of open ones, their channels, and the limits on what a peer can make this member do.

pub mod aborted;
pub mod admission;
pub mod attempts;
mod capacity;
pub mod channel;
pub mod clock;
pub mod early_messages;
pub mod evidence;
pub mod gather;
pub mod messenger;
pub mod outages;
pub mod table;
pub mod turns;
