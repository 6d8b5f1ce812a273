//! The stored form of a request that waits for the operator's approval.

use bitcoin::Txid;
use serde::{Deserialize, Serialize};
use tss_wallet::MemberId;

/// How long an approval request stays open. Less than bitcoin-cli's timeout of 900 s.
pub const OPEN_SECONDS: u64 = 850;

/// How long an approval request stays open when no caller is waiting for its session.
pub const OPEN_SECONDS_UNATTENDED: u64 = 24 * 60 * 60;

/// A payment as shown to the operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// The recipient's output script.
    pub script: Vec<u8>,
    pub sat: u64,
}

/// The operator's decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Approved,
    Rejected(String),
}

/// An approval request and, once given, its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// The member that made the request.
    pub coordinator: MemberId,
    pub txid: Option<Txid>,
    /// The transaction without its signatures, in consensus encoding.
    pub transaction: Vec<u8>,
    /// The text of the message to sign. `signer` is the script of the signing address.
    pub text: String,
    pub signer: Option<Vec<u8>>,
    pub payments: Vec<Payment>,
    /// Verified change, in satoshis.
    pub change_sat: u64,
    pub fee_sat: Option<u64>,
    /// Members that had already agreed when the request arrived.
    pub agreed: Vec<MemberId>,
    /// The policy rule that requires approval.
    pub rule: String,
    /// When the request was made, in Unix seconds.
    pub asked: u64,
    pub expires: u64,
    pub answer: Option<Answer>,
}

impl Approval {
    /// Creates a request that opens at `now` and stays open for `open_seconds`, with only the requester and the rule
    /// filled in.
    pub fn new(coordinator: MemberId, rule: &str, now: u64, open_seconds: u64) -> Self {
        Self {
            coordinator,
            txid: None,
            transaction: Vec::new(),
            text: String::new(),
            signer: None,
            payments: Vec::new(),
            change_sat: 0,
            fee_sat: None,
            agreed: Vec::new(),
            rule: rule.to_owned(),
            asked: now,
            expires: now.saturating_add(open_seconds.clamp(1, OPEN_SECONDS_UNATTENDED)),
            answer: None,
        }
    }
}
