//! User-facing errors of quorum operations. They always say which members are responsible, and why.

use std::fmt;
use std::time::SystemTime;

use bitcoin::OutPoint;
use keyless_p2p::cosigners::{DownReason, peer_id_of};
use tss_wallet::text::escape_controls;
use tss_wallet::{DkgError, MemberId};

use crate::core::Core;
use crate::refusal::Refusal;

/// Maximum characters of a reason given by another member.
const MAX_WHY: usize = 1_000;

/// A member's peer id, by which operators identify it.
pub fn peer_name(member: &MemberId) -> String {
    peer_id_of(member.0).to_string()
}

/// Formats a ceremony error together with its culprit.
pub fn with_culprit(error: &DkgError, culprit: Option<MemberId>) -> String {
    match culprit {
        Some(member) => format!("{error} ({})", peer_name(&member)),
        None => error.to_string(),
    }
}

/// A member that is not participating, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub member: MemberId,
    pub why: String,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", peer_name(&self.member), escape_controls(&self.why))
    }
}

impl Missing {
    /// A member that the transport cannot reach.
    pub fn unreachable(core: &Core, member: MemberId) -> Self {
        let Some(status) = core.carrier().peer(&peer_id_of(member.0)) else {
            // The member joined while this node was offline.
            return Self { member, why: format!("{}: addcosigner", DownReason::Removed) };
        };
        // No recorded reason means that the member has since reconnected.
        let mut why = status.reason_offline.unwrap_or(DownReason::ConnectionLost).to_string();
        match status.last_seen {
            Some(seen) => {
                let ago = SystemTime::now().duration_since(seen).unwrap_or_default().as_secs();
                why.push_str(&format!("; last seen {ago} s ago"));
            }
            None => why.push_str("; never seen"),
        }
        Self { member, why }
    }

    pub fn silent(member: MemberId) -> Self {
        Self { member, why: "does not answer".to_owned() }
    }

    /// A member that responds but makes no progress.
    pub fn waits(member: MemberId) -> Self {
        Self { member, why: "answers, and does not go on".to_owned() }
    }

    pub fn refused(member: MemberId, refusal: &Refusal) -> Self {
        // Truncate the text: it comes from another member, and is stored and forwarded.
        Self { member, why: refusal.to_string().chars().take(MAX_WHY).collect() }
    }
}

/// Missing members, displayed as a comma-separated list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingList(pub Vec<Missing>);

impl fmt::Display for MissingList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, missing) in self.0.iter().enumerate() {
            if position > 0 {
                f.write_str(", ")?;
            }
            missing.fmt(f)?;
        }
        Ok(())
    }
}

fn missing_text(missing: &MissingList) -> String {
    if missing.0.is_empty() { String::new() } else { format!("; missing: {missing}") }
}

/// Why a ceremony, an address lease or a signature failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QuorumError {
    #[error("key generation needs all {members} members; not taking part: {missing}")]
    Absent { members: usize, missing: MissingList },
    #[error("key generation failed: {0}")]
    Ceremony(String),
    #[error(
        "key generation is not complete: waiting for {0}. The wallet will appear when they are back, or is dropped"
    )]
    Unfinished(MissingList),
    #[error("the quorum cannot {what}: {ready} of {needed} needed co-signers {is} ready; missing: {missing}",
        is = if *.ready == 1 { "is" } else { "are" })]
    NotEnough { what: &'static str, needed: usize, ready: usize, missing: MissingList },
    #[error("the quorum did not sign within {seconds} s; {missing}")]
    TimedOut { seconds: u64, missing: MissingList },
    #[error("the coin {0} is being spent by another co-signer")]
    CoinTaken(OutPoint),
    /// This member released its partial signature, but the signature was not completed here.
    #[error("{0}. Others may still complete the transaction: look in listtransactions before paying again")]
    HalfSigned(Box<Self>),
    #[error("no operator has approved this within {seconds} s; missing: {missing}")]
    NotApproved { seconds: u64, missing: MissingList },
    #[error("this node refuses to sign: {0}")]
    OwnRefusal(Refusal),
    #[error("Please enter the wallet passphrase with walletpassphrase first.")]
    Locked,
    #[error("the shares cannot be dealt again: {why}{}", missing_text(.missing))]
    CannotRedeal { why: String, missing: MissingList },
    #[error("the shares were not dealt again: {0}. Those of now stay in force")]
    Redeal(String),
    #[error(
        "this member's share is of epoch {mine}, and the quorum is in epoch {theirs}: run repairshare \"{}\" here",
        escape_controls(.wallet)
    )]
    Stale { wallet: String, mine: u32, theirs: u32 },
    #[error(
        "the members or the threshold have changed since this was asked for (epoch {epoch}), and it would undo that: look at \
         getquoruminfo, and ask again"
    )]
    Overtaken { epoch: u32 },
    #[error("the quorum goes on without this member since epoch {epoch}: deleteshare erases its share")]
    Out { epoch: u32 },
    #[error("too many signing sessions are open")]
    Busy,
    #[error("the session was stopped")]
    Stopped,
    #[error("{0}")]
    Storage(String),
    #[error("{0}")]
    Internal(String),
}

impl QuorumError {
    /// The reason to send to other members, without the consequences, which they describe themselves.
    pub(super) fn reason(&self) -> String {
        match self {
            Self::Redeal(why) => why.clone(),
            other => other.to_string(),
        }
    }
}
