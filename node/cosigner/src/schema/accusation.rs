//! The stored form of an accusation and its evidence.

use serde::{Deserialize, Serialize};
use tss_wallet::{Head, MemberId, SessionId};

pub(crate) const HEADS_LEFT: usize = 16;

/// The kinds of misbehavior that a member can be accused of.
pub const KINDS: [&str; 7] =
    ["malformed", "invalid share", "failed check", "wrong fragment", "false complaint", "equivocation", "nonce reuse"];

/// One accusation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accusation {
    pub member: MemberId,
    pub kind: String,
    pub session: SessionId,
    /// Unix time in seconds.
    pub time: u64,
    pub reason: String,
    /// Signed envelopes of the session as received, or their headers (`tss_wallet::Head`).
    pub evidence: Vec<Vec<u8>>,
}

impl Accusation {
    /// Reduces the evidence to the headers of the latest envelopes, or returns `None` if that changes nothing. Evidence
    /// that is not an envelope is small and stays unchanged.
    pub(crate) fn shortened(mut self) -> Option<Self> {
        let latest = self.evidence.iter().skip(self.evidence.len().saturating_sub(HEADS_LEFT));
        let heads: Vec<Vec<u8>> = latest.map(|shown| Head::of(shown).unwrap_or_else(|_| shown.clone())).collect();
        if heads == self.evidence {
            return None;
        }
        self.evidence = heads;
        self.reason.push_str("; of its evidence the last signed heads are left, as many accusations came after it");
        Some(self)
    }
}
