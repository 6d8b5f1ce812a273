//! One run from a round on: what arrives in place of each message, in any order, and what comes of it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use rand::Rng;
use rand::rngs::StdRng;

use super::Machine;
use super::stage::{Packet, Place, Stage, packets};
use crate::ids::PartyIndex;
use crate::{DkgError, PublicKeys};

/// Who refused something, why, and whom it blames.
pub type Refused = (PartyIndex, DkgError, Option<PartyIndex>);

/// A member of a run.
struct Seat<M> {
    machine: M,
    /// It has received what the staged member received, and nothing else.
    as_staged: bool,
    /// Messages of its round, and of later ones, that it has taken.
    has: BTreeSet<Place>,
    early: Vec<Packet>,
}

pub struct Net<'a, M> {
    stage: &'a Stage<M>,
    seats: BTreeMap<PartyIndex, Seat<M>>,
    queue: Vec<Packet>,
    pub refused: Vec<Refused>,
    /// Nobody goes on as staged.
    computes_all: bool,
    /// This member calls the ceremony off if it refuses something, and all hear it. It is the first to get what is for it.
    pub called_off_by: Option<PartyIndex>,
}

impl<'a, M: Machine> Net<'a, M> {
    /// A run that begins with a round.
    pub fn begin(stage: &'a Stage<M>, round: u8, computes_all: bool) -> Self {
        let seat = |party: PartyIndex| {
            let machine = stage.entry(round, party);
            Seat { machine, as_staged: true, has: BTreeSet::new(), early: Vec::new() }
        };
        let seats = stage.all.iter().map(|party| (*party, seat(*party))).collect();
        let (queue, refused) = (stage.sent(round, None), Vec::new());
        Self { stage, seats, queue, refused, computes_all, called_off_by: None }
    }

    /// Delivers everything in a random order. The hook says what arrives in place of a message; once nothing is under
    /// way, what it kept back.
    pub fn run(&mut self, random: &mut StdRng, mut hook: impl FnMut(Option<Packet>) -> Vec<Packet>) {
        while !self.refused.iter().any(|(at, error, _)| Some(*at) == self.called_off_by && error.is_fatal()) {
            let first = self.called_off_by.and_then(|party| self.queue.iter().position(|packet| packet.to == party));
            let packet = match self.queue.len() {
                0 => None,
                count => Some(self.queue.swap_remove(first.unwrap_or_else(|| random.gen_range(0..count)))),
            };
            let last = packet.is_none();
            let arriving = hook(packet);
            if last && arriving.is_empty() {
                return;
            }
            arriving.into_iter().for_each(|packet| self.deliver(packet));
        }
    }

    fn deliver(&mut self, packet: Packet) {
        let stage = self.stage;
        let seat = self.seats.get_mut(&packet.to).unwrap();
        let round = seat.machine.round();
        let honest = packet.body.len() > 2 && stage.said.get(&packet.place()) == Some(&packet.body);
        let of_round = |has: &BTreeSet<Place>| has.iter().filter(|(at, ..)| *at == round).count();
        let goes_on = seat.as_staged && round < M::LAST && !self.computes_all;
        if goes_on && honest && packet.body[0] == round && !seat.has.contains(&packet.place()) {
            seat.has.insert(packet.place());
            if of_round(&seat.has) == stage.awaited(round, packet.to) {
                let to = packet.to;
                seat.machine = stage.entry(round + 1, to);
                self.queue.extend(stage.sent(round + 1, Some(to)));
                // What had come too early comes again.
                std::mem::take(&mut seat.early).into_iter().for_each(|packet| self.deliver(packet));
                return;
            }
        }
        match seat.machine.feed(packet.from, &packet.body) {
            Ok(out) => {
                seat.as_staged &= honest;
                if goes_on && packet.body[0] > round {
                    seat.early.push(packet.clone());
                }
                self.queue.extend(packets(&stage.all, packet.to, out));
            }
            Err(error) => {
                seat.as_staged &= !error.is_fatal();
                let blamed = seat.machine.blames(&error);
                self.refused.push((packet.to, error, blamed));
            }
        }
    }

    pub fn machines(&self) -> impl Iterator<Item = (PartyIndex, &M)> {
        self.seats.iter().map(|(party, seat)| (*party, &seat.machine))
    }

    /// What must hold however some members behaved: nobody else is blamed, a complaint names the same member to all, those
    /// who finish have one result, and whoever signed can finish with the certificate of whoever has it. Gives how many of
    /// the others finished.
    pub fn agreed(&self, liars: &[PartyIndex], what: &impl Debug) -> usize {
        let honest = || self.machines().filter(|(party, _)| !liars.contains(party));
        for (at, error, blamed) in self.refused.iter().filter(|(at, ..)| !liars.contains(at)) {
            assert!(
                blamed.is_none_or(|blamed| liars.contains(&blamed)),
                "{what:?}: {at} blames {blamed:?} for {liars:?}: {error:?}"
            );
            if let Some(shown) = error.complaint() {
                assert!(honest().all(|(_, machine)| machine.judges(*at, &shown).as_ref() == Some(error)), "{what:?}");
            }
        }
        let finished: Vec<&Arc<PublicKeys>> = honest().filter_map(|(_, machine)| machine.keys()).collect();
        let made: BTreeSet<[u8; 32]> = finished.iter().map(|keys| keys.statement()).collect();
        assert!(made.len() <= 1, "{what:?}: two results");
        if let Some(keys) = finished.first() {
            keys.verify().unwrap();
            for (at, mine) in honest().filter_map(|(at, machine)| Some((at, machine.signed()?))) {
                assert_eq!(mine.statement(), keys.statement(), "{what:?}: {at} signed for another share");
                let completed = PublicKeys { certificate: keys.certificate.clone(), ..(**mine).clone() };
                completed.verify().unwrap();
            }
        }
        finished.len()
    }
}
