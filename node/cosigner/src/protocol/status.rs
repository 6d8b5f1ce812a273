//! Members' status reports, and which members are ready to sign according to them.

use std::collections::{BTreeMap, BTreeSet};

use tss_wallet::policy::Denial;
use tss_wallet::{Epoch, MemberId};

use crate::context::Core;
use crate::error::state::HoldingError;
use crate::protocol::reshare::{self, join, survey};
use crate::protocol::rollback;
use crate::share::epoch::Holding;
use crate::timeouts::SURVEY_REPLY;
use crate::wire::refusal::Refusal;
use crate::wire::{self, NO_WALLET, Status, WalletStatus};

/// Returns the reason why each connected member that is not ready would refuse to sign. Waits up to one second for the
/// answers.
pub async fn unready(core: &Core, holding: &Holding) -> BTreeMap<MemberId, String> {
    let there: BTreeSet<MemberId> = holding.others().filter(|member| core.peers.is_online(member)).collect();
    let topic = core.peers.fresh_topic(NO_WALLET, Epoch(0));
    let Ok(field) = survey::ask(core, topic, &there, &BTreeSet::new(), SURVEY_REPLY).await else {
        return BTreeMap::new();
    };
    let said =
        field.ready.into_iter().filter_map(|(member, status)| Some((member, refusal(holding, &status)?.to_string())));
    said.chain(field.missing.into_iter().map(|(member, missing)| (member, missing.why.to_string()))).collect()
}

fn refusal(holding: &Holding, status: &Status) -> Option<Refusal> {
    let Some(row) = status.wallets.iter().find(|row| row.wallet == holding.wallet()) else {
        return Some(Refusal::UnknownWallet);
    };
    let reasons = [
        (row.epoch != holding.epoch(), Refusal::OtherEpoch(row.epoch.0)),
        (row.suspended, Refusal::Suspended("its own share".to_owned())),
        (row.unconfirmed, Refusal::Restored),
        (row.fenced, Refusal::Fenced),
        (row.locked, Refusal::Locked),
        (!row.has_policy, Refusal::Policy(Denial::NoPolicy)),
    ];
    reasons.into_iter().find_map(|(applies, refusal)| applies.then_some(refusal))
}

/// Builds this member's status report for a peer.
pub(crate) fn status(core: &Core, asker: &MemberId) -> Status {
    let tip = core.chain().tip();
    let status_of = |holding: &Holding| {
        // A partial status could tell a rolled-back peer that it has signed nothing.
        let left_out = |error: &HoldingError| {
            tracing::error!(wallet = holding.name(), %error, "the wallet is left out of this member's status");
        };
        wallet_status(core, holding, asker).inspect_err(left_out).ok()
    };
    let holdings = core.shares.holdings();
    let shared = holdings.iter().filter(|holding| holding.index_of(asker).is_some());
    let wallets = shared.filter_map(|holding| status_of(holding)).collect();
    let buried = core.chain().active_hash(tip.height.saturating_sub(wire::MAX_FORK)).unwrap_or(tip.hash);
    let joining = join::promised_to(core, asker);
    Status { version: wire::PROTOCOL_VERSION, tip_height: tip.height, buried, wallets, joining }
}

pub(crate) fn wallet_status(core: &Core, holding: &Holding, asker: &MemberId) -> Result<WalletStatus, HoldingError> {
    Ok(WalletStatus {
        wallet: holding.wallet(),
        name: holding.name().to_owned(),
        epoch: holding.epoch(),
        locked: holding.share().is_none(),
        suspended: holding.suspended().contains(&core.me()),
        unconfirmed: holding.is_unconfirmed(),
        fenced: holding.is_fenced(),
        has_policy: holding.guard().policy().policy.is_some(),
        promised: reshare::taken(holding)?,
        marks: holding.leases().marks(),
        yours: rollback::of(holding, asker)?,
    })
}
