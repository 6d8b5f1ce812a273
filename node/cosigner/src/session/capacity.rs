//! How many sessions may be open at a time. The session table, the rate limits and the queues are sized by these numbers.

/// The maximum number of signing requests that a member may coordinate at a time.
pub const CONCURRENT_SIGNATURES: usize = 256;

/// The maximum number of sessions started by one member: its signing requests, plus the leases and queries that
/// accompany them.
pub const MAX_SESSIONS_PER_PEER: usize = CONCURRENT_SIGNATURES + CONCURRENT_SIGNATURES / 2;

/// The maximum number of sessions that a co-signer takes part in at a time. A quarter of the slots is reserved for its
/// own sessions; the other members share the rest.
pub const MAX_SESSIONS: usize = 4 * MAX_SESSIONS_PER_PEER;
