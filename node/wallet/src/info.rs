//! RPC views of a wallet's quorum and sessions.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use keyless_cosigner::refusal::Refusal;
use keyless_cosigner::sessions::SessionInfo;
use keyless_cosigner::{Core, Holding, QuorumError, peer_name, readiness, wire};
use keyless_p2p::cosigners::{PeerId, PeerStatus, peer_id_of};
use keyless_rpc::wallet::backend::{Cosigner, QuorumInfo, QuorumMember, SigningSession};
use tss_wallet::policy::Denial;
use tss_wallet::wallet::keychain::ChainId;
use tss_wallet::{Epoch, MemberId};

use crate::last_backup;
use crate::loaded::{Keys, Loaded, Quorum};

fn seen(status: &PeerStatus) -> Option<u64> {
    status.last_seen.and_then(|seen| seen.duration_since(UNIX_EPOCH).ok()).map(|since| since.as_secs())
}

/// Whether a member has a share of the current epoch. A member that was absent from that epoch's ceremony has none
/// until it is repaired.
fn has_share(holding: &Holding, member: &MemberId) -> bool {
    holding.index_of(member).is_some_and(|party| !holding.public().absent.contains(&party))
}

/// `getquoruminfo`.
pub(super) fn quorum(loaded: &Loaded, keys: &Keys) -> QuorumInfo {
    let core = keys.quorum.core();
    let public = keys.holding.public();
    let peers: BTreeMap<PeerId, PeerStatus> =
        core.carrier().peers().into_iter().map(|status| (status.peer, status)).collect();
    let tip = loaded.chain.tip().height;
    let suspended = keys.holding.suspended();
    let members = public
        .roster
        .members()
        .iter()
        .zip(1_u16..)
        .map(|(member, index)| {
            let is_self = *member == core.me();
            let status = peers.get(&peer_id_of(member.0));
            QuorumMember {
                peerid: peer_name(member),
                index,
                is_self,
                has_share: has_share(&keys.holding, member),
                online: is_self || status.is_some_and(|status| status.online),
                blocks: if is_self || matches!(keys.quorum, Quorum::Embedded(_)) {
                    Some(tip)
                } else {
                    status.and_then(|status| status.blocks)
                },
                suspended: suspended.contains(member),
                suspended_by: keys.holding.suspended_by(member).iter().map(peer_name).collect(),
                last_seen: if is_self { Some(loaded.chain.now()) } else { status.and_then(seen) },
            }
        })
        .collect();
    QuorumInfo {
        epoch: u64::from(public.epoch.0),
        threshold: u16::from(public.roster.threshold()),
        fingerprint: public.fingerprint(),
        members,
        ecdsa_xpub: public.ecdsa.xpub(public.network).to_string(),
        schnorr_xpub: public.schnorr.xpub(public.network).to_string(),
        devquorum: matches!(keys.quorum, Quorum::Embedded(_)),
    }
}

/// The error for a member whose quorum has advanced to a later epoch.
pub(super) fn missed(holding: &Holding, later: Epoch) -> QuorumError {
    let (wallet, mine, theirs) = (holding.name().to_owned(), holding.epoch().0, later.0);
    if holding.is_out() { QuorumError::Out { epoch: theirs } } else { QuorumError::Stale { wallet, mine, theirs } }
}

/// The reasons why other online members would refuse to sign, by PeerId.
pub(super) async fn unready(keys: &Keys) -> BTreeMap<String, String> {
    // Members send no wallet status to a member that has left, which would look as if they had no share.
    if keys.holding.is_out() {
        let why = |member| (peer_name(&member), "it goes on without this member".to_owned());
        return keys.holding.others().map(why).collect();
    }
    let (core, holding) = (keys.quorum.core(), &keys.holding);
    let suspending = holding
        .suspended_by(&core.me())
        .into_iter()
        .filter(|member| *member != core.me() && core.is_member_online(member));
    let suspending = suspending.map(|member| (member, "its operator has suspended this member".to_owned()));
    suspending.chain(readiness::unready(core, holding).await).map(|(member, why)| (peer_name(&member), why)).collect()
}

/// Why this member would refuse to sign, if it would. Uses only local state: anyone may probe a node's readiness, so
/// the probe must not query other members.
pub(super) fn refuses(keys: &Keys) -> Option<String> {
    let (core, holding) = (keys.quorum.core(), &keys.holding);
    match holding.own_refusal(&core.me()) {
        None => {}
        Some(refusal @ Refusal::Restored) if !holding.is_forced() => {
            return Some(format!("{refusal}. If they are lost too, restorewallet takes it by force"));
        }
        Some(refusal) => return Some(refusal.to_string()),
    }
    // A force-restored share stays usable despite later epochs, by its operator's decision.
    match holding.shown_later().filter(|_| !holding.guard().is_forced(holding.epoch())) {
        Some(later) => Some(missed(holding, later).to_string()),
        None => holding.guard().policy().policy.is_none().then(|| Denial::NoPolicy.to_string()),
    }
}

