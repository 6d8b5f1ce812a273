//! Honest runs in lockstep: the machines as each round found them, and every message.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::Rng;

use super::Machine;
use crate::ids::{Outgoing, PartyIndex, Recipient};
use crate::{DkgError, KeyShare};

/// Round, kind, sender, receiver: at most one message each.
pub type Place = (u8, u8, PartyIndex, PartyIndex);

/// The kinds of message.
pub const BROADCAST: u8 = 0;
pub const PRIVATE: u8 = 1;

pub type Said = BTreeMap<Place, Vec<u8>>;

/// Machines that have just started, and what they send.
pub type Started<M> = Vec<(PartyIndex, M, Vec<Outgoing>)>;

/// One message under way.
#[derive(Clone)]
pub struct Packet {
    pub from: PartyIndex,
    pub to: PartyIndex,
    pub body: Vec<u8>,
}

impl Packet {
    pub fn place(&self) -> Place {
        (self.body[0], self.body[1], self.from, self.to)
    }
}

/// A message for each of those that it is for.
pub fn packets(all: &[PartyIndex], from: PartyIndex, out: Vec<Outgoing>) -> Vec<Packet> {
    let mut packets = Vec::new();
    for message in out {
        let receivers = all.iter().copied().filter(|to| match message.to {
            Recipient::All => *to != from,
            Recipient::One(party) => *to == party,
        });
        packets.extend(receivers.map(|to| Packet { from, to, body: message.body.clone() }));
    }
    packets
}

/// Members of whom none is faulty, between two rounds.
struct Lockstep<M> {
    all: Vec<PartyIndex>,
    machines: BTreeMap<PartyIndex, M>,
    sent: Vec<Packet>,
    said: Said,
}

impl<M: Machine> Lockstep<M> {
    fn new(started: Started<M>) -> Self {
        let all: Vec<PartyIndex> = started.iter().map(|(party, ..)| *party).collect();
        let (mut machines, mut sent) = (BTreeMap::new(), Vec::new());
        for (party, machine, out) in started {
            sent.extend(packets(&all, party, out));
            machines.insert(party, machine);
        }
        Self { all, machines, sent, said: Said::new() }
    }

    fn step(&mut self) -> Result<(), DkgError> {
        for packet in std::mem::take(&mut self.sent) {
            let out = self.machines.get_mut(&packet.to).unwrap().feed(packet.from, &packet.body)?;
            self.sent.extend(packets(&self.all, packet.to, out));
            self.said.insert(packet.place(), packet.body);
        }
        Ok(())
    }
}

/// What honest members say up to a round, without the cost of what follows.
pub fn said_until<M: Machine>(started: Started<M>, round: u8) -> Result<Said, DkgError> {
    let mut run = Lockstep::new(started);
    for _ in 1..round {
        run.step()?;
    }
    run.said.extend(run.sent.into_iter().map(|packet| (packet.place(), packet.body)));
    Ok(run.said)
}

/// An honest run, kept.
pub struct Stage<M> {
    pub all: Vec<PartyIndex>,
    /// All rounds as they begin: nothing has arrived.
    entries: Vec<BTreeMap<PartyIndex, M>>,
    pub said: Said,
    /// Of all that hold one.
    pub shares: Vec<Arc<KeyShare>>,
}

impl<M: Machine> Stage<M> {
    /// Runs machines that have just started.
    pub fn run(started: Started<M>) -> Result<Self, DkgError> {
        let mut run = Lockstep::new(started);
        let mut entries = Vec::new();
        for _ in 1..=M::LAST {
            entries.push(copies(&run.machines));
            run.step()?;
        }
        let Lockstep { all, machines, said, .. } = run;
        assert!(machines.values().all(|machine| machine.keys().is_some()), "an honest run ends");
        let shares = machines.values().filter_map(|machine| machine.held().cloned()).collect();
        Ok(Self { all, entries, said, shares })
    }

    /// The machine of a member as a round finds it.
    pub fn entry(&self, round: u8, party: PartyIndex) -> M {
        copied(&self.entries[usize::from(round) - 1][&party])
    }

    /// Signs a changed broadcast again, as its sender would.
    pub fn sign_again(&self, from: PartyIndex, body: &mut Vec<u8>) {
        self.entries[0][&from].sign_again(body);
    }

    /// What is sent as a round begins, by one member or by all.
    pub fn sent(&self, round: u8, by: Option<PartyIndex>) -> Vec<Packet> {
        let of = self.said.iter().filter(|((at, _, from, _), _)| *at == round && by.is_none_or(|by| by == *from));
        of.map(|((_, _, from, to), body)| Packet { from: *from, to: *to, body: body.clone() }).collect()
    }

    /// How many messages a member waits for in a round.
    pub fn awaited(&self, round: u8, to: PartyIndex) -> usize {
        self.said.keys().filter(|(at, _, _, receiver)| *at == round && *receiver == to).count()
    }
}

fn copied<M: Machine>(machine: &M) -> M {
    machine.copy(rand::thread_rng().r#gen()).unwrap()
}

fn copies<M: Machine>(machines: &BTreeMap<PartyIndex, M>) -> BTreeMap<PartyIndex, M> {
    machines.iter().map(|(party, machine)| (*party, copied(machine))).collect()
}
