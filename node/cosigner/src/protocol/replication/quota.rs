//! The part of a log of settings that labels and notes may fill. The rest is for locks, freezes, suspensions and policies.
//!
//! A call asks here before it changes anything, because the change is published only afterwards.

use keyless_signer::error::facts::FactError;
use keyless_signer::wire::facts::{Class, LogId, MAX_VALUE_BYTES};
use keyless_signer::wire::refusal::peer_name;
use tss_wallet::MemberId;

use crate::protocol::replication::sources;
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::wire::version::Feature;

/// Releases up to 0.4.0 keep this much of a log of settings, and drop its oldest facts beyond.
pub const SMALL_LOG_BYTES: u64 = 128 << 20;
const LABEL_PERCENT: u64 = 90;
const WARNING_PERCENT: u64 = 80;
/// Leaves room for what a value holds beside the text.
const MAX_TEXT_BYTES: usize = MAX_VALUE_BYTES - 128;

/// Whether so much of a limit is used that its operator is warned.
pub const fn is_near(used: u64, limit: u64) -> bool {
    used.saturating_mul(100) >= limit * WARNING_PERCENT
}

/// The connected members that keep only [`SMALL_LOG_BYTES`].
pub fn with_small_logs(peers: &Messenger, share_state: &EpochState) -> Vec<MemberId> {
    let members = sources(peers, share_state).into_iter();
    members.filter(|member| !peers.negotiated(member).has(Feature::LargeLogs)).collect()
}

/// The size of an author's log of settings.
pub fn used(share_state: &EpochState, author: MemberId) -> u64 {
    share_state.facts().bytes_of(&LogId { author, class: Class::Settings })
}

/// The size of a log at which its author refuses labels and notes.
pub struct LabelQuota {
    pub limit: u64,
    outdated: Vec<MemberId>,
}

impl LabelQuota {
    pub fn of(peers: &Messenger, share_state: &EpochState) -> Self {
        let outdated = with_small_logs(peers, share_state);
        let log_bytes = if outdated.is_empty() { Class::Settings.quota() } else { SMALL_LOG_BYTES };
        Self { limit: log_bytes * LABEL_PERCENT / 100, outdated }
    }

    pub fn remedy(&self) -> String {
        if self.outdated.is_empty() {
            return "Make these calls on another member, which has a quota of its own, or move to a new wallet"
                .to_owned();
        }
        let names = Vec::from_iter(self.outdated.iter().map(peer_name)).join(", ");
        format!("Upgrade Keyless on {names}, which raises the limit {}-fold", Class::Settings.quota() / SMALL_LOG_BYTES)
    }
}

/// Fails unless this member can share further labels or notes of these lengths.
pub fn admit(peers: &Messenger, share_state: &EpochState, lengths: &[usize]) -> Result<(), FactError> {
    if lengths.iter().any(|length| *length > MAX_TEXT_BYTES) {
        return Err(FactError::TooLarge);
    }
    let quota = LabelQuota::of(peers, share_state);
    if used(share_state, peers.me()) + lengths.iter().sum::<usize>() as u64 > quota.limit {
        return Err(FactError::LabelQuotaUsed { limit: quota.limit, remedy: quota.remedy() });
    }
    Ok(())
}

/// Fails unless this member can share so many further coin locks. The last hundredth of the log is for its warnings.
pub fn admit_locks(me: MemberId, share_state: &EpochState, count: usize) -> Result<(), FactError> {
    const LOCK_BYTES: u64 = 400;
    let fits = used(share_state, me) + count as u64 * LOCK_BYTES <= Class::Settings.quota() / 100 * 99;
    if fits { Ok(()) } else { Err(FactError::QuotaUsed) }
}
