//! Gathers what a policy decides on from this node's own chain and mempool.

use tss_wallet::MemberId;
use tss_wallet::policy::{Facts, Subject};

use crate::env::chain::Chain;
use crate::validate::conflicts::redirected;
use crate::validate::request::Findings;

pub(crate) const SECONDS_OF_DAY: u64 = 24 * 60 * 60;

/// Gathers the facts on which the policy decides.
pub fn facts(chain: &dyn Chain, coordinator: MemberId, checked: &Findings) -> Facts {
    let now = chain.now();
    let tip = chain.block_facts(&chain.tip().hash);
    let current = !chain.is_initial_block_download();
    Facts {
        request: checked.request,
        coordinator,
        subject: checked.spend.clone().map_or(Subject::Message, Subject::Transaction),
        block_time: tip.map(|tip| u64::from(tip.median_time)),
        tip_age_seconds: tip.filter(|_| current).map(|tip| now.saturating_sub(u64::from(tip.time))),
        time_of_day: u32::try_from(now % SECONDS_OF_DAY).ok(),
        redirected: checked.spend.as_ref().and_then(|spend| redirected(chain, spend, &checked.change_scripts)),
    }
}
