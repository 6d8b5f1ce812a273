//! Expiring reservations that keep two coordinators from paying with one coin, or under one idempotency key, at the same time.
//!
//! Both live in memory. A member that is refused for long enough takes the reservation over, so none can block the others.

pub mod coins;
pub mod keys;

use crate::env::Instant;

/// A member that wants what another has reserved.
pub(crate) struct Wait {
    /// When it was first refused.
    since: Instant,
    /// When it last asked.
    last: Instant,
}
