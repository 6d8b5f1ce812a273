//! Repair: a new share for a member that has lost its own or missed an epoch. The member asks all others for their
//! status in parallel. It then requests the repair from one helper at a time, because a helper that agrees starts the
//! ceremony at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tss_wallet::{Epoch, MemberId, PartyIndex, PublicKeys, RedealRefusal, Roster, RosterError, Split, WalletId};

use crate::context::Core;
use crate::context::locks::LockKey;
use crate::env::Instant;
use crate::error::{Absence, Missing, MissingList, Obstacle, QuorumError};
use crate::protocol::reshare::consent::{self, Change};
use crate::protocol::reshare::survey::Field;
use crate::protocol::reshare::{Done, Request, decode_keys, encode_keys, plan, reconcile, run};
use crate::session::admission::limits::Unasked;
use crate::session::channel::{Heard, Link};
use crate::session::table::{SessionInfo, SessionKind};
use crate::share::epoch::Holding;
use crate::timeouts::{REPAIR_ACKNOWLEDGEMENT, REPAIR_POLL, REPAIR_RETRANSMIT, REPAIR_TIMEOUT};
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{Message, NO_WALLET, RedealKind, Status, Topic};

/// Starts an automatic repair in the background when this member's share is stale, or unusable after a rollback. Does
/// nothing if repairs are left to the operator or an attempt has just failed.
pub(crate) fn catch_up(core: &Arc<Core>, holding: &Holding, why: &str) {
    let is_suspended = holding.suspended().contains(&core.me());
    let waits_for_word = holding.guard().waits_for_word(holding.epoch());
    if !core.policy().repairs_itself || holding.share().is_none() || is_suspended || waits_for_word {
        return;
    }
    // The previous attempt may still be running.
    let Some(one_at_a_time) = core.locks.try_lock(LockKey::OwnRepair(holding.wallet())) else { return };
    if !core.limits.may_try(holding.wallet(), Unasked::Repair) {
        return;
    }
    let (wallet, mine) = (holding.name().to_owned(), holding.epoch());
    tracing::warn!(wallet, %mine, why, "asking the others to deal this member a new share");
    core.spawn(async move |core| {
        let _one_at_a_time = one_at_a_time;
        let own = core.shares.holding_named(&wallet);
        // Other members may still be connecting, so do not count them here: the helper checks for itself who is
        // reachable.
        let repair = async {
            let field = ask_all(core, own.as_deref()).await?;
            ask_in_turn(core, (&wallet, None), own.as_deref(), field).await
        };
        match repair.await {
            Ok(done) => {
                tracing::info!(wallet, epoch = %done.keys.epoch, "this member's share is of the present epoch again")
            }
            Err(error) => tracing::warn!(wallet, %error, "this member has got no new share; trying again later"),
        }
    });
}

/// The reason why this member cannot help with a repair, regardless of operator approval.
async fn cannot_help(core: &Core, holding: &Holding, from: &MemberId, request: &Request) -> Option<Refusal> {
    if holding.suspended().contains(from) {
        return Some(Refusal::Suspended(peer_name(from)));
    }
    if holding.share().is_none() {
        return Some(Refusal::Locked);
    }
    if holding.is_fenced()
        && let Err(refusal) = is_needed(core, holding, from, request).await
    {
        return Some(refusal);
    }
    consent::cannot_deal(core, holding, request.kind)
}

/// Refuses on behalf of this rolled-back member if enough members that were not rolled back are reachable, so that they
/// are asked instead.
async fn is_needed(core: &Core, holding: &Holding, from: &MemberId, request: &Request) -> Result<(), Refusal> {
    core.limits.may_survey_for(*from)?;
    let planned = plan::survey(core, holding, &request.roster)
        .await
        .and_then(|field| plan::plan(core, holding, request, &field, &BTreeMap::new()));
    if let Err(QuorumError::OwnRefusal(refusal)) = planned { Err(refusal) } else { Ok(()) }
}

/// Builds and checks the reshare that a node asks for: the repair of its own share, or its replacing a member that has
/// lost all its data.
async fn wished(core: &Core, holding: &Holding, from: &MemberId, lost: Option<MemberId>) -> Result<Request, Refusal> {
    let old = holding.public();
    let (kind, roster) = match lost {
        None => (RedealKind::Repair(*from), Ok(old.roster.clone())),
        Some(lost) => (RedealKind::Replace { lost, by: *from }, with_another(&old.roster, &lost, from)),
    };
    let roster = roster.map_err(|error| Refusal::Malformed(error.to_string()))?;
    let request = Request { kind, roster, unasked: false };
    if let Some(refusal) = cannot_help(core, holding, from, &request).await {
        return Err(refusal);
    }
    let change = Change { kind, old, roster: &request.roster, left_out: BTreeSet::new() };
    consent::consents(core, from, &change, holding).map(|()| request)
}

