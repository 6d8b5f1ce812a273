//! What a wallet's operators must know about.

/// The types of warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WarningKind {
    /// Former members can sign with their old shares.
    DepartedMembers,
    /// A member cannot write the wallet's database.
    DiskUnwritable,
    MemberSuspended,
    /// `-backupdir` gets no backup.
    BackupFailed,
    /// This member has no backup of its current share.
    BackupOutdated,
    BackupUnverified,
    /// The members have changed since this member's paper share was made.
    PaperOutdated,
    /// The wallet is frozen on this member.
    WalletFrozen,
    /// The wallet is frozen on another member, and not on this one.
    MemberFrozen,
    /// Another member has loosened its policy, or has scheduled that.
    PolicyLoosened,
    /// Another member runs a release that lacks some guarantees.
    MemberOutdated,
    /// The members' last backups are not known to make a threshold of one epoch.
    BackupsIncomplete,
    /// The members' recorded paper shares do not make a threshold of one epoch.
    PapersIncomplete,
    /// This node has not scanned everything that may concern the wallet.
    BalanceUncertain,
    /// A member has not been connected for a long time.
    MemberAbsent,
    /// A member was left out of a change of shares, and is not repaired yet.
    MemberWithoutShare,
    /// The shares are older than `-refreshinterval` allows.
    RefreshOverdue,
    /// A rule of this member's policy depends on a former member.
    RuleUnmeetable,
    /// The wallet is retired on this member, and has coins.
    RetiredHasCoins,
    /// Another member's operator has retired the wallet.
    RetiredElsewhere,
    /// The fallback keys can spend a coin.
    FallbackOpen,
    /// The fallback keys can soon spend a coin.
    FallbackNear,
    /// This member has made no export for the fallback keys' holders that covers all addresses.
    FallbackUnexported,
    /// This member's policy may be outdated, so it asks its operator about every request.
    PolicyUnconfirmed,
}

impl WarningKind {
    pub const ALL: &[Self] = &[
        Self::DepartedMembers,
        Self::DiskUnwritable,
        Self::MemberSuspended,
        Self::BackupFailed,
        Self::BackupOutdated,
        Self::BackupUnverified,
        Self::PaperOutdated,
        Self::WalletFrozen,
        Self::MemberFrozen,
        Self::PolicyLoosened,
        Self::PolicyUnconfirmed,
        Self::MemberOutdated,
        Self::BackupsIncomplete,
        Self::PapersIncomplete,
        Self::BalanceUncertain,
        Self::MemberAbsent,
        Self::MemberWithoutShare,
        Self::RefreshOverdue,
        Self::RuleUnmeetable,
        Self::RetiredHasCoins,
        Self::RetiredElsewhere,
        Self::FallbackOpen,
        Self::FallbackNear,
        Self::FallbackUnexported,
    ];

    /// The types that are also raised for a wallet that is not loaded.
    pub const WHILE_UNLOADED: &[Self] = &[Self::WalletFrozen, Self::MemberFrozen, Self::PolicyLoosened];

    /// The name in RPC results and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::DepartedMembers => "departed_members",
            Self::DiskUnwritable => "disk_unwritable",
            Self::MemberSuspended => "member_suspended",
            Self::BackupFailed => "backup_failed",
            Self::BackupOutdated => "backup_outdated",
            Self::BackupUnverified => "backup_unverified",
            Self::PaperOutdated => "paper_outdated",
            Self::WalletFrozen => "wallet_frozen",
            Self::MemberFrozen => "member_frozen",
            Self::PolicyLoosened => "policy_loosened",
            Self::PolicyUnconfirmed => "policy_unconfirmed",
            Self::MemberOutdated => "member_outdated",
            Self::BackupsIncomplete => "backups_incomplete",
            Self::PapersIncomplete => "papers_incomplete",
            Self::BalanceUncertain => "balance_uncertain",
            Self::MemberAbsent => "member_absent",
            Self::MemberWithoutShare => "member_without_share",
            Self::RefreshOverdue => "refresh_overdue",
            Self::RuleUnmeetable => "rule_unmeetable",
            Self::RetiredHasCoins => "retired_has_coins",
            Self::RetiredElsewhere => "retired_elsewhere",
            Self::FallbackOpen => "fallback_open",
            Self::FallbackNear => "fallback_near",
            Self::FallbackUnexported => "fallback_unexported",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    pub kind: WarningKind,
    /// What is wrong and what to do, with members as PeerIds.
    pub message: String,
    /// The PeerIds of the members that it is about.
    pub members: Vec<String>,
    /// The PeerId of the member that states it, unless that is this one. Such a statement is not verified.
    pub reported_by: Option<String>,
    /// The operator's reason for a suspension or freeze, the system's for a failed write, or what a policy loosens.
    pub reason: Option<String>,
    /// Tells one member's freezes, or loosenings, apart.
    pub id: Option<String>,
}

impl Warning {
    pub const fn new(kind: WarningKind, message: String) -> Self {
        Self { kind, message, members: Vec::new(), reported_by: None, reason: None, id: None }
    }

    pub(crate) fn shown(self) -> keyless_api::quorum::Warning {
        let Self { kind, message, members, reported_by, reason, id } = self;
        keyless_api::quorum::Warning { kind: kind.as_str().to_owned(), message, members, reported_by, reason, id }
    }
}
