//! Chooses coins by Core's waste metric (ADR 6).
//!
//! Coins are taken in [tiers] and, where that is possible, from one address type alone. The [search] offers several selections from
//! each set of [groups], and the one of least waste wins. Source: Core's `AutomaticCoinSelection`.

mod groups;
mod search;
mod tiers;

use bitcoin::OutPoint;
use rand::{Rng, RngCore};

pub(super) use self::groups::Priced;
use self::groups::{Group, groups};
use self::search::{Limits, Pool, Subset};
use self::tiers::{Tier, tiers};
use super::mempool::ChainLimits;
use super::{Preferences, SpendParams, sats};
use crate::wallet::keychain::AddressType;

/// The least change worth having, and the most that is aimed at: Core's `CHANGE_LOWER` and `CHANGE_UPPER`.
const CHANGE_LOWER_SAT: i64 = 50_000;
const CHANGE_UPPER_SAT: i64 = 1_000_000;
/// Attempts to consolidate while fees are low. With fewer, payments consolidate less than Core's.
const FILLS: usize = 3;

/// What a selection must reach.
#[derive(Debug, Clone, Copy)]
pub(super) struct Aim {
    /// Effective value to reach (value, where recipients pay the fee).
    pub target: i64,
    /// Whether recipients pay the fee.
    pub subtract_fee: bool,
    /// The fee of the change output, and that of spending it at the discard rate.
    pub change_fee: i64,
    pub change_spend_fee: i64,
    pub min_viable_change: i64,
    /// The change to aim at, if there is any.
    pub wanted_change: i64,
    /// Weight that inputs may have beside the other parts, change not counted. May be negative.
    pub max_input_weight: i64,
    pub change_weight: i64,
    /// The same where an unconfirmed coin of version 3 is spent.
    pub max_child_weight: Option<i64>,
}

/// A random amount of change near the payment's size, so that the amounts do not show which output is the change.
pub(super) fn wanted_change(payment: i64, rng: &mut dyn RngCore) -> i64 {
    rng.gen_range(CHANGE_LOWER_SAT..=payment.saturating_mul(2).clamp(CHANGE_LOWER_SAT, CHANGE_UPPER_SAT))
}

impl Aim {
    /// What the excess of a selection becomes: change, or nothing when it is too small for it.
    pub fn change_of(&self, excess: i64) -> i64 {
        let change = if self.subtract_fee { excess } else { excess - self.change_fee };
        if change < self.min_viable_change { 0 } else { change }
    }

    fn with_change(&self, change: i64) -> i64 {
        self.target + self.change_fee + change
    }

    /// Core's waste, but spending the change counts twice: change also links this payment to the next.
    fn score(&self, subset: &Subset, discount: i64) -> i64 {
        let excess = subset.totals.worth - self.target + if self.subtract_fee { 0 } else { discount };
        let rest = if self.change_of(excess) > 0 { self.change_fee + 2 * self.change_spend_fee } else { excess };
        subset.totals.waste - discount + rest
    }

    /// The most that a selection without change may overpay. Recipients who pay the fee would get it, so they need an exact match.
    fn max_excess(&self) -> i64 {
        if self.subtract_fee { 0 } else { self.change_fee + self.change_spend_fee }
    }
}

/// What was chosen.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub outpoints: Vec<OutPoint>,
    /// What its coins count too much for ancestors they share.
    pub discount: i64,
    score: i64,
    is_mixed: bool,
}

/// Why no coins were chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoSelection {
    NotEnough,
    NoRoomForInputs,
    NoRoomForChange,
    TooHeavy,
    /// Only chains too long for the mempool are left.
    LongChains,
    EnormousCluster,
}

/// One run of coin selection.
pub(super) struct Selector<'a> {
    pub params: &'a SpendParams,
    pub preferences: &'a Preferences,
    pub aim: Aim,
    /// `-spendzeroconfchange`.
    pub zero_conf_change: bool,
    /// Spend all coins of a script together.
    pub by_script: bool,
}