/// The roster with `lost` replaced by `by`.
pub(crate) fn with_another(old: &Roster, lost: &MemberId, by: &MemberId) -> Result<Roster, RosterError> {
    let members = old.members().iter().map(|member| if member == lost { *by } else { *member }).collect();
    Roster::new(old.threshold(), members, Split::Accepted)
}

/// Handles a repair request from a member that has lost its share or missed an epoch, by running a reshare that
/// includes it. `lost` is the member that the requester replaces, if it has a new identity.
pub async fn asked_to_repair(core: &Arc<Core>, from: MemberId, topic: Topic, (name, lost): (&str, Option<MemberId>)) {
    // The requester resends its request if it received no answer.
    if let Some(why) = core.peers.aborted.why(&topic, &from) {
        return core.peers.refuse(&topic, from, why);
    }
    let Some(_at_work) = core.locks.try_lock(LockKey::RequestedRepair(topic.session)) else {
        core.peers.send(&topic, 0, from, &Message::Accept);
        return;
    };
    let is_named = |holding: &Arc<Holding>| {
        holding.name() == name || (topic.wallet != NO_WALLET && holding.wallet() == topic.wallet)
    };
    let named: Vec<_> = core.shares.holdings().into_iter().filter(is_named).collect();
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
        return core.peers.refuse(&topic, from, why);
    };
    let request = match wished(core, holding, &from, lost).await {
        Ok(request) => request,
        Err(refusal) => return core.peers.refuse(&topic, from, refusal),
    };
    core.peers.send(&topic, 0, from, &Message::Accept);
    match run(core, holding, &request).await {
        Ok(done) => {
            core.peers.send(&topic, 0, from, &Message::Keys(encode_keys(&done.keys)));
        }
        Err(error) => {
            let why = match error {
                QuorumError::OwnRefusal(refusal) => refusal,
                error => Refusal::Failed(error.reason()),
            };
            core.peers.aborted.keep(&topic, &[from].into(), why.clone());
            core.peers.refuse(&topic, from, why);
        }
    }
}

/// Asks other members to repair this member's share of a wallet, or to deal it a share in place of the member `lost`.
/// If too few members are reachable, fails within two seconds and lists all that are missing.
pub async fn repair_here(core: &Arc<Core>, name: &str, lost: Option<MemberId>) -> Result<Done, QuorumError> {
    let own = core.shares.holding_named(name);
    let field = ask_all(core, own.as_deref()).await?;
    match too_few(core, name, own.as_deref(), &field.ready).await {
        Some((why, away)) => {
            let mut missing = field.missing;
            // Members that joined in the meantime were not probed.
            away.into_iter().for_each(|member| {
                missing.entry(member).or_insert_with(|| core.peers.unreachable(member));
            });
            Err(QuorumError::CannotRedeal { why, missing: MissingList(missing.into_values().collect()) })
        }
        None => ask_in_turn(core, (name, lost), own.as_deref(), field).await,
    }
}

/// Asks all possible helpers for their status. Members that are offline, silent, on an old version or on another chain
/// are identified within a second.
async fn ask_all(core: &Core, own: Option<&Holding>) -> Result<Field, QuorumError> {
    // Include the configured co-signers: every member of the roster known here may have been replaced since.
    let mut helpers = core.policy().cosigners;
    helpers.extend(own.iter().flat_map(|own| own.others()));
    plan::probe(core, &helpers).await
}

