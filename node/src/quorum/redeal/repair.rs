//! A share for a member that has lost its own or slept through an epoch. It asks all others at once how they are, and then one
//! after the other for the repair, since whoever agrees begins with it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tss_wallet::{Epoch, MemberId, PartyIndex, PublicKeys, RedealRefusal, Roster, RosterError, Split, WalletId};

use super::super::core::Core;
use super::super::core::limits::Unasked;
use super::super::error::{Missing, MissingList, QuorumError};
use super::super::holding::Holding;
use super::super::link::{Heard, Link};
use super::super::peer_name;
use super::super::refusal::Refusal;
use super::super::sessions::{SessionInfo, SessionKind};
use super::super::wire::{Message, NO_WALLET, RedealKind, Status, Topic};
use super::consent::{self, Change};
use super::survey::Field;
use super::{Done, Request, decode_keys, encode_keys, plan, run, settle};

/// How long the member that lost its share waits for the one that coordinates its repair. If that one goes away, the line
/// tells.
const REPAIR: Duration = Duration::from_secs(120);
/// Within it, a helper says that it works on it; or another one is asked.
const ACKNOWLEDGED: Duration = Duration::from_secs(2);
/// How often this member looks whether its share has come, since the helper's word of it can be lost.
const GLANCE: Duration = Duration::from_secs(1);
/// How often it asks the helper again where nothing is dealt: the word that it failed can be lost too.
const ASK_AGAIN: Duration = Duration::from_secs(3);

/// This member's share is stale, or cannot be used since it was rolled back. It has it repaired by itself, unless its
/// operator does that, or a try has just failed. Nothing else waits for that.
pub(super) fn catch_up(core: &Arc<Core>, holding: &Holding, why: &str) {
    let is_suspended = holding.suspended().contains(&core.me());
    let waits_for_word = holding.guard().waits_for_word(holding.epoch());
    if !core.policy().repairs_itself || holding.share().is_none() || is_suspended || waits_for_word {
        return;
    }
    // The last try may still be under way.
    let Some(one_at_a_time) = core.reserve(&format!("\0repair {}", holding.wallet())) else { return };
    if !core.limits.may_try(holding.wallet(), Unasked::Repair) {
        return;
    }
    let (wallet, mine) = (holding.name().to_owned(), holding.epoch());
    tracing::warn!(wallet, %mine, why, "asking the others to deal this member a new share");
    core.spawn(move |core| {
        let _one_at_a_time = one_at_a_time;
        let own = core.holding_named(&wallet);
        // Others may be connecting still: whoever helps sees for itself who is there.
        let field = ask_all(core, own.as_deref());
        match field.and_then(|field| ask_in_turn(core, (&wallet, None), own.as_deref(), field)) {
            Ok(done) => {
                tracing::info!(wallet, epoch = %done.keys.epoch, "this member's share is of the present epoch again")
            }
            Err(error) => tracing::warn!(wallet, %error, "this member has got no new share; trying again later"),
        }
    });
}

/// Why this member does not help another one, whatever its operator says of that.
fn cannot_help(core: &Core, holding: &Holding, from: &MemberId, request: &Request) -> Option<Refusal> {
    if holding.suspended().contains(from) {
        return Some(Refusal::Suspended(peer_name(from)));
    }
    if holding.share().is_none() {
        return Some(Refusal::Locked);
    }
    if holding.is_fenced()
        && let Err(refusal) = is_needed(core, holding, from, request)
    {
        return Some(refusal);
    }
    consent::cannot_deal(core, holding, request.kind)
}

/// Refuses where enough others are there that were not rolled back as this member was: then they are asked.
fn is_needed(core: &Core, holding: &Holding, from: &MemberId, request: &Request) -> Result<(), Refusal> {
    core.limits.may_survey_for(*from)?;
    let planned = plan::survey(core, holding, &request.roster)
        .and_then(|field| plan::plan(core, holding, request, &field, &BTreeMap::new()));
    if let Err(QuorumError::OwnRefusal(refusal)) = planned { Err(refusal) } else { Ok(()) }
}

/// What is to be done for a node that asks: its own repair, or its taking the place of a member that has lost all.
fn wished(core: &Core, holding: &Holding, from: &MemberId, lost: Option<MemberId>) -> Result<Request, Refusal> {
    let old = holding.public();
    let (kind, roster) = match lost {
        None => (RedealKind::Repair(*from), Ok(old.roster.clone())),
        Some(lost) => (RedealKind::Replace { lost, by: *from }, with_another(&old.roster, &lost, from)),
    };
    let roster = roster.map_err(|error| Refusal::Malformed(error.to_string()))?;
    let request = Request { kind, roster, unasked: false };
    if let Some(refusal) = cannot_help(core, holding, from, &request) {
        return Err(refusal);
    }
    let change = Change { kind, old, roster: &request.roster, left_out: BTreeSet::new() };
    consent::consents(core, from, &change, holding).map(|()| request)
}

