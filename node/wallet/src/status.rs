//! Whether a wallet's quorum is ready to sign, and the wallet's metrics.

use std::collections::BTreeSet;

use keyless_cosigner::EpochState;
use keyless_cosigner::protocol::freeze;
use keyless_cosigner::protocol::requests;
use keyless_cosigner::protocol::reshare;
use keyless_cosigner::protocol::status::{self, Reports};
use keyless_cosigner::wire::refusal::Refusal;
use keyless_p2p::cosigners::peer_id_of;
use keyless_rpc::wallet::backend::{QuorumStatus, WarningKind};
use tss_wallet::policy::Denial;
use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{Epoch, MemberId};

use crate::backup::automatic::AutomaticBackup;
use crate::backup::last_backup;
use crate::chain_view::ChainView;
use crate::ledger::SharedLedger;
use crate::quorum::{Keys, Quorum, stale_share_error};
use crate::warnings;

/// Whether a member has a share of the current epoch. A member that was absent from that epoch's ceremony has none
/// until it is repaired.
pub(crate) fn has_share(share_state: &EpochState, member: &MemberId) -> bool {
    share_state.index_of(member).is_some_and(|party| !share_state.public().absent.contains(&party))
}

/// Asks the other online members about their shares, and compares this member's with them.
pub(crate) async fn quorum_status(keys: &Keys) -> QuorumStatus {
    let (core, share_state) = (keys.quorum.core(), &keys.share_state);
    let is_out = share_state.later().is_out();
    let mut reports = if is_out { Reports::default() } else { status::reports(core.transport(), share_state).await };
    // Members send no wallet status to a member that has left, which would look as if they had no share.
    let unlisted_by = reports.unready.keys().filter(|member| !reports.epochs.contains_key(member)).count();
    let removed = is_out || (unlisted_by > 1 && reshare::is_left_behind(core.transport(), share_state).await);
    if removed {
        reports
            .unready
            .extend(share_state.others().map(|member| (member, "it goes on without this member".to_owned())));
    } else {
        let suspending = share_state.suspended_by(&core.me()).into_iter();
        for member in suspending.filter(|member| *member != core.me() && core.is_member_online(member)) {
            reports.unready.entry(member).or_insert_with(|| "its operator has suspended this member".to_owned());
        }
        for member in frozen_members(keys).into_iter().filter(|member| core.is_member_online(member)) {
            reports.unready.entry(member).or_insert_with(|| Refusal::Frozen.to_string());
        }
        for (member, cause) in warnings::failed_disks(share_state) {
            if core.is_member_online(&member) {
                reports.unready.entry(member).or_insert_with(|| Refusal::Storage(cause).to_string());
            }
        }
    }
    // A threshold of reports includes an honest one, and arrives before the maintenance tick has seen the certificate.
    let ahead = reports.epochs.values().filter(|epoch| **epoch > share_state.epoch()).count();
    let is_stale = proven_later(share_state).is_some() || ahead >= usize::from(share_state.threshold());
    let peer_id = |member: MemberId| peer_id_of(member.0).to_string();
    QuorumStatus {
        unready: reports.unready.into_iter().map(|(member, why)| (peer_id(member), why)).collect(),
        epochs: reports.epochs.into_iter().map(|(member, epoch)| (peer_id(member), epoch.0.into())).collect(),
        behind: is_stale || removed || share_state.is_rolled_back(),
        removed,
        backup_verified: last_backup::is_verified(share_state),
    }
}

/// The other members that are frozen. Embedded co-signers publish nothing, and are frozen together.
fn frozen_members(Keys { quorum, share_state }: &Keys) -> BTreeSet<MemberId> {
    match quorum {
        Quorum::Embedded(_) => share_state.others().filter(|_| share_state.freezes().is_frozen()).collect(),
        Quorum::Network(_) => freeze::frozen_members(share_state),
    }
}

/// The later epoch that makes this member's share stale. A force-restored share stays usable despite later epochs, by its
/// operator's decision.
fn proven_later(share_state: &EpochState) -> Option<Epoch> {
    share_state.later().proven_later().filter(|_| !share_state.enforcer().is_forced(share_state.epoch()))
}

/// Why this member would refuse to sign, if it would. Uses only local state: anyone may probe a node's readiness, so
/// the probe must not query other members.
pub(crate) fn own_refusal(keys: &Keys) -> Option<String> {
    let (core, share_state) = (keys.quorum.core(), &keys.share_state);
    if let Some(failure) = share_state.db().write_failure() {
        return Some(failure.to_string());
    }
    match share_state.own_refusal(&core.me()) {
        None => {}
        Some(refusal @ Refusal::Restored) if !share_state.is_forced() => {
            return Some(format!("{refusal}. If they are lost too, run restorewallet with force"));
        }
        Some(refusal) => return Some(refusal.to_string()),
    }
    match proven_later(share_state) {
        Some(later) => Some(stale_share_error(share_state, later).to_string()),
        None if share_state.freezes().is_frozen() => Some(Refusal::Frozen.to_string()),
        None => share_state.enforcer().policy().policy.is_none().then(|| Denial::NoPolicy.to_string()),
    }
}

