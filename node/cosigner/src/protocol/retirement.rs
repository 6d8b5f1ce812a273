//! Retires a wallet for a successor, after which this member's policy treats outputs to the successor like change.
//!
//! That loosens the policy, so it waits for the policy's loosening delay. It binds only the operator's own node.

use std::collections::HashSet;

use bitcoin::{Amount, Denomination, Script, ScriptBuf};
use tss_wallet::MemberId;
use tss_wallet::audit::Entry;
use tss_wallet::policy::{Facts, Subject};

use crate::context::parts::{Publishing, Signer};
use crate::error::state::StateError;
use crate::protocol::policy_change::clock_bounds;
use crate::protocol::requests::handover;
use crate::protocol::{rollback, warnings};
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::share::retirement::Successor;
use crate::share::rosters::Departed;
use crate::validate::conflicts::redirected;
use crate::validate::facts::facts;
use crate::validate::request::Checked;
use crate::validate::summary::{Requester, entry};

/// Why no coins may move to a wallet.
#[derive(Debug, thiserror::Error)]
pub enum UnfitSuccessor {
    #[error("it is retired itself")]
    Retired,
    #[error("this member was removed from it")]
    Removed,
    #[error("{} former members can sign for it with their old shares", .0.members.len())]
    Exposed(Departed),
    #[error(transparent)]
    Unreadable(#[from] StateError),
}

/// Uses only first-hand knowledge, so that one member's false report cannot hold up a move.
pub fn check_successor(successor: &EpochState) -> Result<(), UnfitSuccessor> {
    if successor.retirement().retired_for().is_some() {
        return Err(UnfitSuccessor::Retired);
    }
    if successor.later().is_out() {
        return Err(UnfitSuccessor::Removed);
    }
    successor.departed(&successor.public().roster)?.map_or(Ok(()), |departed| Err(UnfitSuccessor::Exposed(departed)))
}

/// Retires a wallet for the successor with this local name and share, or with `None` undoes that.
pub fn retire(
    cx: Publishing<'_>,
    share_state: &EpochState,
    successor: Option<(&str, &EpochState)>,
) -> Result<(), StateError> {
    let (now, delay) = (cx.chain.now(), share_state.enforcer().policy_delay().0);
    let effective = (delay > 0).then(|| now.max(clock_bounds(cx.chain).0).saturating_add(delay));
    let successor = successor.map(|(name, held)| Successor { wallet: held.wallet(), name: name.to_owned(), effective });
    share_state.retirement().set(successor, now)?;
    rollback::announce(cx.peers, share_state);
    warnings::publish_retirement(cx, share_state);
    handover::refresh(cx, share_state);
    Ok(())
}

/// Gives an embedded co-signer the addresses of the successor, whose shares other embedded co-signers hold.
pub fn learn_embedded(share_state: &EpochState, successor: &EpochState) {
    let mut addresses = share_state.retirement().addresses();
    addresses.update(successor.wallet(), successor.keys(), successor.leases());
    addresses.is_embedded = true;
}

/// A wallet's successor, and those of the scripts that are its leased receiving addresses. `None` if there are none, or if
/// this member no longer holds a fit successor.
pub fn successor_scripts<'a>(
    shares: &Shares,
    share_state: &EpochState,
    scripts: impl IntoIterator<Item = &'a Script>,
) -> Option<(Successor, HashSet<ScriptBuf>)> {
    let successor = share_state.retirement().successor()?;
    let held = shares.get(&successor.wallet).filter(|held| check_successor(held).is_ok());
    let mut addresses = share_state.retirement().addresses();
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
fn moved(cx: Signer<'_>, share_state: &EpochState, checked: &Checked) -> Option<(Successor, HashSet<ScriptBuf>)> {
    let spend = checked.spend.as_ref().filter(|spend| !spend.is_loose && !checked.spends_registered)?;
    successor_scripts(cx.shares, share_state, spend.recipients.iter().map(|(script, _)| script.as_script()))
}

/// The facts on which the policy decides, without the outputs that move coins to the successor.
pub(crate) fn policy_facts(
    cx: Signer<'_>,
    share_state: &EpochState,
    coordinator: MemberId,
    checked: &Checked,
) -> Facts {
    let mut facts = facts(cx.chain, coordinator, checked);
    if let Some(proof) = &checked.proof {
        return share_state.enforcer().facts_of_proof(facts, &proof.as_spend);
    }
    if let Some((successor, mut kept)) = moved(cx, share_state, checked)
        && successor.effective.is_none_or(|time| time <= cx.chain.now().min(clock_bounds(cx.chain).1))
        && let Subject::Transaction(spend) = &mut facts.subject
    {
        spend.recipients.retain(|(script, _)| !kept.contains(script));
        kept.extend(checked.change_scripts.iter().cloned());
        facts.redirected = redirected(cx.chain, spend, &kept);
    }
    facts
}

/// A request's audit log entry. That of a move also names the successor and the amount.
pub(crate) fn audit_entry(cx: Signer<'_>, share_state: &EpochState, asking: &Requester, checked: &Checked) -> Entry {
    let mut entry = entry(cx.chain, asking, checked);
    if let Some((successor, scripts)) = moved(cx, share_state, checked) {
        let paid = checked.spend.iter().flat_map(|spend| &spend.recipients).filter(|paid| scripts.contains(&paid.0));
        let total = paid.fold(Amount::ZERO, |sum, paid| sum.checked_add(paid.1).unwrap_or(Amount::MAX));
        let total = total.display_in(Denomination::Bitcoin);
        entry.detail.push_str(&format!("; moves {total} to the successor {:?}", successor.name));
    }
    entry
}