/// The roster in which another node has the place of a lost member.
pub(super) fn with_another(old: &Roster, lost: &MemberId, by: &MemberId) -> Result<Roster, RosterError> {
    let members = old.members().iter().map(|member| if member == lost { *by } else { *member }).collect();
    Roster::new(old.threshold(), members, Split::Accepted)
}

/// Another member has lost its share, or slept through an epoch: the shares are dealt again, to it too. `lost`: it was another
/// one before.
pub fn asked_to_repair(core: &Arc<Core>, from: MemberId, topic: Topic, (name, lost): (&str, Option<MemberId>)) {
    // Whoever has heard nothing asks again.
    if let Some(why) = core.given_up.why(&topic, &from) {
        return core.refuse(&topic, from, why);
    }
    let Some(_at_work) = core.reserve(&format!("\0repair in {}", topic.session)) else {
        core.send(&topic, 0, from, &Message::Accept);
        return;
    };
    let is_named = |holding: &Arc<Holding>| {
        holding.name() == name || (topic.wallet != NO_WALLET && holding.wallet() == topic.wallet)
    };
    let named: Vec<_> = core.holdings().into_iter().filter(is_named).collect();
    let holding = named.iter().find(|holding| {
        let is_member = holding.index_of(&from).is_some();
        lost.map_or(is_member, |lost| !is_member && lost != core.me() && holding.index_of(&lost).is_some())
    });
    let Some(holding) = holding else {
        let is_member = |member: &MemberId| named.iter().any(|holding| holding.index_of(member).is_some());
        let why = match lost {
            _ if named.is_empty() => Refusal::UnknownWallet,
            Some(lost) if is_member(&lost) && is_member(&from) => {
                let who = peer_name(&from);
                Refusal::Failed(format!("{who} is a member already: run it on the node that is to take the place"))
            }
            lost => Refusal::NoMember(peer_name(&lost.unwrap_or(from))),
        };
        return core.refuse(&topic, from, why);
    };
    let request = match wished(core, holding, &from, lost) {
        Ok(request) => request,
        Err(refusal) => return core.refuse(&topic, from, refusal),
    };
    core.send(&topic, 0, from, &Message::Accept);
    match run(core, holding, &request) {
        Ok(done) => {
            core.send(&topic, 0, from, &Message::Keys(encode_keys(&done.keys)));
        }
        Err(error) => {
            let why = match error {
                QuorumError::OwnRefusal(refusal) => refusal,
                error => Refusal::Failed(error.reason()),
            };
            core.given_up.keep(&topic, &[from].into(), why.clone());
            core.refuse(&topic, from, why);
        }
    }
}

/// Has this member's share of a wallet repaired by others, or that of a lost member dealt to this one in its place. Blocks.
/// Where too few are there for it, all who are missing are named within two seconds.
pub fn repair_here(core: &Arc<Core>, name: &str, lost: Option<MemberId>) -> Result<Done, QuorumError> {
    let own = core.holding_named(name);
    let field = ask_all(core, own.as_deref())?;
    match too_few(core, name, own.as_deref(), &field.ready) {
        Some((why, away)) => {
            let mut missing = field.missing;
            // Whoever joined meanwhile was not asked.
            away.into_iter().for_each(|member| {
                missing.entry(member).or_insert_with(|| Missing::unreachable(core, member));
            });
            Err(QuorumError::CannotRedeal { why, missing: MissingList(missing.into_values().collect()) })
        }
        None => ask_in_turn(core, (name, lost), own.as_deref(), field),
    }
}

/// How all are who may help. Whoever is absent, silent, too old or on another chain is known within a second.
fn ask_all(core: &Core, own: Option<&Holding>) -> Result<Field, QuorumError> {
    // All whom it knew may have been replaced meanwhile.
    let mut helpers = core.policy().cosigners;
    helpers.extend(own.iter().flat_map(|own| own.others()));
    plan::probe(core, &helpers)
}

