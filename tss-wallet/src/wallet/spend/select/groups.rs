//! Coins as selection sees them: one by one, or all of a script together. Source: Core's `GroupOutputs`.

use super::search::Totals;
use crate::wallet::coins::Coin;
use crate::wallet::keychain::AddressType;
use crate::wallet::spend::fees::vbytes;
use crate::wallet::spend::mempool::Chain;
use crate::wallet::spend::{SpendParams, sats};

/// Coins of one script that are spent together at most.
const MAX_GROUP_COINS: usize = 100;

/// A coin with what it costs in this payment.
#[derive(Debug, Clone, Copy)]
pub(in crate::wallet::spend) struct Priced<'c> {
    pub coin: &'c Coin,
    /// The fee of its input, with `bump`.
    pub fee: i64,
    /// What its unconfirmed ancestors lack.
    pub bump: i64,
    pub(super) totals: Totals,
    address_type: AddressType,
    chain: Chain,
}

impl<'c> Priced<'c> {
    /// A coin that the wallet cannot solve costs nothing here. A payment that selects it fails.
    pub fn new(coin: &'c Coin, params: &SpendParams, bump: i64, recipients_pay_fee: bool) -> Self {
        let size = coin.spending.map_or(0, |spending| vbytes(spending.weight));
        let address_type = coin.spending.map(|spending| spending.address_type);
        let address_type =
            address_type.or_else(|| AddressType::of_script(&coin.output.script_pubkey)).unwrap_or(AddressType::Legacy);
        let fee = sats(params.fee_rate.fee(size)).saturating_add(bump).min(MAX_FEE);
        let totals = Totals {
            worth: sats(coin.output.value) - if recipients_pay_fee { 0 } else { fee },
            waste: fee - sats(params.long_term_rate.fee(size)).min(MAX_FEE),
            weight: i64::try_from(size * 4).unwrap_or(i64::from(u32::MAX)),
            ecdsa_inputs: i64::from(address_type != AddressType::Bech32m),
        };
        let chain = if coin.depth == 0 { params.mempool.chain_of(&coin.outpoint.txid) } else { Chain::default() };
        Self { coin, fee, bump, totals, address_type, chain }
    }

    /// What it contributes to the target.
    pub fn worth(&self) -> i64 {
        self.totals.worth
    }
}

/// Far above any fee that can be paid, and low enough that sums over all coins do not overflow.
const MAX_FEE: i64 = 1 << 40;

/// Coins that are spent together or not at all.
#[derive(Debug, Clone)]
pub(super) struct Group<'c> {
    pub coins: &'c [Priced<'c>],
    pub totals: Totals,
    pub address_type: AddressType,
    /// The fewest confirmations of any; whether all are from this wallet.
    pub depth: u32,
    pub from_me: bool,
    /// Unconfirmed ancestors that a spender would come to have: the sum, where some may be shared.
    pub ancestors: u64,
    /// The greatest cluster of any.
    pub cluster: u64,
    /// The rest of a script's coins beside groups that are full: spent last.
    pub partial: bool,
}

impl<'c> Group<'c> {
    /// `coins` is not empty.
    fn of(coins: &'c [Priced<'c>], partial: bool) -> Self {
        let mut group = Self {
            coins,
            totals: Totals::default(),
            address_type: coins[0].address_type,
            depth: u32::MAX,
            from_me: true,
            ancestors: 0,
            cluster: 0,
            partial,
        };
        for Priced { coin, totals, chain, .. } in coins {
            group.totals = group.totals + *totals;
            group.depth = group.depth.min(coin.depth);
            group.from_me &= coin.from_me;
            group.ancestors += chain.ancestors;
            group.cluster = group.cluster.max(chain.cluster);
        }
        group
    }
}

/// Groups the coins, and reorders them for that.
pub(super) fn groups<'c>(coins: &'c mut [Priced<'_>], by_script: bool) -> Vec<Group<'c>> {
    if !by_script {
        return coins.chunks(1).map(|coin| Group::of(coin, false)).collect();
    }
    coins.sort_by_key(|priced| &priced.coin.output.script_pubkey);
    let mut groups = Vec::new();
    for of_script in coins.chunk_by(|a, b| a.coin.output.script_pubkey == b.coin.output.script_pubkey) {
        let count = of_script.len().div_ceil(MAX_GROUP_COINS);
        let chunks = of_script.chunks(MAX_GROUP_COINS).enumerate();
        groups.extend(chunks.map(|(at, coins)| Group::of(coins, at > 0 && at + 1 == count)));
    }
    groups
}
