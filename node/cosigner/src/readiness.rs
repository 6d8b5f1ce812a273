//! Members' status reports, and which members are ready to sign according to them.

use std::collections::{BTreeMap, BTreeSet};

use tss_wallet::policy::Denial;
use tss_wallet::{Epoch, MemberId};

use crate::core::Core;
use crate::fence;
use crate::holding::{Holding, HoldingError};
use crate::redeal;
use crate::redeal::survey::{self, ANSWER};
use crate::refusal::Refusal;
use crate::wire::{self, NO_WALLET, Status, WalletStatus};

impl Core {
    /// Builds this member's status report for a peer.
    pub(super) fn status(&self, asker: &MemberId) -> Status {
        let tip = self.chain().tip();
        let status_of = |holding: &Holding| {
            // A partial status could tell a rolled-back peer that it has signed nothing.
            let left_out = |error: &HoldingError| {
                tracing::error!(wallet = holding.name(), %error, "the wallet is left out of this member's status");
            };
            self.wallet_status(holding, asker).inspect_err(left_out).ok()
        };
        let holdings = self.holdings();
        let shared = holdings.iter().filter(|holding| holding.index_of(asker).is_some());
        let wallets = shared.filter_map(|holding| status_of(holding)).collect();
        let buried = self.chain().active_hash(tip.height.saturating_sub(wire::MAX_FORK)).unwrap_or(tip.hash);
        let joining = redeal::join::promised_to(self, asker);
        Status { version: wire::PROTOCOL_VERSION, tip_height: tip.height, buried, wallets, joining }
    }

    fn wallet_status(&self, holding: &Holding, asker: &MemberId) -> Result<WalletStatus, HoldingError> {
        Ok(WalletStatus {
            wallet: holding.wallet(),
            name: holding.name().to_owned(),
            epoch: holding.epoch(),
            locked: holding.share().is_none(),
            suspended: holding.suspended().contains(&self.me()),
            unconfirmed: holding.is_unconfirmed(),
            fenced: holding.is_fenced(),
            has_policy: holding.guard().policy().policy.is_some(),
            promised: redeal::taken(holding)?,
            marks: holding.marks(),
            yours: fence::of(holding, asker)?,
        })
    }
}

/// Returns the reason why each connected member that is not ready would refuse to sign. Waits up to one second for the
/// answers.
pub async fn unready(core: &Core, holding: &Holding) -> BTreeMap<MemberId, String> {
    let there: BTreeSet<MemberId> = holding.others().filter(|member| core.is_online(member)).collect();
    let topic = core.fresh_topic(NO_WALLET, Epoch(0));
    let Ok(field) = survey::ask(core, topic, &there, &BTreeSet::new(), ANSWER).await else { return BTreeMap::new() };
    let said =
        field.ready.into_iter().filter_map(|(member, status)| Some((member, refusal(holding, &status)?.to_string())));
    said.chain(field.missing.into_iter().map(|(member, missing)| (member, missing.why))).collect()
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