/// Why the wallet's quorum cannot sign now, if it cannot.
pub(super) fn not_ready(keys: &Keys) -> Option<String> {
    let (core, holding) = (keys.quorum.core(), &keys.holding);
    let is_ready = |member: &MemberId| has_share(holding, member) && core.is_member_online(member);
    let ready = 1 + holding.others().filter(is_ready).count();
    let (needed, name) = (usize::from(holding.threshold()), holding.name());
    if ready < needed {
        return Some(format!("wallet \"{name}\": {ready} of {needed} needed members are online and have a share"));
    }
    if let Some(why) = refuses(keys) {
        return Some(format!("wallet \"{name}\": {why}"));
    }
    let suspended = holding.suspended();
    let left: Vec<MemberId> =
        holding.others().filter(|member| is_ready(member) && !suspended.contains(member)).collect();
    let suspending = holding.suspended_by(&core.me());
    let willing = left.iter().filter(|member| !suspending.contains(member)).count();
    for (count, what) in [(1 + left.len(), "not suspended"), (1 + willing, "have not suspended this one")] {
        if count < needed {
            return Some(format!("wallet \"{name}\": {count} of {needed} needed members are there and {what}"));
        }
    }
    holding.share().is_none().then(|| format!("wallet \"{name}\": its share is locked"))
}

/// Collects one wallet's metrics.
pub(super) fn snapshot(loaded: &Loaded, keys: &Keys) -> WalletSnapshot {
    let (core, holding) = (keys.quorum.core(), &keys.holding);
    let pool = |wallet: &tss_wallet::wallet::Wallet| {
        ChainId::all().map(|chain| u64::from(wallet.pool().available(chain))).sum()
    };
    let backup = last_backup::status(holding);
    WalletSnapshot {
        last_backup_epoch: backup.last_epoch,
        backup_outdated: backup.warning.is_some(),
        name: loaded.name().to_owned(),
        members: holding.members().len(),
        online: 1 + holding.others().filter(|member| core.is_member_online(member)).count(),
        epoch: holding.epoch().0,
        approvals_pending: holding.guard().open_questions(loaded.chain.now()).len(),
        addresses_ready: pool(&loaded.wallet()),
        nonces_ready: holding.others().map(|member| u64::from(holding.nonces().stock(&member))).sum(),
        audit_entries: holding.guard().head().entries,
    }
}

/// `listsigningsessions` for this wallet.
pub(super) fn sessions(keys: &Keys) -> Vec<SigningSession> {
    let wallet = keys.holding.wallet();
    keys.quorum.core().sessions().into_iter().filter(|row| row.wallet == Some(wallet)).map(shown).collect()
}

/// Lists the ceremonies for wallets of which this node holds no share.
pub(super) fn ceremonies(core: &Core) -> Vec<SigningSession> {
    let is_new = |row: &SessionInfo| row.wallet.is_some_and(|wallet| core.holding(&wallet).is_none());
    core.sessions().into_iter().filter(|row| row.kind.is_ceremony() && is_new(row)).map(shown).collect()
}

fn shown(row: SessionInfo) -> SigningSession {
    let names = |members: &[MemberId]| members.iter().map(peer_name).collect();
    SigningSession {
        id: row.id.to_string(),
        kind: row.kind.as_str().to_owned(),
        state: row.state.to_owned(),
        coordinator: peer_name(&row.coordinator),
        signers: names(&row.signers),
        txid: row.txid,
        started: row.started,
        expires: row.expires,
        waiting_for: names(&row.waiting_for),
        error: None,
    }
}

/// `enumeratecosigners`.
pub(super) fn cosigners(core: &Core) -> Vec<Cosigner> {
    let holdings = core.holdings();
    core.carrier()
        .peers()
        .into_iter()
        .map(|status| {
            let member = keyless_p2p::cosigners::public_key_of(&status.peer).map(MemberId);
            let shared =
                holdings.iter().filter(|holding| member.is_some_and(|member| holding.index_of(&member).is_some()));
            let banned = holdings.iter().any(|holding| {
                member.and_then(|member| holding.index_of(&member)).is_some_and(|party| holding.bans().contains(&party))
            });
            let suspended =
                member.is_some_and(|member| holdings.iter().any(|holding| holding.suspended().contains(&member)));
            Cosigner {
                peerid: status.peer.to_string(),
                fingerprint: status.fingerprint,
                addresses: status.addresses.iter().map(ToString::to_string).collect(),
                online: status.online,
                latency_us: status.latency.and_then(|latency| u64::try_from(latency.as_micros()).ok()),
                // The handshake rejects any other protocol version.
                version: status.online.then_some(wire::PROTOCOL_VERSION),
                blocks: status.blocks,
                suspended,
                banned,
                wallets: shared.map(|holding| holding.name().to_owned()).collect(),
            }
        })
        .collect()
}

/// The wallets' figures for metrics.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub sessions: usize,
    pub wallets: Vec<WalletSnapshot>,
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
