//! Keeps two members' payments from spending the same coin. The coordinator and every signer run these checks on a payment
//! whose coins the wallet selected.
//!
//! A *rival* is a transaction that the coordinator did not know when it selected the coins. The coordinator names those that it
//! knew, as `replaces`. That lifts only these checks: each signer's policy still decides on the replacement.
//!
//! A reservation covers a coin from the request until its payment is in every mempool, and the mempool from then on. The
//! wallet's ledger is not enough, because it learns of a transaction later than the mempool does.

use std::collections::HashSet;

use bitcoin::{OutPoint, Transaction, Txid};
use keyless_signer::validate::checked::Checked;
use keyless_signer::wire::refusal::Refusal;
use tss_wallet::MemberId;

use crate::context::config::{Layout, Settings};
use crate::context::host::HostSlot;
use crate::context::parts::Signer;
use crate::env::Chain;
use crate::protocol::gossip;
use crate::share::epoch::EpochState;
use crate::share::payments::reservations::coins::ReservedCoins;

/// Reserves a payment's coins for its coordinator, unless another payment spends one of them.
pub(crate) fn reserve(
    Signer { chain, settings, peers, host, .. }: Signer<'_>,
    share_state: &EpochState,
    coordinator: MemberId,
    txid: Txid,
    checked: &Checked,
    replaces: &[Txid],
) -> Result<ReservedCoins, Refusal> {
    let is_own = coordinator == peers.me();
    // The coordinator has selected from its own ledger.
    let in_ledger = |coin: &OutPoint| host.get().filter(|_| !is_own)?.spender(share_state.wallet(), coin);
    let rival_of = |coin| rival(in_ledger(coin), replaces).or_else(|| rival(chain.mempool_spender(coin), replaces));
    if let Some((input, rival)) =
        contestable(settings, checked).find_map(|(input, coin)| Some((input, rival_of(coin)?)))
    {
        // A transaction that has left the mempool may have been abandoned at the coordinator, and must not be revived.
        if !is_own && chain.mempool_transaction(&rival.compute_txid()).is_some() {
            gossip::pass_on(peers, host, share_state, coordinator, &[rival]);
        }
        return Err(Refusal::CoinTaken(input));
    }
    // Only a member that reserves coins without paying loses them to a coordinator that has waited long enough.
    let awaited = share_state.coin_reservations().lock().awaited_by(&coordinator);
    if awaited.is_some_and(|coin| chain.mempool_spender(&coin).is_some() || chain.output(&coin).is_none()) {
        share_state.coin_reservations().lock().end_wait(&coordinator);
    }
    share_state.set_round_trip(peers.round_trip(share_state.members()));
    share_state.reserve_coins(coordinator, txid, &checked.inputs)
}

/// Called before a partial signature is released for a payment with reserved coins. Fails if they were lost meanwhile.
pub(crate) fn release(share_state: &EpochState, coordinator: MemberId, checked: &Checked) -> Result<(), Refusal> {
    let Some(txid) = checked.txid else { return Ok(()) };
    let released = share_state.coin_reservations().lock().release(coordinator, txid, &checked.inputs);
    // The number of inputs fits in a u32.
    released.map_err(|position| Refusal::CoinTaken(position as u32))
}

/// A coin's spender, unless the coordinator replaces it on purpose.
fn rival(spender: Option<Transaction>, replaces: &[Txid]) -> Option<Transaction> {
    spender.filter(|spender| !replaces.contains(&spender.compute_txid()))
}

/// The first input of the wallet that a rival in the mempool spends, or a block.
pub(crate) fn spent_input(
    chain: &dyn Chain,
    settings: &Settings,
    host: &HostSlot,
    share_state: &EpochState,
    checked: &Checked,
    replaces: &[Txid],
) -> Option<u32> {
    let is_mined = |coin: &OutPoint| {
        let has_spender = || host.get().is_some_and(|host| host.spender(share_state.wallet(), coin).is_some());
        chain.output(coin).is_none() && (checked.own_coins.contains(coin) || has_spender())
    };
    let mut inputs = contestable(settings, checked);
    inputs
        .find(|(_, coin)| rival(chain.mempool_spender(coin), replaces).is_some() || is_mined(coin))
        .map(|(input, _)| input)
}

/// The inputs that another member could spend, with their positions. An embedded quorum has one coordinator, which may replace
/// its own transactions as in Core.
fn contestable<'a>(settings: &Settings, checked: &'a Checked) -> impl Iterator<Item = (u32, &'a OutPoint)> + use<'a> {
    let spend = checked.spend.as_ref().filter(|_| !matches!(settings.layout, Layout::Embedded { .. }));
    let signed: HashSet<&OutPoint> = spend.iter().flat_map(|spend| &spend.inputs).collect();
    (0..).zip(&checked.inputs).filter(move |(_, coin)| signed.contains(coin))
}
