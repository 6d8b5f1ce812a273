//! The searches against a trial of every subset.

#![allow(clippy::unwrap_used)]

use rand::SeedableRng;
use rand_chacha::ChaCha20Rng;

use super::*;

const OPEN: Limits = Limits { weight: 400_000, ecdsa_inputs: i64::MAX };

fn coin(worth: i64, vbytes: i64, rate: i64) -> Totals {
    Totals { worth, waste: vbytes * (rate - 10), weight: vbytes * 4, ecdsa_inputs: i64::from(vbytes != 58) }
}

/// The subsets that reach `target` and have no coin to spare, which are the ones that a search visits.
fn minimal_subsets(coins: &[Totals], target: i64) -> impl Iterator<Item = Totals> {
    (1..1_u32 << coins.len()).filter_map(move |mask| {
        let taken = coins.iter().enumerate().filter(|(at, _)| mask >> at & 1 == 1).map(|(_, coin)| *coin);
        let sum = taken.clone().fold(Totals::default(), Totals::add);
        (sum.worth >= target && sum.worth - taken.map(|coin| coin.worth).min()? < target).then_some(sum)
    })
}

#[test]
fn searches_find_the_best_of_all_subsets() {
    let mut matches = 0;
    for seed in 0..400 {
        let rng = &mut ChaCha20Rng::seed_from_u64(seed);
        let rate = [1, 10, 12, 50][rng.gen_range(0..4)];
        let mut draw = || coin(rng.gen_range(1..40) * 250, [58, 68, 91, 148][rng.gen_range(0..4)], rate);
        let coins: Vec<Totals> = (0..10).map(|_| draw()).collect();
        let (target, max_excess) = (rng.gen_range(1..30_000), rng.gen_range(0..600));
        let limits = Limits { weight: rng.gen_range(300..4_000), ecdsa_inputs: rng.gen_range(1..10) };
        let pool = Pool::new(coins.iter().copied().enumerate());
        let allowed: Vec<Totals> = minimal_subsets(&coins, target).filter(|sum| limits.allow(*sum)).collect();

        let waste = |sum: &Totals| sum.waste + sum.worth - target;
        let exact = pool.without_change(target, max_excess, limits, i64::MAX);
        let best = allowed.iter().filter(|sum| sum.worth <= target + max_excess).map(waste).min();
        assert_eq!(exact.as_ref().map(|found| waste(&found.totals)), best, "seed {seed}");
        matches += usize::from(best.is_some());

        let cheapest = pool.cheapest(target, limits);
        let least = allowed.iter().map(|sum| sum.weight).min();
        assert_eq!(cheapest.as_ref().map(|found| found.totals.weight), least, "seed {seed}");

        let random = [pool.random_draw(target, limits, rng), pool.random_fill(target, limits, rng)];
        for found in [exact, cheapest].into_iter().chain(random).flatten() {
            let ids: HashSet<usize> = pool.ids(&found).collect();
            assert_eq!(ids.iter().fold(Totals::default(), |sum, id| sum + coins[*id]), found.totals, "seed {seed}");
            assert!(found.totals.worth >= target && limits.allow(found.totals), "seed {seed}");
        }
    }
    assert!(matches > 100, "only {matches} trials had a selection without change");
}

#[test]
fn a_pair_is_found_among_many_coins() {
    // No coin alone reaches the target, and only the one odd coin makes its sum odd.
    let even = (1..=100_000).map(|step| coin(step * 2_000, 68, 12));
    let pool = Pool::new(even.chain([coin(150_000_001, 68, 12)]).enumerate());
    let found = pool.without_change(340_000_001, 0, OPEN, 3 * 136).unwrap();
    assert_eq!((found.totals.worth, found.positions.len()), (340_000_001, 2));
}

#[test]
fn equal_coins_are_tried_once() {
    let coins = [coin(5_000, 68, 1); 2_000].into_iter().chain([coin(4_999, 68, 1); 40]);
    let pool = Pool::new(coins.enumerate());
    assert_eq!(pool.without_change(500_000 - 40, 0, OPEN, i64::MAX).unwrap().positions.len(), 100);
}