/// If every set of public keys that the reachable members report implies too few dealers, returns the reason and the
/// absent share holders. This avoids asking each helper in turn, which would wait for the silent members again and
/// reach the same result. Every dealer must be able to reach this member, so this member sees all that count.
async fn too_few(
    core: &Core,
    name: &str,
    own: Option<&Holding>,
    there: &BTreeMap<MemberId, Status>,
) -> Option<(Obstacle, Vec<MemberId>)> {
    let rows = || there.values().flat_map(|status| &status.wallets);
    let named = || rows().filter(|row| row.name == name).map(|row| row.wallet).collect();
    let named: BTreeSet<WalletId> = own.map_or_else(named, |own| [own.wallet()].into());
    // Several wallets may have this name: another member's own, or one invented by a Byzantine member.
    let (Some(wallet), 1) = (named.first(), named.len()) else { return None };
    let latest = rows().filter(|row| row.wallet == *wallet).map(|row| row.epoch).max()?;
    let shown = reconcile::ask(core, *wallet, latest, &there.keys().copied().collect()).await;
    let lacks = |(_, keys): &(MemberId, PublicKeys)| {
        // This member's own share may be intact, or usable for its own repair.
        let has_own = own.is_some_and(|own| own.public().statement() == keys.statement());
        let is_here = |member: &MemberId| there.contains_key(member) || (has_own && *member == core.me());
        let holders = keys.holders().filter_map(|party: PartyIndex| keys.roster.member(party).copied());
        let (here, away): (Vec<MemberId>, Vec<MemberId>) = holders.partition(is_here);
        let (got, needed) = (here.len(), plan::enough(&keys.roster));
        let away = || away.into_iter().filter(|member| *member != core.me()).collect();
        (got < needed).then(|| (Obstacle::Rules(RedealRefusal::TooFewDealers { got, needed }), away()))
    };
    shown.iter().map(lacks).collect::<Option<Vec<_>>>()?.pop()
}

async fn ask_in_turn(
    core: &Core,
    (name, lost): (&str, Option<MemberId>),
    own: Option<&Holding>,
    field: Field,
) -> Result<Done, QuorumError> {
    let mut missing: Vec<Missing> = field.missing.into_values().collect();
    for helper in field.ready.into_keys() {
        match ask_one(core, helper, (name, lost), own).await {
            Ok(keys) => {
                let dealers = keys.holders().filter_map(|party| keys.roster.member(party).copied());
                let dealers = dealers.filter(|member| *member != core.me()).collect();
                return Ok(Done { keys: Arc::new(keys), dealers, refused: Vec::new() });
            }
            Err(why) => missing.push(why),
        }
    }
    let why = Obstacle::NoHelper(name.to_owned());
    Err(QuorumError::CannotRedeal { why, missing: MissingList(missing) })
}

async fn ask_one(
    core: &Core,
    helper: MemberId,
    (name, lost): (&str, Option<MemberId>),
    own: Option<&Holding>,
) -> Result<PublicKeys, Missing> {
    let silent = || Missing::silent(helper);
    let wallet = own.map_or(NO_WALLET, Holding::wallet);
    let topic = core.peers.fresh_topic(wallet, own.map_or(Epoch(0), Holding::epoch));
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let inbox = core.sessions.open(info).map_err(|_| silent())?;
    let link = Link::new(&core.peers, topic, inbox, [helper]);
    let question = Message::AskRepair { name: name.to_owned(), lost };
    if !link.send(helper, 0, &question) {
        return Err(core.peers.unreachable(helper));
    }
    tracing::info!(wallet = name, helper = peer_name(&helper), "asked for the repair of this member's share");
    let asked = Instant::now();
    let mut deadline = asked + REPAIR_ACKNOWLEDGEMENT;
    let mut ask_again = asked + REPAIR_RETRANSMIT;
    let before = own.map(Holding::epoch);
    let come = || {
        let holding = core.shares.holding_named(name).filter(|holding| Some(holding.epoch()) > before)?;
        Some((**holding.public()).clone())
    };
    // The ceremony can outlive the connection on which it was requested.
    let is_dealing = || {
        let by_helper = |row: &SessionInfo| row.kind == SessionKind::Redeal && row.coordinator == helper;
        core.sessions.list().iter().any(by_helper)
    };
    let mut lost = false;
    loop {
        match link.next(deadline.min(Instant::now() + REPAIR_POLL)).await {
            Heard::Message(_, Message::Accept) => deadline = asked + REPAIR_TIMEOUT,
            Heard::Message(_, Message::Keys(Some(keys))) => {
                let keys = decode_keys(&keys).ok_or_else(silent)?;
                // A share that this member already had does not count as a repair.
                let come = |epoch| epoch >= keys.epoch && Some(epoch) > before;
                let held = core.shares.holding(&keys.wallet).is_some_and(|holding| come(holding.epoch()));
                let unheld = || Missing { member: helper, why: Absence::RepairFailed };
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
                    return Err(core.peers.unreachable(helper));
                }
                if !is_dealing && Instant::now() >= ask_again {
                    link.send(helper, 0, &question);
                    ask_again = Instant::now() + REPAIR_RETRANSMIT;
                }
            }
            Heard::Down(_) if is_dealing() => lost = true,
            // The helper may have died after finishing the repair but before reporting it.
            Heard::Down(member) => {
                return come().ok_or_else(|| core.peers.unreachable(member));
            }
            Heard::Stop | Heard::Deadline => return Err(silent()),
        }
    }
}
