//! Two faulty members among five, each with a fault and a round of its own: as many as may be bad where three sign.
//!
//! What must hold is what holds beside one: nobody honest is blamed, silence is no evidence, those who finish have one
//! result, and whoever signed can finish with the certificate of whoever has it. The fault and the round of each are a
//! cell as in [`super::cells`], with the same variables: a run is one of two cells, which meet at random.

use rand::rngs::StdRng;

use super::Machine;
use super::by_hand::shares_by_hand;
use super::cells::{Came, Cell, Plan};
use super::ceremonies::{Ceremony, dealing_again, generation_of};
use super::faults::{Fault, Faulty};
use super::net::Net;
use super::scene::{ALL_ROUNDS, Scene, Staged};
use super::stage::Packet;
use crate::Redeal;
use crate::ids::PartyIndex;

const MEMBERS: u8 = 5;

/// The ceremonies of the short form, which hears other runs in round 1 alone.
const SHORT: [Ceremony; 3] = [Ceremony::Refresh, Ceremony::Reshare, Ceremony::Repair];

/// Whether there is something to say for a fault where other runs are heard in round 1 alone.
fn is_heard(cell: &Cell) -> bool {
    match cell.fault {
        Fault::Replayed => cell.round == 1,
        Fault::TwoFaced | Fault::Lie => cell.round == 1 || cell.round >= Redeal::ECHO,
        _ => true,
    }
}

impl<M: Machine> Scene<M> {
    fn run_with_two(&self, cells: &[Cell], random: &mut StdRng) -> Came {
        let mut faulty: Vec<Faulty> = Vec::new();
        while let Some(cell) = cells.get(faulty.len()) {
            let drawn = Faulty::draw(cell.fault, cell.round, &self.stage.all, random);
            if faulty.iter().all(|other| other.liar != drawn.liar) {
                faulty.push(drawn);
            }
        }
        let liars: Vec<PartyIndex> = faulty.iter().map(|one| one.liar).collect();
        let first = cells.iter().map(|cell| cell.round).min().unwrap();
        let mut net = Net::begin(&self.stage, first, false);
        net.run(random, |packet| match packet {
            Some(packet) => match faulty.iter_mut().find(|one| one.liar == packet.from) {
                Some(one) => self.deliver(one, packet),
                None => vec![packet],
            },
            None => faulty.iter_mut().flat_map(Faulty::late).collect::<Vec<Packet>>(),
        });
        let what = (cells, &liars);
        let finished = net.agreed(&liars, &what);
        let named = net.refused.iter().any(|(at, _, blamed)| !liars.contains(at) && blamed.is_some());
        let is_silence = cells.iter().all(|cell| cell.fault.is_silence());
        assert!(!named || !is_silence, "{what:?}: silence is blamed: {:?}", net.refused);
        Came { finished: finished > 0, named }
    }
}

#[test]
fn two_faulty_members_of_five_make_no_two_results_and_frame_nobody() {
    let plan = Plan::new(&SHORT, is_heard);
    let is_long = plan.is_long;
    let heard = if is_long { ALL_ROUNDS } else { 1 };
    let old = shares_by_hand(MEMBERS);
    let stage = |ceremony| match ceremony {
        Ceremony::Generate => Staged::Generation(Scene::new(|session| generation_of(MEMBERS, session), heard)),
        _ => Staged::DealingAgain(Scene::new(|session| dealing_again(ceremony, &old, session, 1), heard)),
    };
    plan.run(2, stage, |staged, cells, _, random| match staged {
        Staged::Generation(scene) => scene.run_with_two(cells, random),
        Staged::DealingAgain(scene) => scene.run_with_two(cells, random),
    });
}
