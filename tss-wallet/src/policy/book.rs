//! What this member has agreed to sign: the memory behind rolling limits and behind "not for other recipients".
//!
//! A reservation is made when a request is allowed, not when it is broadcast. Until this member's share leaves it is held
//! for the attempts at the request, against further ones of the same coordinator alone: nobody holds up others by asking.
//! Once a share leaves it stays; its owner has stored it by then. Conflicting spends of one coin count once, at their
//! largest.

use std::collections::{BTreeMap, HashMap};

use bitcoin::{Amount, OutPoint, ScriptBuf};
use serde::{Deserialize, Serialize};

use super::{BLOCK_TIME, FEE, Facts, Limit, Spend, Subject, saturating};
use crate::ids::{MemberId, tagged_hash};

/// One request that was allowed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub inputs: Vec<OutPoint>,
    /// Payments and fee.
    #[serde(with = "bitcoin::amount::serde::as_sat")]
    pub outflow: Amount,
    /// Hash of whom it pays how much.
    pub recipients: [u8; 32],
    /// Median time past of the tip when it was allowed.
    pub block_time: u64,
    /// What was signed is not this transaction alone, so a coin in common excludes no other spend.
    pub is_loose: bool,
}

impl Reservation {
    /// Of a request; none for a message, and where a figure is not known: then [`super::Policy::judge`] has refused it.
    pub fn of(facts: &Facts) -> Option<Self> {
        match &facts.subject {
            Subject::Transaction(spend) => Self::of_spend(facts, spend).ok(),
            Subject::Message => None,
        }
    }

    /// The error names what is not known.
    pub(super) fn of_spend(facts: &Facts, spend: &Spend) -> Result<Self, &'static str> {
        Ok(Self {
            inputs: spend.inputs.clone(),
            outflow: spend.outflow().ok_or(FEE)?,
            recipients: recipients_hash(&spend.recipients),
            block_time: facts.block_time.ok_or(BLOCK_TIME)?,
            is_loose: spend.is_loose,
        })
    }
}

/// The same for the same payments in another order.
fn recipients_hash(recipients: &[(ScriptBuf, Amount)]) -> [u8; 32] {
    let mut rows: Vec<Vec<u8>> = recipients
        .iter()
        .map(|(script, amount)| [amount.to_sat().to_be_bytes().as_slice(), script.as_bytes()].concat())
        .collect();
    rows.sort_unstable();
    let rows: Vec<&[u8]> = rows.iter().map(Vec::as_slice).collect();
    tagged_hash("keyless/policy/recipients", &rows)
}

/// Attempts at a request from which no share has left.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Held {
    by: MemberId,
    attempts: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    reservation: Reservation,
    /// None once a share has left.
    held: Option<Held>,
}

/// All reservations of one wallet that still matter, by request id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SpendBook {
    entries: BTreeMap<[u8; 32], Entry>,
}

impl SpendBook {
    /// A share leaves: this stays, and counts whoever asks.
    pub fn insert(&mut self, request: [u8; 32], reservation: Reservation) {
        self.entries.insert(request, Entry { reservation, held: None });
    }

    /// An attempt at a request begins. What a share has left for stays as it is.
    pub fn hold(&mut self, request: [u8; 32], reservation: Reservation, by: MemberId) {
        match self.entries.get_mut(&request).map(|entry| &mut entry.held) {
            Some(None) => {}
            Some(Some(held)) => *held = Held { by, attempts: held.attempts.saturating_add(1) },
            None => {
                self.entries.insert(request, Entry { reservation, held: Some(Held { by, attempts: 1 }) });
            }
        }
    }

    /// An attempt has ended: after the last one nothing is reserved, unless a share has left.
    pub fn let_go(&mut self, request: &[u8; 32]) {
        let Some(Entry { held: Some(held), .. }) = self.entries.get_mut(request) else { return };
        held.attempts = held.attempts.saturating_sub(1);
        if held.attempts == 0 {
            self.entries.remove(request);
        }
    }

    /// What is to be remembered of a request: with the coins that were signed for under its name before, and at least what it
    /// took then. Another time less may be known of a coin.
    pub fn with_known(&self, request: &[u8; 32], mut reservation: Reservation) -> Reservation {
        let Some(known) = self.get(request) else { return reservation };
        let more = known.inputs.iter().filter(|coin| !reservation.inputs.contains(coin)).copied();
        let more: Vec<OutPoint> = more.collect();
        reservation.inputs.extend(more);
        reservation.outflow = reservation.outflow.max(known.outflow);
        reservation
    }

    pub fn get(&self, request: &[u8; 32]) -> Option<&Reservation> {
        self.entries.get(request).map(|entry| &entry.reservation)
    }

