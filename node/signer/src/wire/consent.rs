//! What a member tells the requester of a change of shares about its operator's approval.

use serde::{Deserialize, Serialize};

/// The state of the latest approval request that the asker's change has opened at a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consent {
    /// The member knows of no such request. It may have restarted since.
    NotAsked,
    /// The operator has not answered yet.
    Pending,
    /// The operator agrees.
    Approved,
    /// With the operator's reason.
    Rejected(String),
    /// The request was for an epoch that has ended.
    Outdated,
    /// The member's share is locked, so it cannot take part now.
    Locked,
}