/// Why those who are there cannot deal to this member, and who else could, if all keys that they show say so: each helper would
/// wait for the silent ones anew, and find the same. Whoever deals has to reach this member, so it sees all who count.
fn too_few(
    core: &Core,
    name: &str,
    own: Option<&Holding>,
    there: &BTreeMap<MemberId, Status>,
) -> Option<(String, Vec<MemberId>)> {
    let rows = || there.values().flat_map(|status| &status.wallets);
    let named = || rows().filter(|row| row.name == name).map(|row| row.wallet).collect();
    let named: BTreeSet<WalletId> = own.map_or_else(named, |own| [own.wallet()].into());
    // Another one's wallet may have the name too, or one that a liar made up.
    let (Some(wallet), 1) = (named.first(), named.len()) else { return None };
    let latest = rows().filter(|row| row.wallet == *wallet).map(|row| row.epoch).max()?;
    let shown = settle::ask(core, *wallet, latest, &there.keys().copied().collect());
    let lacks = |(_, keys): &(MemberId, PublicKeys)| {
        // Its own share may be whole, or do for its own repair.
        let has_own = own.is_some_and(|own| own.public().statement() == keys.statement());
        let is_here = |member: &MemberId| there.contains_key(member) || (has_own && *member == core.me());
        let holders = keys.holders().filter_map(|party: PartyIndex| keys.roster.member(party).copied());
        let (here, away): (Vec<MemberId>, Vec<MemberId>) = holders.partition(is_here);
        let (got, needed) = (here.len(), plan::enough(&keys.roster));
        let away = || away.into_iter().filter(|member| *member != core.me()).collect();
        (got < needed).then(|| (RedealRefusal::TooFewDealers { got, needed }.to_string(), away()))
    };
    shown.iter().map(lacks).collect::<Option<Vec<_>>>()?.pop()
}

fn ask_in_turn(
    core: &Core,
    (name, lost): (&str, Option<MemberId>),
    own: Option<&Holding>,
    field: Field,
) -> Result<Done, QuorumError> {
    let mut missing: Vec<Missing> = field.missing.into_values().collect();
    for helper in field.ready.into_keys() {
        match ask_one(core, helper, (name, lost), own) {
            Ok(keys) => {
                let dealers = keys.holders().filter_map(|party| keys.roster.member(party).copied());
                let dealers = dealers.filter(|member| *member != core.me()).collect();
                return Ok(Done { keys: Arc::new(keys), dealers, refused: Vec::new() });
            }
            Err(why) => missing.push(why),
        }
    }
    let why = format!("no other member could repair the share of \"{name}\"");
    Err(QuorumError::CannotRedeal { why, missing: MissingList(missing) })
}

fn ask_one(
    core: &Core,
    helper: MemberId,
    (name, lost): (&str, Option<MemberId>),
    own: Option<&Holding>,
) -> Result<PublicKeys, Missing> {
    let silent = || Missing::silent(helper);
    let wallet = own.map_or(NO_WALLET, Holding::wallet);
    let topic = core.fresh_topic(wallet, own.map_or(Epoch(0), Holding::epoch));
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let inbox = core.sessions.open(info).map_err(|_| silent())?;
    let link = Link::new(core, topic, inbox, [helper]);
    let question = Message::AskRepair { name: name.to_owned(), lost };
    if !link.send(helper, 0, &question) {
        return Err(Missing::unreachable(core, helper));
    }
    tracing::info!(wallet = name, helper = peer_name(&helper), "asked for the repair of this member's share");
    let asked = Instant::now();
    let mut deadline = asked + ACKNOWLEDGED;
    let mut ask_again = asked + ASK_AGAIN;
    let before = own.map(Holding::epoch);
    let come = || {
        let holding = core.holding_named(name).filter(|holding| Some(holding.epoch()) > before)?;
        Some((**holding.public()).clone())
    };
    // The ceremony outlives the line on which it was asked for.
    let is_dealing = || {
        let by_helper = |row: &SessionInfo| row.kind == SessionKind::Redeal && row.coordinator == helper;
        core.sessions.list().iter().any(by_helper)
    };
    let mut lost = false;
    loop {
        match link.next(deadline.min(Instant::now() + GLANCE)) {
            Heard::Message(_, Message::Accept) => deadline = asked + REPAIR,
            Heard::Message(_, Message::Keys(Some(keys))) => {
                let keys = decode_keys(&keys).ok_or_else(silent)?;
                // One that it had before is no repair.
                let come = |epoch| epoch >= keys.epoch && Some(epoch) > before;
                let held = core.holding(&keys.wallet).is_some_and(|holding| come(holding.epoch()));
                let unheld = || Missing { member: helper, why: "no share came of the repair".to_owned() };
                return if held { Ok(keys) } else { Err(unheld()) };
            }
            Heard::Message(_, Message::Refuse(refusal)) => return Err(Missing::refused(helper, &refusal)),
            Heard::Message(..) => {}
            Heard::Deadline if Instant::now() < deadline => {
                let is_dealing = is_dealing();
                if let Some(keys) = come() {
                    return Ok(keys);
                }
                if !is_dealing && lost {
                    return Err(Missing::unreachable(core, helper));
                }
                if !is_dealing && Instant::now() >= ask_again {
                    link.send(helper, 0, &question);
                    ask_again = Instant::now() + ASK_AGAIN;
                }
            }
            Heard::Down(_) if is_dealing() => lost = true,
            // A helper that dies when all is done has said nothing of it.
            Heard::Down(member) => {
                return come().ok_or_else(|| Missing::unreachable(core, member));
            }
            Heard::Stop | Heard::Deadline => return Err(silent()),
        }
    }
}
