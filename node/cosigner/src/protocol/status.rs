//! Members' status reports, and which members are ready to sign according to them.

use std::collections::{BTreeMap, BTreeSet};

use tss_wallet::policy::Denial;
use tss_wallet::{Epoch, MemberId};

use crate::context::parts::Transport;
use crate::env::Chain;
use crate::error::state::StateError;
use crate::protocol::reshare::join;
use crate::protocol::{epochs, rollback, survey};
use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::SURVEY_REPLY;
use crate::wire;
use crate::wire::refusal::Refusal;
use crate::wire::{NO_WALLET, Status, WalletStatus};

/// What the connected members say about their shares of one wallet.
#[derive(Debug, Default)]
pub struct Reports {
    /// Why each member that is not ready would refuse to sign.
    pub unready: BTreeMap<MemberId, String>,
    pub epochs: BTreeMap<MemberId, Epoch>,
}

/// Asks the connected members. Waits up to one second for the answers.
pub async fn reports(cx: Transport<'_>, share_state: &EpochState) -> Reports {
    let there: BTreeSet<MemberId> = share_state.others().filter(|member| cx.peers.is_online(member)).collect();
    let header = cx.peers.fresh_header(NO_WALLET, Epoch(0));
    let mut reports = Reports::default();
    let Ok(surveyed) = survey::ask(cx, header, &there, &BTreeSet::new(), SURVEY_REPLY).await else { return reports };
    for (member, status) in surveyed.ready {
        let row = status.wallets.iter().find(|row| row.wallet == share_state.wallet());
        reports.epochs.extend(row.map(|row| (member, row.epoch)));
        reports.unready.extend(refusal(share_state, &status).map(|refusal| (member, refusal.to_string())));
    }
    reports.unready.extend(surveyed.missing.into_iter().map(|(member, missing)| (member, missing.why.to_string())));
    reports
}

/// Returns the reason why each connected member that is not ready would refuse to sign.
pub async fn unready(cx: Transport<'_>, share_state: &EpochState) -> BTreeMap<MemberId, String> {
    reports(cx, share_state).await.unready
}

fn refusal(share_state: &EpochState, status: &Status) -> Option<Refusal> {
    let Some(row) = status.wallets.iter().find(|row| row.wallet == share_state.wallet()) else {
        return Some(Refusal::UnknownWallet);
    };
    let reasons = [
        (row.epoch != share_state.epoch(), Refusal::OtherEpoch(row.epoch.0)),
        (row.suspended, Refusal::Suspended("its own share".to_owned())),
        (row.unconfirmed, Refusal::Restored),
        (row.rolled_back, Refusal::RolledBack),
        (row.locked, Refusal::Locked),
        (!row.has_policy, Refusal::Policy(Denial::NoPolicy)),
    ];
    reasons.into_iter().find_map(|(applies, refusal)| applies.then_some(refusal))
}

/// Builds this member's status report for a peer.
pub(crate) fn status(chain: &dyn Chain, peers: &Messenger, shares: &Shares, asker: &MemberId) -> Status {
    let tip = chain.tip();
    let status_of = |share_state: &EpochState| {
        // A partial status could tell a rolled-back peer that it has signed nothing.
        let left_out = |error: &StateError| {
            tracing::error!(wallet = share_state.name(), %error, "the wallet is left out of this member's status");
        };
        wallet_status(peers.me(), share_state, asker).inspect_err(left_out).ok()
    };
    let share_states = shares.all();
    let shared = share_states
        .iter()
        .filter(|share_state| share_state.index_of(asker).is_some() && !share_state.db().is_displaced());
    let wallets = shared.filter_map(|share_state| status_of(share_state)).collect();
    let buried = chain.active_hash(tip.height.saturating_sub(wire::MAX_FORK)).unwrap_or(tip.hash);
    let joining = join::promised_to(shares, peers.me(), asker);
    let version = u32::from(peers.negotiated(asker).protocol);
    Status { version, tip_height: tip.height, buried, wallets, joining }
}

pub(crate) fn wallet_status(
    me: MemberId,
    share_state: &EpochState,
    asker: &MemberId,
) -> Result<WalletStatus, StateError> {
    Ok(WalletStatus {
        wallet: share_state.wallet(),
        name: share_state.name().to_owned(),
        epoch: share_state.epoch(),
        locked: share_state.share().is_none(),
        suspended: share_state.suspended().contains(&me),
        unconfirmed: share_state.is_unconfirmed(),
        rolled_back: share_state.is_rolled_back(),
        has_policy: share_state.enforcer().policy().policy.is_some(),
        promised: epochs::taken(share_state)?,
        marks: share_state.leases().high_water_marks(),
        yours: rollback::peer_counter(share_state, asker)?,
    })
}
