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
    /// This member has no backup of its current share.
    BackupOutdated,
}

impl WarningKind {
    pub const ALL: &[Self] =
        &[Self::DepartedMembers, Self::DiskUnwritable, Self::MemberSuspended, Self::BackupOutdated];

    /// The name in RPC results and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::DepartedMembers => "departed_members",
            Self::DiskUnwritable => "disk_unwritable",
            Self::MemberSuspended => "member_suspended",
            Self::BackupOutdated => "backup_outdated",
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
