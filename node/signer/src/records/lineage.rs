//! Which wallets hold one treasury, because one was retired for another.
//!
//! Nothing is stored for this: the links are this member's retirements and those that the other members report. A report may be
//! false, and a retired key may have leaked. So a link may cause a warning or a refusal, and never lifts one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tss_wallet::WalletId;

use crate::node::Node;
use crate::schema::rows;
use crate::state::epoch::EpochSigner;
use crate::state::replica::decode;
use crate::wire::facts::{Fact, Topic};
use crate::wire::warnings::{Report, RetiredFor};

/// A wallet that came before or after another, directly or through further ones.
pub struct Relative<S> {
    /// This member's state of that wallet.
    pub share_state: Arc<S>,
    /// Whether it came before the other wallet.
    pub is_predecessor: bool,
}

/// The wallets for which any member has retired this one.
pub fn successors(signer: &EpochSigner) -> BTreeSet<WalletId> {
    let facts = signer.replica().cached(Topic::WARNING, RetiredFor::SUBJECT);
    let facts = rows::or_warn(signer.db(), facts).unwrap_or_default();

    let is_heeded = |fact: &&Fact| {
        fact.subject == RetiredFor::SUBJECT
            && signer.others().any(|member| member == fact.author)
            && !signer.excluded().contains(&fact.author)
    };
    let reported = facts.iter().filter(is_heeded).filter_map(decode::<RetiredFor>).map(|report| report.successor);
    reported.chain(signer.retirement().retired_for()).collect()
}

/// All that can be reached from a wallet along these links.
fn reachable(start: WalletId, links: &[(WalletId, WalletId)]) -> BTreeSet<WalletId> {
    let mut found = BTreeSet::new();
    let mut next = vec![start];
    while let Some(wallet) = next.pop() {
        for (from, to) in links {
            if *from == wallet && found.insert(*to) {
                next.push(*to);
            }
        }
    }
    found
}

/// The relatives of a wallet among the shares that a node holds.
pub fn relatives<S: AsRef<EpochSigner>>(wallet: WalletId, held: impl IntoIterator<Item = Arc<S>>) -> Vec<Relative<S>> {
    let held = BTreeMap::from_iter(held.into_iter().map(|signer| (S::as_ref(&signer).wallet(), signer)));
    if held.len() < 2 {
        return Vec::new();
    }

    let links = held.iter().flat_map(|(from, signer)| successors(S::as_ref(signer)).into_iter().map(|to| (*from, to)));
    let forward = Vec::from_iter(links);
    let backward = Vec::from_iter(forward.iter().map(|(from, to)| (*to, *from)));
    let later = reachable(wallet, &forward);
    let earlier = reachable(wallet, &backward);

    let related = held.into_iter().filter(|(id, _)| *id != wallet && (later.contains(id) || earlier.contains(id)));
    related.map(|(id, signer)| Relative { share_state: signer, is_predecessor: earlier.contains(&id) }).collect()
}

/// This member's signers for a wallet's relatives.
pub(crate) fn related_signers(node: &dyn Node, signer: &EpochSigner) -> Vec<Arc<EpochSigner>> {
    relatives(signer.wallet(), node.signers()).into_iter().map(|relative| relative.share_state).collect()
}