    /// Whether a share has left for this request.
    pub fn has_left(&self, request: &[u8; 32]) -> bool {
        self.entries.get(request).is_some_and(|entry| entry.held.is_none())
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Forgets what was allowed before a time; gives the requests that are gone.
    pub fn forget_before(&mut self, block_time: u64) -> Vec<[u8; 32]> {
        let old: Vec<[u8; 32]> = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.reservation.block_time < block_time)
            .map(|(request, _)| *request)
            .collect();
        for request in &old {
            self.entries.remove(request);
        }
        old
    }

    /// What other requests have reserved that counts for this one.
    fn beside<'a>(&'a self, facts: &'a Facts) -> impl Iterator<Item = &'a Reservation> {
        let counts = move |entry: &Entry| entry.held.as_ref().is_none_or(|held| held.by == facts.coordinator);
        let others = self.entries.iter().filter(move |(request, entry)| **request != facts.request && counts(entry));
        others.map(|(_, entry)| &entry.reservation)
    }

    /// How many coins other requests were signed for, each as often as it was.
    pub(super) fn coins_beside(&self, facts: &Facts) -> usize {
        self.beside(facts).map(|other| other.inputs.len()).sum()
    }

    /// A coin of this spend that another request signed for other recipients. Change alone is for nobody, unless others can
    /// still put outputs in its place.
    pub(super) fn signed_for_others(&self, facts: &Facts, spend: &Spend) -> Option<OutPoint> {
        let (recipients, nobody) = (recipients_hash(&spend.recipients), recipients_hash(&[]));
        let pays = |recipients: [u8; 32], is_loose: bool| is_loose || recipients != nobody;
        if !pays(recipients, spend.is_loose) {
            return None;
        }
        self.beside(facts)
            .filter(|other| other.recipients != recipients && pays(other.recipients, other.is_loose))
            .find_map(|other| spend.inputs.iter().find(|input| other.inputs.contains(input)).copied())
    }

    /// The coin of this spend that most other requests were signed for, and how many.
    pub(super) fn most_signed(&self, facts: &Facts, spend: &Spend) -> Option<(OutPoint, usize)> {
        let mut times: HashMap<&OutPoint, usize> = spend.inputs.iter().map(|input| (input, 0)).collect();
        for coin in self.beside(facts).flat_map(|other| &other.inputs) {
            if let Some(times) = times.get_mut(coin) {
                *times += 1;
            }
        }
        times.into_iter().max_by_key(|(coin, times)| (*times, **coin)).map(|(coin, times)| (*coin, times))
    }

    /// What leaves within the limit's window, this request included; the error names what is not known.
    pub(super) fn total_with(&self, facts: &Facts, spend: &Spend, limit: &Limit) -> Result<Amount, &'static str> {
        let now = facts.block_time.ok_or(BLOCK_TIME)?;
        let outflow = spend.outflow().ok_or(FEE)?;
        let since = now.saturating_sub(limit.window_seconds);
        let before = self
            .beside(facts)
            .filter(|other| other.block_time > since)
            .map(|other| (binding(&other.inputs, other.is_loose), other.outflow));
        let this = (binding(&spend.inputs, spend.is_loose), outflow);
        Ok(total_of(std::iter::once(this).chain(before)))
    }
}

/// Coins that a spend excludes others by.
const fn binding(inputs: &[OutPoint], is_loose: bool) -> &[OutPoint] {
    if is_loose { &[] } else { inputs }
}

/// The most that can confirm. Spends that all share one coin exclude each other, so each such group counts its largest;
/// every spend is in one group, which makes the sum an upper bound whatever else conflicts.
fn total_of<'a>(spends: impl Iterator<Item = (&'a [OutPoint], Amount)>) -> Amount {
    let mut groups: Vec<Group<'a>> = Vec::new();
    // Which group a coin is common to: a day's payments are many, and each is asked about twice.
    let mut of_coin: HashMap<&OutPoint, usize> = HashMap::new();
    for (inputs, outflow) in spends {
        let found = inputs.iter().filter_map(|coin| of_coin.get(coin).copied()).min();
        if let Some((number, group)) = found.and_then(|number| Some((number, groups.get_mut(number)?))) {
            let common = std::mem::take(&mut group.common);
            let (shared, left) = common.into_iter().partition::<Vec<_>, _>(|coin| inputs.contains(*coin));
            for coin in left {
                of_coin.remove(coin);
            }
            debug_assert!(shared.iter().all(|coin| of_coin.get(*coin) == Some(&number)), "a coin of one group");
            (group.common, group.most) = (shared, group.most.max(outflow));
        } else {
            of_coin.extend(inputs.iter().map(|coin| (coin, groups.len())));
            groups.push(Group { common: inputs.iter().collect(), most: outflow });
        }
    }
    groups.into_iter().map(|group| group.most).fold(Amount::ZERO, saturating)
}

/// Spends that exclude each other.
struct Group<'a> {
    /// Coins that all of them spend.
    common: Vec<&'a OutPoint>,
    /// The most that one of them pays.
    most: Amount,
}