/// Why a wallet cannot be written or cannot sign now, if so.
pub(crate) fn not_ready(ledger: &SharedLedger, keys: Option<&Keys>) -> Option<String> {
    match warnings::write_failure(ledger, keys) {
        Some(failure) => Some(format!("wallet \"{}\": {failure}", ledger.name())),
        None => cannot_sign(keys?),
    }
}

fn cannot_sign(keys: &Keys) -> Option<String> {
    let (core, share_state) = (keys.quorum.core(), &keys.share_state);
    let is_ready = |member: &MemberId| has_share(share_state, member) && core.is_member_online(member);
    let ready = 1 + share_state.others().filter(is_ready).count();
    let (needed, name) = (usize::from(share_state.threshold()), share_state.name());
    if share_state.freezes().is_frozen() {
        return Some(format!("wallet \"{name}\": it is frozen"));
    }
    if ready < needed {
        return Some(format!("wallet \"{name}\": {ready} of {needed} needed members are online and have a share"));
    }
    if let Some(why) = own_refusal(keys) {
        return Some(format!("wallet \"{name}\": {why}"));
    }
    let suspended = share_state.suspended();
    let left: Vec<MemberId> =
        share_state.others().filter(|member| is_ready(member) && !suspended.contains(member)).collect();
    let suspending = share_state.suspended_by(&core.me());
    let willing: Vec<&MemberId> = left.iter().filter(|member| !suspending.contains(member)).collect();
    let failed_disks = warnings::failed_disks(share_state);
    let able =
        BTreeSet::from_iter(willing.iter().map(|member| **member).filter(|member| !failed_disks.contains_key(member)));
    for (count, what) in [
        (1 + left.len(), "not suspended"),
        (1 + willing.len(), "have not suspended this one"),
        (1 + able.len(), "can write to their disks"),
        (1 + able.difference(&frozen_members(keys)).count(), "not frozen"),
    ] {
        if count < needed {
            return Some(format!("wallet \"{name}\": {count} of {needed} needed members are online and {what}"));
        }
    }
    share_state.share().is_none().then(|| format!("wallet \"{name}\": its share is locked"))
}

/// Collects one wallet's metrics.
pub(crate) fn snapshot(ledger: &SharedLedger, chain: &dyn ChainView, keys: &Keys) -> WalletSnapshot {
    let (core, share_state) = (keys.quorum.core(), &keys.share_state);
    let pool = |wallet: &Wallet| ChainId::all().map(|chain| u64::from(wallet.pool().available(chain))).sum();
    let backup = last_backup::status(share_state);
    WalletSnapshot {
        last_backup_epoch: backup.last_epoch,
        backup_outdated: backup.warning.is_some(),
        name: ledger.name().to_owned(),
        members: share_state.members().len(),
        online: 1 + share_state.others().filter(|member| core.is_member_online(member)).count(),
        epoch: share_state.epoch().0,
        approvals_pending: requests::open_approvals(keys.quorum.core().latest_requests(), share_state, chain.now())
            .len(),
        addresses_ready: pool(&ledger.lock()),
        nonces_ready: share_state.others().map(|member| u64::from(share_state.nonces().stock(&member))).sum(),
        audit_entries: share_state.enforcer().head().entries,
    }
}

/// Collects the types of one wallet's warnings.
pub(crate) fn warning_kinds(ledger: &SharedLedger, keys: Option<&Keys>, automatic: &AutomaticBackup) -> WalletWarnings {
    let kinds = warnings::of_wallet(ledger, keys, automatic).iter().map(|warning| warning.kind).collect();
    WalletWarnings { name: ledger.name().to_owned(), kinds }
}

/// The wallets' figures for metrics.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub sessions: usize,
    /// The wallets with a quorum.
    pub wallets: Vec<WalletSnapshot>,
    /// All loaded wallets.
    pub warnings: Vec<WalletWarnings>,
}

/// The type of each warning of one wallet.
#[derive(Debug, Clone, Default)]
pub struct WalletWarnings {
    pub name: String,
    pub kinds: Vec<WarningKind>,
}

/// The figures of one wallet.
#[derive(Debug, Clone, Default)]
pub struct WalletSnapshot {
    pub name: String,
    pub members: usize,
    pub online: usize,
    pub epoch: u32,
    pub last_backup_epoch: Option<u64>,
    pub backup_outdated: bool,
    pub approvals_pending: usize,
    pub addresses_ready: u64,
    /// Commitments of all other members.
    pub nonces_ready: u64,
    pub audit_entries: u64,
}
