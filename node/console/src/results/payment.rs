//! Payments from their draft to their approval, and other requests.

use bitcoin::SignedAmount;
use serde::Deserialize;

use super::wallet::Label;
use super::{btc, optional_btc};

/// `decoderecipients`: a question, or else the rest.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct RecipientList {
    pub question: Option<Question>,
    #[serde(default)]
    pub recipients: Vec<Recipient>,
    #[serde(default)]
    pub skipped: Vec<String>,
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Recipient {
    pub address: String,
    #[serde(deserialize_with = "btc")]
    pub amount: SignedAmount,
    pub name: Option<String>,
    pub note: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Question {
    pub option: String,
    pub text: String,
    pub answers: Vec<Choice>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Choice {
    pub value: String,
    pub text: String,
}

/// `walletcreatefundedpsbt`, and the methods that draft a replacement or a child.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Funded {
    pub psbt: String,
    #[serde(deserialize_with = "btc")]
    pub fee: SignedAmount,
}

/// `movecoins` and `renewcoins`: the draft, if any coin is due, and how many coins it leaves.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Sweep {
    pub psbt: Option<String>,
    pub remaining: i64,
    pub pending: i64,
    pub uneconomic: i64,
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// `reviewpsbt`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Review {
    pub txid: String,
    pub inputs: Vec<SpentCoin>,
    pub payments: Vec<Payment>,
    pub change: Vec<Payment>,
    #[serde(deserialize_with = "btc")]
    pub fee: SignedAmount,
    pub vsize: Option<f64>,
    pub locktime: i64,
    pub sent: Option<String>,
    pub replaces: Option<Replaces>,
    pub unusual: Vec<Finding>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct SpentCoin {
    pub txid: String,
    pub vout: u32,
    #[serde(deserialize_with = "btc")]
    pub amount: SignedAmount,
    pub locked: bool,
    pub reserved: bool,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Payment {
    pub address: Option<String>,
    #[serde(rename = "scriptPubKey")]
    pub script: String,
    #[serde(deserialize_with = "btc")]
    pub amount: SignedAmount,
    pub label: Option<Label>,
    pub successor: Option<String>,
}

pub fn sum(payments: &[Payment]) -> SignedAmount {
    payments.iter().map(|payment| payment.amount).sum()
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Replaces {
    pub txids: Vec<String>,
    pub effect: Effect,
    #[serde(default)]
    pub may_pay_twice: bool,
    pub confirmed: bool,
    pub payments: Vec<Payment>,
    #[serde(default, deserialize_with = "optional_btc")]
    pub extra_fee: Option<SignedAmount>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    FeeBump,
    Cancellation,
    #[default]
    Different,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Finding {
    #[serde(rename = "type")]
    pub kind: Unusual,
    pub message: String,
    pub recipients: Vec<SingledOut>,
    pub txid: Option<String>,
    pub time: Option<i64>,
    pub request: Option<OtherRequest>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct OtherRequest {
    pub coordinator: String,
    pub user: Option<String>,
    pub asked: i64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unusual {
    Lookalike,
    NewAddress,
    Repeated,
    AlsoWaiting,
    IncompleteHistory,
    #[default]
    FirstPayment,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct SingledOut {
    pub address: String,
    pub known_address: Option<String>,
}

/// A call that pays without waiting: its session, or else the transaction that was sent before.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Started {
    pub session: Option<String>,
    #[serde(default)]
    pub txid: String,
}

/// A row of `listpendingapprovals`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Request {
    pub wallet: Option<String>,
    pub id: String,
    pub kind: String,
    pub member: String,
    pub coordinator: String,
    pub user: Option<String>,
    pub txid: Option<String>,
    pub message: Option<String>,
    pub address: Option<String>,
    #[serde(default)]
    pub sighash: Vec<Sighash>,
    pub payments: Vec<Payment>,
    #[serde(deserialize_with = "btc")]
    pub change: SignedAmount,
    #[serde(default, deserialize_with = "optional_btc")]
    pub fee: Option<SignedAmount>,
    pub replaces: Option<Replaces>,
    pub comment: Option<String>,
    #[serde(default)]
    pub answers: Vec<Answer>,
    #[serde(default)]
    pub earlier_answers: Vec<Answer>,
    pub obstacle: Option<Obstacle>,
    #[serde(default)]
    pub unusual: Vec<Finding>,
    pub agreed: Vec<String>,
    pub rule: String,
    pub asked: i64,
    pub expires: i64,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Sighash {
    pub input: i64,
    #[serde(rename = "type")]
    pub kind: String,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Answer {
    pub member: String,
    pub approved: bool,
    pub user: Option<String>,
    #[serde(default)]
    pub reason: String,
}

impl Request {
    /// How many rejections of this payment the request shows.
    pub fn rejections(&self) -> usize {
        self.answers.iter().chain(&self.earlier_answers).filter(|answer| !answer.approved).count()
    }
}

/// `approvesigning`
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Approved {
    pub warnings: Vec<String>,
    pub asked_again: bool,
}

/// What a waiting payment needs next.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Obstacle {
    #[serde(rename = "type")]
    pub kind: String,
    pub message: String,
}

impl Obstacle {
    pub fn is_approval(&self) -> bool {
        self.kind == "approval"
    }
}

/// The record of a request lists no more recipients than this.
pub const RECORDED_RECIPIENTS: usize = 100;

/// A row of `listpaymentrequests` or, with a `kind`, of `listchangerequests`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Course {
    pub wallet: String,
    pub coordinator: String,
    pub user: Option<String>,
    pub kind: Option<String>,
    #[serde(default)]
    pub threshold: i64,
    #[serde(default)]
    pub members: Vec<String>,
    pub txid: Option<String>,
    #[serde(default)]
    pub payments: Vec<Payment>,
    pub comment: Option<String>,
    #[serde(default)]
    pub answers: Vec<Answer>,
    pub state: String,
    pub outcome: Option<String>,
    #[serde(default)]
    pub versions: Vec<SignedVersion>,
    pub reason: Option<String>,
    pub waiting_for: Vec<String>,
    pub obstacle: Option<Obstacle>,
    pub asked: i64,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct SignedVersion {
    pub txid: String,
    pub effect: Effect,
    pub status: String,
}
