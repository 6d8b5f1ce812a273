//! Coins of payments that are being made, as this member knows them as coordinator or signer.
//!
//! Keeps two coordinators from choosing one coin at the same moment: any two sets of t signers share a member, and
//! that one refuses the second. A courtesy among honest members, in memory alone; what is in the mempool or in a block
//! is the wallet's affair. Coins that a caller chose are not kept from it. Nor does a member that takes coins and pays nothing
//! keep them from the others: whoever has been refused for longer than a payment takes gets them.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bitcoin::{OutPoint, Txid};
use tss_wallet::MemberId;

use super::participant;

/// How long a coin stays taken while its payment is being signed: as long as any coordinator may try.
const WHILE_SIGNING: Duration = participant::MAX_PATIENCE;
/// How long after the signature: by then the payment is in every member's mempool. Whoever withholds it can make others
/// wait so long twice, at their coordinator and at a signer, which has to be less than a payment may take.
const AFTER_SIGNING: Duration = Duration::from_secs(4);
/// How long a member is refused coins of payments that others make, with more for each of their coins, and at most. A signed
/// one has the first of these once more, to be sent.
const PATIENCE: Duration = Duration::from_secs(2);
const PATIENCE_PER_COIN: Duration = Duration::from_millis(30);
const MAX_PATIENCE: Duration = Duration::from_secs(6);
/// Whoever has not asked again for so long waits no more.
const STILL_WAITS: Duration = Duration::from_secs(3);
/// Coins kept in mind; more are signed for without a note.
const MAX_COINS: usize = 50_000;

struct Taken {
    by: MemberId,
    txid: Txid,
    until: Instant,
    /// Attempts at the payment that are under way.
    attempts: u32,
    signed: bool,
}

/// A member that was refused, whichever coins it asked for.
struct Wait {
    since: Instant,
    last: Instant,
}

/// The coins of one wallet that are being spent.
#[derive(Default)]
pub struct CoinClaims {
    taken: HashMap<OutPoint, Taken>,
    waits: HashMap<MemberId, Wait>,
}

impl CoinClaims {
    /// Takes all coins of a payment, or none: the position of the first that another coordinator has taken.
    pub fn take(&mut self, by: MemberId, txid: Txid, coins: &[OutPoint], now: Instant) -> Result<(), usize> {
        self.taken.retain(|_, taken| taken.until > now);
        self.waits.retain(|_, wait| now.saturating_duration_since(wait.last) < STILL_WAITS);
        let others = |coin: &OutPoint| self.taken.get(coin).filter(|taken| taken.by != by);
        if let Some(position) = coins.iter().position(|coin| others(coin).is_some()) {
            let payments: HashSet<Txid> = coins.iter().filter_map(others).map(|taken| taken.txid).collect();
            let patience = self.patience(&payments);
            let wait = self.waits.entry(by).or_insert(Wait { since: now, last: now });
            wait.last = now;
            if now.saturating_duration_since(wait.since) < patience {
                return Err(position);
            }
        }
        self.waits.remove(&by);
        if self.taken.len().saturating_add(coins.len()) <= MAX_COINS {
            for coin in coins {
                let known = self.taken.get(coin).filter(|taken| taken.txid == txid);
                let (attempts, signed) = known.map_or((0, false), |taken| (taken.attempts, taken.signed));
                let taken =
                    Taken { by, txid, until: now + WHILE_SIGNING, attempts: attempts.saturating_add(1), signed };
                self.taken.insert(*coin, taken);
            }
        }
        Ok(())
    }

    /// How long others wait for the slowest of these payments.
    fn patience(&self, payments: &HashSet<Txid>) -> Duration {
        let mut of_each: HashMap<Txid, (Duration, bool)> = HashMap::new();
        for taken in self.taken.values().filter(|taken| payments.contains(&taken.txid)) {
            let (patience, signed) = of_each.entry(taken.txid).or_insert((PATIENCE, false));
            *patience = (*patience + PATIENCE_PER_COIN).min(MAX_PATIENCE);
            *signed |= taken.signed;
        }
        let in_all = |(patience, signed)| if signed { patience + PATIENCE } else { patience };
        of_each.into_values().map(in_all).max().unwrap_or_default()
    }

    /// An attempt has ended with the payment signed.
    pub fn signed(&mut self, txid: &Txid, now: Instant) {
        for taken in self.taken.values_mut().filter(|taken| taken.txid == *txid) {
            taken.until = now + AFTER_SIGNING;
            taken.attempts = taken.attempts.saturating_sub(1);
            taken.signed = true;
        }
    }

    /// An attempt has ended without: after the last one the coins are free, unless another one signed.
    pub fn free(&mut self, txid: &Txid) {
        self.taken.retain(|_, taken| {
            if taken.txid == *txid {
                taken.attempts = taken.attempts.saturating_sub(1);
            }
            taken.txid != *txid || taken.attempts > 0 || taken.signed
        });
    }
}

/// The coins of a payment that is being signed: free again at the end, unless it was signed.
pub struct TakenCoins {
    coins: Arc<Mutex<CoinClaims>>,
    txid: Txid,
    signed: bool,
}