impl Selector<'_> {
    /// Chooses from the first tier that can pay.
    pub fn choose<'c>(
        &self,
        coins: impl Iterator<Item = Priced<'c>>,
        rng: &mut dyn RngCore,
    ) -> Result<Choice, NoSelection> {
        let mut coins: Vec<Priced<'_>> = coins.filter(|coin| coin.worth() > 0).collect();
        let groups = groups(&mut coins, self.by_script);
        let tiers = tiers(self.params.chain_limits, self.zero_conf_change, self.params.include_unsafe);
        refuse_long_chains(&groups, self.aim.target, &tiers, self.params.chain_limits)?;
        let mut refusal = None;
        for tier in tiers {
            let child = self.aim.max_child_weight.filter(|_| tier.admits_unconfirmed());
            let aim = Aim { max_input_weight: child.unwrap_or(self.aim.max_input_weight), ..self.aim };
            let admitted: Vec<&Group<'_>> = groups.iter().filter(|group| tier.admits(group)).collect();
            match self.best_of(&admitted, tier.mixed, &aim, rng) {
                Ok(best) => return Ok(self.preferred(&admitted, &best, &aim, rng).unwrap_or(best)),
                Err(NoSelection::NotEnough) => {}
                Err(reason) => _ = refusal.get_or_insert(reason),
            }
        }
        Err(refusal.unwrap_or(NoSelection::NotEnough))
    }

    /// A selection from this member's part of the coins, if it wastes no more than `best` or has no more inputs.
    fn preferred(&self, groups: &[&Group<'_>], best: &Choice, aim: &Aim, rng: &mut dyn RngCore) -> Option<Choice> {
        let part = self.preferences.part?;
        let own: Vec<&Group<'_>> =
            groups.iter().copied().filter(|group| part.contains(&group.coins[0].coin.outpoint)).collect();
        // Address types are mixed no sooner than without a preference.
        let own = self.best_of(&own, best.is_mixed, aim, rng).ok()?;
        (own.score <= best.score || own.outpoints.len() <= best.outpoints.len()).then_some(own)
    }

    fn best_of(
        &self,
        groups: &[&Group<'_>],
        may_mix: bool,
        aim: &Aim,
        rng: &mut dyn RngCore,
    ) -> Result<Choice, NoSelection> {
        let pool = |kind: Option<AddressType>| {
            let of_kind =
                groups.iter().enumerate().filter(|(_, group)| kind.is_none_or(|kind| group.address_type == kind));
            let of_kind = of_kind.map(|(id, group)| (id, group.totals));
            // Summing first spares the sorting.
            (of_kind.clone().map(|(_, totals)| totals.worth).sum::<i64>() >= aim.target).then(|| Pool::new(of_kind))
        };
        let by_type: Vec<Pool> = AddressType::ALL.into_iter().filter_map(|kind| pool(Some(kind))).collect();
        match self.best_in(&by_type, groups, aim, rng) {
            Err(_) if may_mix => {
                let best = self.best_in(pool(None).as_slice(), groups, aim, rng)?;
                Ok(Choice { is_mixed: true, ..best })
            }
            other => other,
        }
    }

    /// The best selection from any one of the pools, each of which reaches the target.
    fn best_in(
        &self,
        pools: &[Pool],
        groups: &[&Group<'_>],
        aim: &Aim,
        rng: &mut dyn RngCore,
    ) -> Result<Choice, NoSelection> {
        let unlimited = Limits { weight: aim.max_input_weight - aim.change_weight, ecdsa_inputs: i64::MAX };
        let cheapest: Vec<Vec<Subset>> = pools.iter().map(|pool| cheapest(pool, aim, unlimited)).collect();
        let needed = cheapest.iter().flatten().map(|subset| subset.totals.ecdsa_inputs).min();
        let most = needed.zip(self.preferences.max_extra_ecdsa_inputs).map(|(needed, extra)| needed + i64::from(extra));
        let limits = Limits { ecdsa_inputs: most.unwrap_or(i64::MAX), ..unlimited };

        let mut contest = Contest { params: self.params, groups, aim, best: None, is_cluster_enormous: false };
        for (pool, cheapest) in pools.iter().zip(cheapest) {
            // The cheapest come first: of equal selections the first stays, and it leaves large coins whole.
            let mut found: Vec<Subset> = cheapest.into_iter().filter(|subset| limits.allow(subset.totals)).collect();
            found.extend(pool.random_draw(aim.with_change(CHANGE_LOWER_SAT), limits, rng));
            if pool.rewards_inputs() {
                found.extend(
                    (0..FILLS).filter_map(|_| pool.random_fill(aim.with_change(aim.wanted_change), limits, rng)),
                );
            }
            found.iter().for_each(|subset| contest.enter(pool, subset));
        }
        let limits = Limits { weight: aim.max_input_weight, ..limits };
        for pool in pools {
            let to_beat = contest.best.as_ref().map_or(i64::MAX, |best| best.score);
            if let Some(subset) = pool.without_change(aim.target, aim.max_excess(), limits, to_beat) {
                contest.enter(pool, &subset);
            }
        }
        contest.best.ok_or(match aim.max_input_weight {
            _ if pools.is_empty() => NoSelection::NotEnough,
            _ if contest.is_cluster_enormous => NoSelection::EnormousCluster,
            ..=0 => NoSelection::NoRoomForInputs,
            room if room < aim.change_weight => NoSelection::NoRoomForChange,
            _ => NoSelection::TooHeavy,
        })
    }
}

/// The cheapest selection that leaves the wanted change, and one that leaves less if it may spare an input. Failing both, those
/// that leave little or none.
fn cheapest(pool: &Pool, aim: &Aim, limits: Limits) -> Vec<Subset> {
    let leaving = |change| pool.cheapest(aim.with_change(change), limits);
    let mut found = Vec::from_iter(leaving(aim.wanted_change));
    if found.first().is_none_or(|wanted| pool.ids(wanted).count() > 1) {
        found.extend(leaving(CHANGE_LOWER_SAT));
    }
    if found.is_empty() {
        found.extend([leaving(aim.min_viable_change), pool.cheapest(aim.target, limits)].into_iter().flatten());
    }
    found
}

/// Keeps the best of the selections that it is shown.
struct Contest<'a> {
    params: &'a SpendParams,
    groups: &'a [&'a Group<'a>],
    aim: &'a Aim,
    best: Option<Choice>,
    is_cluster_enormous: bool,
}

impl Contest<'_> {
    fn enter(&mut self, pool: &Pool, subset: &Subset) {
        let coins: Vec<&Priced<'_>> = pool.ids(subset).flat_map(|id| self.groups[id].coins).collect();
        let Some(discount) = self.discount(&coins) else {
            self.is_cluster_enormous = true;
            return;
        };
        let score = self.aim.score(subset, discount);
        if self.best.as_ref().is_none_or(|best| (score, coins.len()) < (best.score, best.outpoints.len())) {
            let outpoints = coins.iter().map(|priced| priced.coin.outpoint).collect();
            self.best = Some(Choice { outpoints, discount, score, is_mixed: false });
        }
    }

    /// What the coins count too much for ancestors that they share. `None` if the mempool cannot tell.
    fn discount(&self, coins: &[&Priced<'_>]) -> Option<i64> {
        let apart: i64 = coins.iter().map(|priced| priced.bump).sum();
        if apart == 0 {
            return Some(0);
        }
        let unconfirmed: Vec<OutPoint> =
            coins.iter().filter(|priced| priced.coin.depth == 0).map(|priced| priced.coin.outpoint).collect();
        let together = self.params.mempool.combined_bump_fee(&unconfirmed, self.params.fee_rate)?;
        Some((apart - sats(together)).max(0))
    }
}

/// Groups that no tier admits do not count; where those in long chains would have sufficed, that is the reason.
fn refuse_long_chains(
    groups: &[Group<'_>],
    target: i64,
    tiers: &[Tier],
    limits: ChainLimits,
) -> Result<(), NoSelection> {
    let (mut left, mut long) = (0, 0);
    for group in groups {
        if tiers.iter().any(|tier| tier.admits(group)) {
            left += group.totals.worth;
        } else if group.ancestors >= limits.ancestors.max(1) || group.cluster >= limits.descendants.max(1) {
            long += group.totals.worth;
        }
    }
    if left >= target {
        Ok(())
    } else if left + long > target {
        Err(NoSelection::LongChains)
    } else {
        Err(NoSelection::NotEnough)
    }
}
