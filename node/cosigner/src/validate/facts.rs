//! Gathers what a policy decides on from this node's own chain and mempool.

use std::collections::{HashMap, HashSet};

use bitcoin::OutPoint;
use tss_wallet::MemberId;
use tss_wallet::policy::{Facts, Spend, Subject};
use tss_wallet::wallet::keychain::ChainId;

use crate::env::chain::Chain;
use crate::share::epoch::EpochState;
use crate::validate::request::{Checked, Own};

pub(crate) const SECONDS_OF_DAY: u64 = 24 * 60 * 60;

/// Collects this member's own view of a wallet, against which a request is validated.
pub fn own<'a>(chain: &'a dyn Chain, share_state: &'a EpochState, marks: &'a [(ChainId, u32)]) -> Own<'a> {
    Own { wallet: share_state.wallet(), keys: share_state.keys(), imported: share_state, marks, chain }
}

/// Gathers the facts on which the policy decides.
pub fn facts(chain: &dyn Chain, coordinator: MemberId, checked: &Checked) -> Facts {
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
        redirected: checked.spend.as_ref().and_then(|spend| redirected(chain, spend)),
    }
}

/// Finds an input that is also spent by a mempool transaction which lacks one of this request's payments. If the
/// sighash types let others change what is signed, any conflicting input counts. For members that did not sign the
/// conflicting transaction, the mempool is the only evidence of it.
pub fn redirected(chain: &dyn Chain, spend: &Spend) -> Option<OutPoint> {
    let mut cleared = HashSet::new();
    spend.inputs.iter().copied().find(|coin| {
        let Some(rival) = (!cleared.contains(coin)).then(|| chain.mempool_spender(coin)).flatten() else {
            return false;
        };
        // Examine each conflicting transaction once, however many inputs it has.
        cleared.extend(rival.input.iter().map(|input| input.previous_output));
        let mut made: HashMap<_, usize> = HashMap::new();
        rival.output.into_iter().for_each(|output| *made.entry((output.script_pubkey, output.value)).or_default() += 1);
        let is_made = |payment| made.get_mut(payment).filter(|left| **left > 0).map(|left| *left -= 1).is_some();
        spend.is_loose || !spend.recipients.iter().all(is_made)
    })
}