impl TakenCoins {
    /// Takes all coins, or none: the position of the first that another coordinator has taken.
    pub fn take(coins: &Arc<Mutex<CoinClaims>>, by: MemberId, txid: Txid, inputs: &[OutPoint]) -> Result<Self, usize> {
        locked(coins).take(by, txid, inputs, Instant::now())?;
        Ok(Self { coins: Arc::clone(coins), txid, signed: false })
    }

    pub fn signed(&mut self) {
        self.signed = true;
    }
}

impl Drop for TakenCoins {
    fn drop(&mut self) {
        let mut coins = locked(&self.coins);
        if self.signed { coins.signed(&self.txid, Instant::now()) } else { coins.free(&self.txid) }
    }
}

fn locked(coins: &Mutex<CoinClaims>) -> MutexGuard<'_, CoinClaims> {
    coins.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use bitcoin::hashes::Hash;

    fn txid(number: u8) -> Txid {
        Txid::from_byte_array([number; 32])
    }

    fn coin(number: u8) -> OutPoint {
        OutPoint::new(txid(number), 0)
    }

    const ONE: MemberId = MemberId([1; 32]);
    const TWO: MemberId = MemberId([2; 32]);

    #[test]
    fn a_coin_is_taken_by_one_coordinator_at_a_time() {
        let now = Instant::now();
        let mut coins = CoinClaims::default();
        coins.take(ONE, txid(10), &[coin(1), coin(2)], now).unwrap();
        assert_eq!(coins.take(TWO, txid(11), &[coin(3), coin(2)], now), Err(1));
        coins.take(TWO, txid(11), &[coin(3)], now).unwrap();
        // The same payment by another is another caller's.
        assert_eq!(coins.take(TWO, txid(10), &[coin(1)], now), Err(0));
        // The next attempt, with other outputs or the same.
        coins.take(ONE, txid(10), &[coin(1), coin(2)], now).unwrap();
        coins.take(ONE, txid(12), &[coin(1)], now).unwrap();
    }

    #[test]
    fn an_attempt_that_fails_beside_one_that_signed_frees_nothing() {
        let now = Instant::now();
        let mut coins = CoinClaims::default();
        for _ in 0..3 {
            coins.take(ONE, txid(10), &[coin(1)], now).unwrap();
        }
        coins.free(&txid(10));
        assert_eq!(coins.take(TWO, txid(11), &[coin(1)], now), Err(0), "two attempts are under way");
        coins.signed(&txid(10), now);
        coins.free(&txid(10));
        assert_eq!(coins.take(TWO, txid(11), &[coin(1)], now), Err(0), "one of them signed");
        coins.take(TWO, txid(11), &[coin(1)], now + AFTER_SIGNING).unwrap();
    }

    #[test]
    fn a_coin_is_free_again_after_a_failure_or_a_while() {
        let now = Instant::now();
        let mut coins = CoinClaims::default();
        coins.take(ONE, txid(10), &[coin(1)], now).unwrap();
        coins.free(&txid(10));
        coins.take(TWO, txid(11), &[coin(1)], now).unwrap();
        coins.signed(&txid(11), now);
        assert_eq!(coins.take(ONE, txid(10), &[coin(1)], now + AFTER_SIGNING / 2), Err(0));
        coins.take(ONE, txid(10), &[coin(1)], now + AFTER_SIGNING).unwrap();
        assert_eq!(coins.take(TWO, txid(11), &[coin(1)], now + AFTER_SIGNING), Err(0));
        coins.take(TWO, txid(11), &[coin(1)], now + AFTER_SIGNING + WHILE_SIGNING).unwrap();
    }

    #[test]
    fn a_payment_that_is_signed_again_and_again_has_time_to_be_sent_and_no_more() {
        let start = Instant::now();
        let mut coins = CoinClaims::default();
        let patience = 2 * PATIENCE + PATIENCE_PER_COIN;
        for waited in [Duration::ZERO, PATIENCE, patience - Duration::from_millis(1)] {
            coins.take(ONE, txid(10), &[coin(1)], start + waited).unwrap();
            coins.signed(&txid(10), start + waited);
            assert_eq!(coins.take(TWO, txid(11), &[coin(1)], start + waited), Err(0), "{waited:?}");
        }
        coins.take(TWO, txid(11), &[coin(1)], start + patience).unwrap();
    }

    #[test]
    fn whoever_takes_coins_again_and_again_and_pays_nothing_keeps_them_from_nobody() {
        let start = Instant::now();
        let mut coins = CoinClaims::default();
        let patience = PATIENCE + 2 * PATIENCE_PER_COIN;
        for second in 0..2 {
            let now = start + Duration::from_secs(second);
            coins.take(ONE, txid(10), &[coin(1), coin(2)], now).unwrap();
            assert_eq!(coins.take(TWO, txid(11), &[coin(1 + second as u8)], now), Err(0), "{second}");
        }
        assert_eq!(coins.take(TWO, txid(11), &[coin(1)], start + patience - Duration::from_millis(1)), Err(0));
        coins.take(TWO, txid(11), &[coin(1)], start + patience).unwrap();
        assert_eq!(coins.take(ONE, txid(10), &[coin(1)], start + patience), Err(0), "now it is the other one's turn");
        // One that gave up begins to wait anew.
        let later = start + patience + STILL_WAITS;
        assert_eq!(coins.take(ONE, txid(10), &[coin(1)], later), Err(0));
    }
}
