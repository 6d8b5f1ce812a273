//! Moves to a successor: once the operator has retired a wallet, its policy treats outputs to the successor like change.

use std::collections::HashSet;

use bitcoin::{Amount, Denomination, Script, ScriptBuf};
use tss_wallet::MemberId;
use tss_wallet::audit::Entry;
use tss_wallet::policy::{Facts, Subject};

use crate::env::clock::clock_bounds;
use crate::error::state::StateError;
use crate::node::Node;
use crate::state::epoch::EpochSigner;
use crate::state::retirement::Successor;
use crate::state::rosters::Departed;
use crate::validate::checked::Checked;
use crate::validate::conflicts::redirected;
use crate::validate::facts::facts;
use crate::validate::summary::{Requester, entry};

/// Why no coins may move to a wallet.
#[derive(Debug, thiserror::Error)]
pub enum UnfitSuccessor {
    /// It has a successor of its own.
    #[error("it is retired itself")]
    Retired,
    /// Its quorum has continued without this member.
    #[error("this member was removed from it")]
    Removed,
    /// A threshold of its former members has left.
    #[error("{} former members can sign for it with their old shares", .0.members.len())]
    Exposed(Departed),
    /// Its former rosters cannot be read.
    #[error(transparent)]
    Unreadable(#[from] StateError),
}

/// Uses only first-hand knowledge, so that one member's false report cannot hold up a move.
pub fn check_successor(successor: &EpochSigner) -> Result<(), UnfitSuccessor> {
    if successor.retirement().retired_for().is_some() {
        return Err(UnfitSuccessor::Retired);
    }
    if successor.is_out() {
        return Err(UnfitSuccessor::Removed);
    }
    successor.departed(&successor.public().roster)?.map_or(Ok(()), |departed| Err(UnfitSuccessor::Exposed(departed)))
}

/// Gives an embedded co-signer the addresses of the successor, whose shares other embedded co-signers hold.
pub fn learn_embedded(signer: &EpochSigner, successor: &EpochSigner) {
    let mut addresses = signer.retirement().addresses();
    addresses.update(successor.wallet(), successor.keys(), successor.leases());
    addresses.is_embedded = true;
}

/// A wallet's successor, and those of the scripts that are its leased receiving addresses. `None` if there are none, or if
/// this member no longer holds a fit successor.
pub fn successor_scripts<'a>(
    node: &dyn Node,
    signer: &EpochSigner,
    scripts: impl IntoIterator<Item = &'a Script>,
) -> Option<(Successor, HashSet<ScriptBuf>)> {
    let successor = signer.retirement().successor()?;
    let held = node.signer(&successor.wallet).filter(|held| check_successor(held).is_ok());
    let mut addresses = signer.retirement().addresses();
    match held {
        Some(held) => addresses.update(held.wallet(), held.keys(), held.leases()),
        None if addresses.is_embedded && addresses.wallet == Some(successor.wallet) => {}
        None => return None,
    }
    let paid: HashSet<ScriptBuf> =
        scripts.into_iter().filter_map(|script| addresses.scripts.get(script).cloned()).collect();
    (!paid.is_empty()).then_some((successor, paid))
}

/// The successor that a request pays, with the scripts that are its own. Coins of a registered descriptor are not moved but paid:
/// the successor's quorum could spend them alone.
fn moved(node: &dyn Node, signer: &EpochSigner, checked: &Checked) -> Option<(Successor, HashSet<ScriptBuf>)> {
    let spend = checked.spend.as_ref().filter(|spend| !spend.is_loose && !checked.spends_registered)?;
    successor_scripts(node, signer, spend.recipients.iter().map(|(script, _)| script.as_script()))
}

/// The facts on which the policy decides, without the outputs that move coins to the successor.
pub(crate) fn policy_facts(node: &dyn Node, signer: &EpochSigner, coordinator: MemberId, checked: &Checked) -> Facts {
    let mut facts = facts(node.chain(), coordinator, checked);
    if let Some(proof) = &checked.proof {
        return signer.enforcer().facts_of_proof(facts, &proof.as_spend);
    }
    if let Some((successor, mut kept)) = moved(node, signer, checked)
        && successor.effective.is_none_or(|time| time <= node.chain().now().min(clock_bounds(node.chain()).1))
        && let Subject::Transaction(spend) = &mut facts.subject
    {
        spend.recipients.retain(|(script, _)| !kept.contains(script));
        kept.extend(checked.change_scripts.iter().cloned());
        facts.redirected = redirected(node.chain(), spend, &kept);
    }
    facts
}

/// A request's audit log entry. That of a move also names the successor and the amount.
pub(crate) fn audit_entry(node: &dyn Node, signer: &EpochSigner, asking: &Requester, checked: &Checked) -> Entry {
    let mut entry = entry(node.chain(), asking, checked);
    if let Some((successor, scripts)) = moved(node, signer, checked) {
        let paid = checked.spend.iter().flat_map(|spend| &spend.recipients).filter(|paid| scripts.contains(&paid.0));
        let total = paid.fold(Amount::ZERO, |sum, paid| sum.checked_add(paid.1).unwrap_or(Amount::MAX));
        let total = total.display_in(Denomination::Bitcoin);
        entry.detail.push_str(&format!("; moves {total} to the successor {:?}", successor.name));
    }
    entry
}
