//! Members, their links and sessions, and changes of shares.

use serde::Deserialize;

use super::payment::Obstacle;

/// `getquoruminfo`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct QuorumInfo {
    pub wallet: String,
    pub epoch: i64,
    pub threshold: usize,
    pub fingerprint: String,
    pub members: Vec<Member>,
    pub devquorum: bool,
    pub behind: bool,
    pub removed: bool,
    pub health: Health,
    pub fallback: Option<Fallback>,
    pub successor: Option<String>,
    pub last_backup_epoch: Option<i64>,
    #[serde(default)]
    pub backup_outdated: bool,
    pub backup_verified: bool,
    pub warning_details: Vec<Warning>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Member {
    pub peerid: String,
    pub index: i64,
    #[serde(rename = "self")]
    pub is_self: bool,
    pub share: bool,
    pub online: bool,
    pub blocks: Option<i64>,
    pub suspended: bool,
    pub suspended_by: Vec<String>,
    pub lastseen: Option<i64>,
    pub state: MemberState,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    #[default]
    Ready,
    Offline,
    Suspended,
    Banned,
    Locked,
    NoShare,
    Behind,
    Ahead,
    Refuses,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Health {
    pub state: HealthState,
    pub title: String,
    pub can_sign: bool,
    pub summary: String,
    pub ready: usize,
    pub can_lose: i64,
    pub spare_shares: i64,
    pub reasons: Vec<Reason>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    CanSign,
    Limited,
    OthersOnly,
    Frozen,
    #[default]
    CannotSign,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Reason {
    #[serde(rename = "type")]
    pub kind: String,
    pub severity: Severity,
    pub message: String,
    pub rule: Option<String>,
    pub next_step: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Critical,
    #[default]
    Warning,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Fallback {
    pub keys: Vec<String>,
    pub threshold: usize,
    pub blocks: i64,
}

/// `exportfallback`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct FallbackExport {
    pub instructions: String,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Warning {
    #[serde(rename = "type")]
    pub kind: String,
    pub message: String,
}

/// A row of `enumeratecosigners`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Cosigner {
    pub peerid: String,
    pub online: bool,
    pub latency_ms: Option<f64>,
    pub suspended: bool,
    #[serde(default)]
    pub left: Vec<String>,
    pub wallets: Vec<String>,
    #[serde(default)]
    pub software_version: String,
    pub link: Option<OwnLink>,
    pub peer_links: Option<Vec<PeerLink>>,
    #[serde(default)]
    pub missing_links: Vec<String>,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct OwnLink {
    #[serde(rename = "type")]
    pub route: String,
    pub round_trip_ms: f64,
}

#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct PeerLink {
    pub peerid: String,
    pub round_trip_ms: f64,
}

/// `getcosignerinfo`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct OwnInfo {
    pub peerid: String,
    pub name: Option<String>,
    pub setupcode: String,
    pub listening: bool,
}

/// `addcosigner` and `decodesetupcode`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Peer {
    pub peerid: String,
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A row of `listsigningsessions`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Session {
    pub id: String,
    pub kind: String,
    pub state: String,
    pub txid: Option<String>,
    pub started: i64,
    pub expires: i64,
    pub waiting_for: Vec<String>,
    pub obstacle: Option<Obstacle>,
    pub error: Option<String>,
}

/// A refresh, a reshare or a repair.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct NewShares {
    #[serde(default)]
    pub wallet: String,
    pub epoch: i64,
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// `replacemember`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct Admission {
    pub id: String,
    pub peerid: String,
    pub replaces: String,
    pub line: String,
    pub wallet_fingerprint: String,
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A row of `listremotewallets`.
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct RemoteWallet {
    pub wallet: String,
    pub reported_by: Vec<String>,
}

/// `verifysharebackup`
#[derive(Clone, Default, Deserialize)]
#[cfg_attr(test, serde(default))]
pub struct BackupCheck {
    pub valid: bool,
    pub wallet: Option<String>,
    #[serde(default)]
    pub peerid: String,
    #[serde(default)]
    pub epoch: i64,
    #[serde(default)]
    pub reason: String,
    #[serde(default)]
    pub outdated: bool,
}
