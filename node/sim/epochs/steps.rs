//! Every step that is possible in a state.

use keyless_cosigner::protocol::epochs::succession::enough;
use keyless_signer::state::removals::rules::ends_standby;
use tss_wallet::Epoch;

use crate::keys::{Keys, Member, Roster, Set};
use crate::world::{Config, Step, World};

pub fn list(config: &Config, world: &World, steps: &mut Vec<Step>) {
    if world.attempts.len() <= config.attempts {
        for base in &world.attempts {
            for roster in config.rosters {
                proposals(config, world, base, *roster).into_iter().for_each(|keys| endings(config, keys, steps));
            }
        }
    }
    for &member in (config.honest() - world.off).list() {
        queries(config, world, member, steps);
        confirmations(config, world, member, steps);
        if config.may_forget.has(member) && !world.has_forgotten {
            steps.push(Step::LoseDisk(member));
            for &attempt in world.disks[member].history.list() {
                steps.extend([false, true].map(|is_backup| Step::SetBack { member, attempt, is_backup }));
            }
        }
    }
    steps.extend(world.off.list().iter().copied().map(Step::Start));
}

/// The changes that all honest participants accept. The coordinator is not trusted, so its own checks are left out.
fn proposals(config: &Config, world: &World, base: &Keys, roster: Roster) -> Vec<Keys> {
    let (all, mut accepted) = (&world.attempts, Vec::new());
    let is_enough = |set: &Set, of: Roster| set.count() >= enough(of.threshold, of.members.count());
    let required = (roster.members - config.may_be_absent - config.malicious) | (roster.members - base.roster.members);
    let able = world.ready_in(base) | (base.holders & config.malicious);
    for dealers in able.subsets().filter(|dealers| is_enough(dealers, base.roster)) {
        let mut rivals = all.iter().filter(|keys| keys.base == Some(base.attempt));
        if config.has_common_dealer
            && rivals
                .any(|keys| (keys.dealers & keys.holders & dealers & roster.members) - config.malicious == Set::EMPTY)
        {
            continue;
        }
        // A member that could deal does so, if it takes part.
        for receivers in (roster.members - able - world.off).subsets() {
            let holders = (dealers & roster.members) | receivers;
            if !is_enough(&holders, roster) || required - holders != Set::EMPTY {
                continue;
            }
            let honest = ((dealers | holders) - config.malicious).list();
            // The number follows those that the participants know, or all that are in use.
            let known = honest.iter().map(|member| world.disks[*member].highest(all)).max();
            let used = all.iter().map(|keys| keys.epoch).max();
            for Epoch(last) in known.into_iter().chain(used.filter(|_| used != known)) {
                let epoch = Epoch(last + 1);
                let keys = Keys { attempt: all.len(), base: Some(base.attempt), epoch, roster, dealers, holders };
                if honest.iter().all(|member| world.disks[*member].accepts(config, all, *member, &keys)) {
                    accepted.push(keys);
                }
            }
        }
    }
    accepted
}

fn endings(config: &Config, keys: Keys, steps: &mut Vec<Step>) {
    let (signers, holders) = (keys.participants() - config.malicious, keys.holders - config.malicious);
    if !config.has_interruptions {
        return steps.push(Step::Change { keys, signers, switchers: holders });
    }
    steps.extend(holders.subsets().map(|switchers| Step::Change { keys, signers, switchers }));
    let partial = signers.subsets().filter(|some| *some != signers && *some != Set::EMPTY);
    steps.extend(partial.map(|signers| Step::Change { keys, signers, switchers: Set::EMPTY }));
}

/// Any honest answer can be lost. The malicious member shows any certificates, with forged keys among them, or is silent.
fn queries(config: &Config, world: &World, member: Member, steps: &mut Vec<Step>) {
    let (all, disk) = (&world.attempts, &world.disks[member]);
    if disk.active.is_none() && disk.signed == Set::EMPTY {
        return;
    }
    let since = disk.epoch(all);
    let ahead = config.honest().filter(|other| world.disks[other].shows(all, member, since) != Set::EMPTY);
    for heard in ahead.subsets() {
        let honest = world.answers(member, heard);
        for &liar in config.malicious.list() {
            for chosen in world.certified.filter(|attempt| all[attempt].epoch > since).subsets() {
                let mut shown = honest.clone();
                shown.extend(chosen.list().iter().map(|attempt| (liar, all[*attempt])));
                shown.push((liar, Keys::forged(config.malicious)));
                steps.push(Step::Reconcile(member, shown));
            }
        }
        if !honest.is_empty() {
            steps.push(Step::Reconcile(member, honest));
        }
    }
}

/// `reconcile::is_void`, `restore::lift` and `standby::confirm`. The malicious member confirms anything.
fn confirmations(config: &Config, world: &World, member: Member, steps: &mut Vec<Step>) {
    let (all, disk) = (&world.attempts, &world.disks[member]);
    let Some(mine) = disk.active.map(|attempt| &all[attempt]) else {
        let is_void = |attempt: &usize| {
            let keys = &all[*attempt];
            let disown = keys.dealers.filter(|one| config.malicious.has(one) || world.disks[one].disowns(*attempt));
            disown.count() >= all[keys.base.unwrap()].roster.threshold
        };
        if disk.signed != Set::EMPTY && disk.signed.list().iter().all(is_void) {
            steps.push(Step::GiveUp(member));
        }
        return;
    };
    if !disk.is_unconfirmed && !world.held.has(member) {
        return;
    }
    let same_epoch = all.iter().filter(|keys| keys.epoch == mine.epoch);
    let confirming = same_epoch.fold(config.malicious, |set, keys| set | world.active_in(keys)) & mine.roster.members;
    let removed = Set::of(&Vec::from_iter(disk.removals.removed().into_keys()));
    if disk.is_unconfirmed && (confirming - removed).with(member).count() >= mine.roster.threshold {
        steps.push(Step::ConfirmBackup(member));
    }
    // No operator suspends a member here.
    let skipped = if config.standby_skips_removed { removed } else { Set::EMPTY };
    let [others, skipped, confirmed] =
        [mine.holders - Set::of(&[member]), skipped, confirming].map(|set| set.list().iter().copied().collect());
    if world.held.has(member) && ends_standby(&others, &skipped, &confirmed) {
        steps.push(Step::EndStandby);
    }
}
