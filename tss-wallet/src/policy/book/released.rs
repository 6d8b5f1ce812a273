//! The reservations for which a partial signature was released, indexed so that judging a request does not visit all of them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Unbounded};

use bitcoin::OutPoint;

use super::{RequestId, Reservation};

#[derive(Debug, Clone, Default)]
pub(super) struct Released {
    all: BTreeMap<RequestId, Reservation>,
    by_time: BTreeSet<(u64, RequestId)>,
    by_coin: HashMap<OutPoint, Vec<RequestId>>,
    /// The reservations that have had a coin in common with another, by block time.
    conflicting: BTreeSet<(u64, RequestId)>,
    /// The outflows at each block time, in satoshi.
    outflows: BTreeMap<u64, u128>,
    /// The number of inputs of all reservations.
    coins: usize,
}

/// The indexes follow from the reservations.
impl PartialEq for Released {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for Released {}

impl Released {
    pub fn get(&self, request: &RequestId) -> Option<&Reservation> {
        self.all.get(request)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn coins(&self) -> usize {
        self.coins
    }

    /// Adds a reservation, or replaces that of the same request.
    pub fn insert(&mut self, request: RequestId, reservation: Reservation) {
        self.remove(&request);
        let time = reservation.block_time;
        let rivals = self.spending(&reservation.inputs).filter_map(|rival| Some((self.get(&rival)?.block_time, rival)));
        let rivals: Vec<_> = rivals.collect();
        if !rivals.is_empty() {
            self.conflicting.extend(rivals.into_iter().chain([(time, request)]));
        }
        for coin in &reservation.inputs {
            self.by_coin.entry(*coin).or_default().push(request);
        }
        self.by_time.insert((time, request));
        *self.outflows.entry(time).or_default() += u128::from(reservation.outflow.to_sat());
        self.coins += reservation.inputs.len();
        self.all.insert(request, reservation);
    }

    fn remove(&mut self, request: &RequestId) {
        let Some(reservation) = self.all.remove(request) else { return };
        let time = reservation.block_time;
        for coin in &reservation.inputs {
            let Some(spenders) = self.by_coin.get_mut(coin) else { continue };
            spenders.retain(|spender| spender != request);
            if spenders.is_empty() {
                self.by_coin.remove(coin);
            }
        }
        self.by_time.remove(&(time, *request));
        self.conflicting.remove(&(time, *request));
        let left = self.outflows.remove(&time).unwrap_or(0) - u128::from(reservation.outflow.to_sat());
        if left > 0 {
            self.outflows.insert(time, left);
        }
        self.coins -= reservation.inputs.len();
    }

    /// Removes the reservations from before a block time, and returns their requests.
    pub fn forget_before(&mut self, block_time: u64) -> Vec<RequestId> {
        let old: Vec<RequestId> = self.by_time.range(..(block_time, [0; 32])).map(|(_, request)| *request).collect();
        old.iter().for_each(|request| self.remove(request));
        old
    }

    /// The requests that spend these coins, once for each coin.
    pub fn spending<'a>(&'a self, coins: &'a [OutPoint]) -> impl Iterator<Item = RequestId> + 'a {
        coins.iter().filter_map(|coin| self.by_coin.get(coin)).flatten().copied()
    }

    /// The requests after a block time that may have a coin in common with another.
    pub fn conflicting_after(&self, block_time: u64) -> impl Iterator<Item = RequestId> + '_ {
        self.conflicting.range((Excluded((block_time, [u8::MAX; 32])), Unbounded)).map(|(_, request)| *request)
    }

    /// The reservations after a block time, oldest first.
    pub fn after(&self, block_time: u64) -> impl Iterator<Item = (RequestId, &Reservation)> {
        let recent = self.by_time.range((Excluded((block_time, [u8::MAX; 32])), Unbounded));
        recent.filter_map(|(_, request)| Some((*request, self.get(request)?)))
    }

    /// The sum of all outflows after a block time, in satoshi.
    pub fn outflow_after(&self, block_time: u64) -> u128 {
        self.outflows.range((Excluded(block_time), Unbounded)).map(|(_, sum)| sum).sum()
    }
}
