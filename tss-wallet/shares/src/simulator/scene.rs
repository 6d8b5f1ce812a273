//! An honest run with what is heard of others: what the same members would have said had they drawn otherwise, and what
//! they said in another session.

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::Machine;
use super::faults::{Fault, Faulty, Heard};
use super::net::Net;
use super::stage::{BROADCAST, Packet, Said, Stage, Started, said_until};
use crate::{Dkg, Redeal};

/// Other runs are heard to their end.
pub const ALL_ROUNDS: u8 = u8::MAX;

/// Where the result's hash is in an echo, after round and kind; and half of the signature over it in the last message.
const STATEMENT: std::ops::Range<usize> = 2..34;

pub struct Scene<M> {
    pub stage: Stage<M>,
    pub drawn_otherwise: Said,
    another_session: Said,
}

/// A scene of either kind of ceremony.
pub enum Staged {
    Generation(Scene<Dkg>),
    DealingAgain(Scene<Redeal>),
}

impl<M: Machine> Scene<M> {
    /// Other runs are heard up to a round: from the dealing on, each costs nearly what the stage does.
    pub fn new(started: impl Fn(u8) -> Started<M>, heard: u8) -> Self {
        let another_session = said_until(started(8), heard.min(M::LAST)).unwrap();
        Self { another_session, ..Self::of_one_session(started, heard) }
    }

    /// The same where nothing is replayed from another session.
    pub fn of_one_session(started: impl Fn(u8) -> Started<M>, heard: u8) -> Self {
        let stage = Stage::run(started(7)).unwrap();
        let mut drawn_otherwise = said_until(started(7), heard.min(M::ECHO - 1)).unwrap();
        // Test signatures of the same shares, with other nonces.
        let mut net = Net::begin(&stage, M::ECHO, true);
        net.run(&mut StdRng::seed_from_u64(1), |packet| {
            if let Some(packet) = packet.iter().find(|packet| (M::ECHO + 1..M::LAST).contains(&packet.body[0])) {
                drawn_otherwise.insert(packet.place(), packet.body.clone());
            }
            packet.into_iter().collect()
        });
        assert!(net.refused.is_empty(), "{:?}", net.refused);
        // Whoever lies about its result cannot show what others never said.
        for (place, body) in stage
            .said
            .iter()
            .filter(|(place, _)| [(M::ECHO, BROADCAST), (M::LAST, BROADCAST)].contains(&(place.0, place.1)))
        {
            let mut body = body.clone();
            body[STATEMENT].iter_mut().for_each(|byte| *byte ^= 1);
            drawn_otherwise.insert(*place, body);
        }
        Self { stage, drawn_otherwise, another_session: Said::new() }
    }

    /// What arrives in place of a message.
    pub fn deliver(&self, faulty: &mut Faulty, packet: Packet) -> Vec<Packet> {
        let heard = Heard {
            same_run: &self.stage.said,
            drawn_otherwise: &self.drawn_otherwise,
            another_session: &self.another_session,
        };
        let mut arriving = faulty.deliver(&heard, packet);
        if faulty.fault == Fault::Flipped {
            arriving.iter_mut().for_each(|packet| self.stage.sign_again(packet.from, &mut packet.body));
        }
        arriving
    }
}
