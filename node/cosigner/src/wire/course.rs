//! The replicated facts that tell the course of a request: what was asked, what the operators answered, and how it ended.
//!
//! All have the topic `REQUEST`. A subject is a prefix and an id.

use bitcoin::hashes::{Hash, HashEngine, sha256};
use bitcoin::{Amount, OutPoint, ScriptBuf, Txid};
use serde::{Deserialize, Deserializer, Serialize};
use tss_wallet::{Epoch, MemberId, Roster};

/// A [`DetailedAsk`] for a transaction, by request id.
pub const PAYMENT: &[u8] = b"p/";
/// An [`Ask`] for a change of shares, by the id of the change.
pub const CHANGE: &[u8] = b"c/";
/// An [`OperatorAnswer`], by request id.
pub const ANSWER: &[u8] = b"a/";
/// A [`BlockingCall`], by the hash of its recipients.
pub const CALL: &[u8] = b"k/";
/// The name of the author's user who made a request, by request id.
pub const ASKING_USER: &[u8] = b"u/";
/// The payer's note on a request, by request id.
pub const COMMENT: &[u8] = b"n/";
/// The name of the author's user who answered it, by request id.
pub const ANSWERING_USER: &[u8] = b"v/";
/// The id of the author's latest request under an idempotency key, by the key's digest.
pub const KEY: &[u8] = b"i/";
/// The id of the latest request for a payment that the author's operator has rejected and not approved since, by [`payment_digest`].
/// Members of 0.3.0 know only this form.
pub const REJECTED: &[u8] = b"r/";
/// The [`Amounts`] of each such request, by the hash of its recipients followed by the request id.
pub const REJECTED_TO: &[u8] = b"t/";
/// The [`PaymentObstacle`] of the author's waiting request, by request id.
pub const OBSTACLE: &[u8] = b"o/";
/// A [`Version`] that the author's operator has approved, by request id.
pub const VERSION: &[u8] = b"s/";

/// The most coins that [`AskDetails`] lists.
pub const MAX_INPUTS: usize = 16;
/// The most recipients that an [`Ask`] lists.
pub const MAX_RECIPIENTS: usize = 100;
/// The most characters of a reason that are published or shown.
pub const MAX_REASON: usize = 2_000;

/// What a member has asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Matter {
    Payment {
        txid: Txid,
        recipients: Vec<(ScriptBuf, Amount)>,
        fee: Option<Amount>,
    },
    /// Both name the epoch that the approvals are bound to.
    Refresh(Epoch),
    Reshare(Epoch, Roster),
    Repair,
    /// With the id of its approval request.
    Import([u8; 32]),
}

/// How a request ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Ending {
    #[error("it was paid as {0}")]
    Paid(Txid),
    /// The signatures went to the caller, or the change is in force.
    #[error("it was carried out")]
    Done,
    #[error("it was rejected ({0})")]
    Rejected(String),
    /// By a policy.
    #[error("it was refused ({0})")]
    Refused(String),
    #[error("it was not approved in time")]
    Expired,
    #[error("the member that asked has aborted it")]
    Aborted,
    #[error("it failed ({0})")]
    Failed(String),
}

/// The asking member's account of its own request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ask {
    pub matter: Matter,
    /// Unix times, by the author's clock.
    pub asked: u64,
    pub expires: u64,
    /// The author has stored the request, and goes on with it after a restart.
    pub is_stored: bool,
    /// The members whose operators it has waited for.
    pub operators: Vec<MemberId>,
    pub ending: Option<Ending>,
}

/// What lets other members follow a payment in their own ledgers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskDetails {
    /// Other members may complete the transaction without the author.
    pub is_released: bool,
    pub inputs: Vec<OutPoint>,
}

/// Members of 0.2.0 write no details, and ignore them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetailedAsk {
    pub ask: Ask,
    #[serde(deserialize_with = "default_if_absent")]
    pub details: AskDetails,
}

/// For a last field that earlier releases do not write. postcard reports a field beyond the end as an error.
pub fn default_if_absent<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(rest: D) -> Result<T, D::Error> {
    Ok(T::deserialize(rest).unwrap_or_default())
}

/// One version of a payment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub inputs: Vec<OutPoint>,
    pub recipients: Vec<(ScriptBuf, Amount)>,
    /// Its sighash types let others change it, so a common coin is no conflict.
    pub is_loose: bool,
}

/// What the author's operator has answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorAnswer {
    /// The reason, or `None` for an approval.
    pub rejection: Option<String>,
}

/// What a payment pays, in the order of its recipients' scripts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    pub paid: Vec<Amount>,
    /// Zero if it is unknown.
    pub fee: Amount,
}

/// Why members do not sign a waiting payment. Of equally relevant obstacles, the first kind is shown.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObstacleKind {
    Frozen,
    Locked,
    /// An approval or the request has expired by one member's clock, but not by another's.
    Clock,
    Approval,
    /// Any other reason that can pass.
    Unavailable(String),
    Offline,
}

/// What a waiting payment needs next, and from which members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentObstacle {
    pub kind: ObstacleKind,
    pub members: Vec<MemberId>,
}

/// A payment without an idempotency key whose caller has not received the result, and may retry on another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockingCall {
    pub request: [u8; 32],
    /// The caller has hung up, or a restart or an unload has ended the call.
    pub is_cut_off: bool,
    /// Unix time after which the same payment counts as a new one.
    pub until: u64,
}

/// The hash of a payment's recipients and amounts, in any order.
pub fn payment_digest<'a>(recipients: impl Iterator<Item = (&'a ScriptBuf, Amount)>) -> [u8; 32] {
    let mut recipients = Vec::from_iter(recipients);
    recipients.sort_unstable();
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/call/v1");
    for (script, amount) in recipients {
        engine.input(script.wscript_hash().as_byte_array());
        engine.input(&amount.to_sat().to_be_bytes());
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}
