//! What a wallet's operators must know about.

/// The types of warnings, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WarningKind {
    /// Former members can sign with their old shares, and the wallet has coins.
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
    ];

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
    /// The operator's reason for a suspension, or the system's for a failed write.
    pub reason: Option<String>,
}

impl Warning {
    pub const fn new(kind: WarningKind, message: String) -> Self {
        Self { kind, message, members: Vec::new(), reported_by: None, reason: None }
    }
}
