//! What must hold in every state.

use stateright::{Model, Property};

use crate::keys::{Keys, Set};
use crate::steps;
use crate::world::{Config, Step, World};

pub const CAN_SIGN: &str = "can sign";
pub const ONE_SUCCESSOR: &str = "one successor";
pub const ONE_QUORUM: &str = "one quorum";
pub const NO_LASTING_FORK: &str = "no lasting fork";
pub const NO_SIGNING_WITH_REMOVED: &str = "no signing with a removed member";
pub const NO_DEALING_WITH_REMOVED: &str = "no dealing with a removed member";
/// Some state must show this. Otherwise rules that refuse every change would pass.
pub const PROGRESS: &str = "every attempt takes effect";

impl Model for Config {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        steps::list(self, world, steps);
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut next = world.clone();
        next.take(self, step);
        (next != *world).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(CAN_SIGN, can_sign),
            Property::always(ONE_SUCCESSOR, has_one_successor),
            Property::always(ONE_QUORUM, has_one_quorum),
            Property::always(NO_LASTING_FORK, has_no_lasting_fork),
            Property::always(NO_SIGNING_WITH_REMOVED, refuses_removed),
            Property::<Self>::always(NO_DEALING_WITH_REMOVED, |_, world| !world.record.has_dealt_with_removed),
            Property::<Self>::sometimes(PROGRESS, |config, world| world.record.activated.count() == config.attempts),
        ]
    }
}

/// The state once the honest members have heard each other, while the malicious one is silent.
fn settled(config: &Config, world: &World) -> World {
    let mut world = world.clone();
    loop {
        let before = world.disks.clone();
        for &member in config.honest().list() {
            let shown = world.answers(member, config.honest());
            if !shown.is_empty() {
                world.reconcile(config, member, &shown);
            }
        }
        if world.disks == before {
            return world;
        }
    }
}

/// Whether a threshold of the honest holders and the `helpers` would sign together.
fn is_quorum(world: &World, keys: &Keys, helpers: Set) -> bool {
    let able = world.active_in(keys) | (keys.holders & helpers);
    let agree = |signers: &[usize]| signers.iter().all(|one| world.disks[*one].removals.refused(signers).is_none());
    able.count() >= keys.roster.threshold
        && able.subsets().any(|signers| signers.count() == keys.roster.threshold && agree(signers.list()))
}

/// The honest members alone can sign, without another ceremony.
fn can_sign(config: &Config, world: &World) -> bool {
    let world = settled(config, world);
    world.attempts.iter().any(|keys| is_quorum(&world, keys, Set::EMPTY))
}

fn has_one_successor(_: &Config, world: &World) -> bool {
    let activated = world.record.activated;
    let bases = activated.list().iter().filter_map(|attempt| world.attempts[*attempt].base);
    bases.fold(Set::EMPTY, Set::with).count() == activated.count()
}

/// Of any two epochs that can sign, even with the malicious member's help, one descends from the other.
fn has_one_quorum(config: &Config, world: &World) -> bool {
    let live = world.record.activated.filter(|attempt| is_quorum(world, &world.attempts[attempt], config.malicious));
    live.list().windows(2).all(|pair| world.descends(&world.attempts[pair[1]], pair[0]))
}

/// The same once settled, without the members that have proof of a later epoch, which they ask to join.
fn has_no_lasting_fork(config: &Config, world: &World) -> bool {
    let settled = settled(config, world);
    let mut rest = settled.clone();
    for (member, disk) in rest.disks.iter_mut().enumerate() {
        let shown = settled.answers(member, config.honest());
        if !shown.is_empty() && disk.learn(config, &settled.attempts, member, &shown).is_some() {
            disk.active = None;
        }
    }
    has_one_quorum(config, &rest)
}

fn refuses_removed(_: &Config, world: &World) -> bool {
    world.attempts.iter().all(|keys| {
        world.ready_in(keys).list().iter().all(|member| {
            let barred = world.barred(*member, keys) & keys.holders;
            barred.list().iter().all(|other| world.disks[*member].removals.refused(&[*member, *other]).is_some())
        })
    })
}
