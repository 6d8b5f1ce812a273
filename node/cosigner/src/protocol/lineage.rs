//! Which wallets hold one treasury, because one was retired for another.
//!
//! Nothing is stored for this: the links are this member's retirements and those that the other members report. A report may be
//! false, and a retired key may have leaked. So a link may cause a warning or a refusal, and never lifts one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tss_wallet::WalletId;

use crate::schema::rows;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::share::warnings::decode;
use crate::validate::request::Checked;
use crate::wire::facts::{Fact, Topic};
use crate::wire::refusal::Refusal;
use crate::wire::warnings::{Report, RetiredFor};

/// A wallet that came before or after another, directly or through further ones.
pub struct Relative {
    pub share_state: Arc<EpochState>,
    pub is_predecessor: bool,
}

/// The wallets for which any member has retired this one.
pub fn successors(share_state: &EpochState) -> BTreeSet<WalletId> {
    let facts = share_state.facts().cached(Topic::WARNING, RetiredFor::SUBJECT);
    let facts = rows::or_warn(share_state.db(), facts).unwrap_or_default();
    let is_heeded = |fact: &&Fact| {
        fact.subject == RetiredFor::SUBJECT
            && share_state.others().any(|member| member == fact.author)
            && !share_state.excluded().contains(&fact.author)
    };
    let reported = facts.iter().filter(is_heeded).filter_map(decode::<RetiredFor>).map(|report| report.successor);
    reported.chain(share_state.retirement().retired_for()).collect()
}

/// All that can be reached from a wallet along these links.
fn reachable(start: WalletId, links: &[(WalletId, WalletId)]) -> BTreeSet<WalletId> {
    let (mut found, mut next) = (BTreeSet::new(), vec![start]);
    while let Some(wallet) = next.pop() {
        next.extend(links.iter().filter(|(from, to)| *from == wallet && found.insert(*to)).map(|(_, to)| *to));
    }
    found
}

/// The relatives of a wallet among the shares that a node holds.
pub fn relatives(wallet: WalletId, held: impl IntoIterator<Item = Arc<EpochState>>) -> Vec<Relative> {
    let held = BTreeMap::from_iter(held.into_iter().map(|share_state| (share_state.wallet(), share_state)));
    if held.len() < 2 {
        return Vec::new();
    }
    let links = held.iter().flat_map(|(from, share_state)| successors(share_state).into_iter().map(|to| (*from, to)));
    let forward = Vec::from_iter(links);
    let backward = Vec::from_iter(forward.iter().map(|(from, to)| (*to, *from)));
    let (later, earlier) = (reachable(wallet, &forward), reachable(wallet, &backward));
    let related = held.into_iter().filter(|(id, _)| *id != wallet && (later.contains(id) || earlier.contains(id)));
    related.map(|(id, share_state)| Relative { share_state, is_predecessor: earlier.contains(&id) }).collect()
}

/// The shares of a wallet's relatives that one co-signer holds.
pub(crate) fn related_shares(shares: &Shares, share_state: &EpochState) -> Vec<Arc<EpochState>> {
    relatives(share_state.wallet(), shares.all()).into_iter().map(|relative| relative.share_state).collect()
}

/// Refuses the first payment under an idempotency key under which this member has signed for a relative. The two wallets share no
/// coin, so both payments could confirm.
pub(crate) fn check_key_unused(shares: &Shares, share_state: &EpochState, checked: &Checked) -> Result<(), Refusal> {
    let Some((key, _)) = &checked.named else { return Ok(()) };
    let is_used = |share_state: &EpochState| {
        share_state
            .payments()
            .payment(key)
            .map(|known| known.is_some())
            .map_err(|error| Refusal::Storage(error.to_string()))
    };
    if is_used(share_state)? {
        return Ok(());
    }
    for relative in relatives(share_state.wallet(), shares.all()) {
        if is_used(&relative.share_state)? {
            return Err(Refusal::OtherTransaction);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_through_several_wallets_and_around_a_circle() {
        let id = |number: u8| WalletId([number; 32]);
        let links = [(1, 2), (2, 3), (4, 3), (3, 2)].map(|(from, to)| (id(from), id(to)));
        assert_eq!(reachable(id(1), &links), [id(2), id(3)].into());
        assert_eq!(reachable(id(5), &links), BTreeSet::new());
    }
}
