//! Address leases: index ranges that t members grant to one coordinator, so that no index is handed out twice.
//!
//! A member grants a range only above everything it has granted before, and only within the coordinator's quota. It
//! stores the grant durably, derives the scripts itself and includes their hash in its signed answer. Since 2t > n, the
//! quorums of any two coordinators share a member. Members that were offline learn the address high-water marks when
//! they connect, and all members compare them every 30 seconds.
//!
//! Limitation: a member's disk may be rolled back. That member relearns a forgotten lease from any member that knows of
//! it. But together with members that have all been offline since the lease, it can grant the same indexes to a second
//! coordinator. One address is then given to two payers, though both payments still belong to the wallet. Signing
//! counters could not detect this, because the offline members hold none. Likewise, a coordinator that is rolled back
//! reissues the addresses that it has handed out since and that are still unpaid.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::{Hash, HashEngine, sha256};
use tss_wallet::wallet::keychain::{ChainId, KeyId, Keychains};
use tss_wallet::{Epoch, MemberId, WalletId};

use crate::core::{Core, Layout};
use crate::env::{Instant, entropy, sleep};
use crate::error::{Missing, MissingList, QuorumError, peer_name};
use crate::holding::marks::Grant;
use crate::holding::{Holding, HoldingError};
use crate::link::{Heard, Link};
use crate::refusal::Refusal;
use crate::sessions::SessionKind;
use crate::switching::{self, OtherEpoch};
use crate::wire::{LeaseRange, Message, NO_WALLET, Topic};
use crate::{fence, redeal};

/// Maximum number of indexes per range, and of ranges per request.
const MAX_COUNT: u32 = 10_000;
const MAX_RANGES: usize = 8;
/// Upper bound on leased indexes. Non-hardened BIP32 indexes end at 2³¹.
const MAX_INDEX: u32 = 1 << 30;
const ANSWER_DEADLINE: Duration = Duration::from_millis(2_500);
/// Extra time per index, because a member derives every script before it answers.
const ANSWER_PER_INDEX: Duration = Duration::from_millis(1);
const PROBE_DEADLINE: Duration = Duration::from_millis(1_500);
/// Maximum attempts at a lease, each starting above the ranges that other coordinators have taken.
const MAX_TRIES: u32 = 16;
/// Base of the randomized exponential backoff after coordinators collide on an index.
const STEP_BACK_MS: u64 = 8;

fn malformed(ranges: &[LeaseRange]) -> Option<Refusal> {
    let bad = |why: &str| Some(Refusal::Malformed(why.to_owned()));
    if ranges.is_empty() || ranges.len() > MAX_RANGES {
        return bad("number of ranges");
    }
    for (position, range) in ranges.iter().enumerate() {
        let end = range.first.checked_add(range.count);
        if range.count == 0 || range.count > MAX_COUNT || end.is_none_or(|end| end > MAX_INDEX) {
            return bad("size of a range");
        }
        if ranges[..position].iter().any(|other| other.chain == range.chain) {
            return bad("a chain comes twice");
        }
    }
    None
}

/// Hash of all scripts of the ranges, derived here.
fn scripts_hash(keys: &Keychains, ranges: &[LeaseRange]) -> [u8; 32] {
    let mut engine = sha256::Hash::engine();
    engine.input(b"keyless/lease/v1");
    for range in ranges {
        for index in range.first..range.first.saturating_add(range.count) {
            if let Some(info) = keys.derive(KeyId { chain: range.chain, index }) {
                engine.input(&(info.script.len() as u64).to_be_bytes());
                engine.input(info.script.as_bytes());
            }
        }
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}

fn grant(core: &Core, holding: &Holding, to: MemberId, ranges: &[LeaseRange]) -> Result<Grant, HoldingError> {
    if matches!(core.layout, Layout::Embedded { .. }) {
        // Embedded co-signers need no quota: all belong to this node, and most have no ledger that shows which
        // addresses were used.
        return holding.take(ranges).map(|taken| if taken { Grant::Yes } else { Grant::Behind });
    }
    holding.grant(to, ranges, Instant::now())
}

/// Handles a lease request from another coordinator.
pub fn asked(core: &Arc<Core>, from: MemberId, topic: Topic, ranges: &[LeaseRange]) {
    let holding = match core.holding(&topic.wallet) {
        Some(holding) if holding.index_of(&from).is_some() => holding,
        _ => return core.refuse(&topic, from, Refusal::UnknownWallet),
    };
    if holding.epoch() != topic.epoch {
        return core.refuse(&topic, from, Refusal::OtherEpoch(holding.epoch().0));
    }
    if holding.is_unconfirmed() {
        return core.refuse(&topic, from, Refusal::Restored);
    }
    if let Err(refusal) = holding.remembers() {
        return core.refuse(&topic, from, refusal);
    }
    let suspended = holding.suspended();
    if let Some(member) = [from, core.me()].iter().find(|member| suspended.contains(member)) {
        return core.refuse(&topic, from, Refusal::Suspended(peer_name(member)));
    }
    if let Some(refusal) = malformed(ranges) {
        return core.refuse(&topic, from, refusal);
    }
    let answer = match grant(core, &holding, from, ranges) {
        Ok(Grant::Yes) => Message::Granted { scripts: scripts_hash(holding.keys(), ranges) },
        Ok(Grant::Behind) => Message::Behind(holding.marks()),
        Ok(Grant::No(refusal)) => return core.refuse(&topic, from, refusal),
        Err(error) => Message::Refuse(Refusal::Storage(error.to_string())),
    };
    let granted = matches!(answer, Message::Granted { .. });
    core.send(&topic, 0, from, &answer);
    if granted && let Some(host) = core.host() {
        host.leased_elsewhere(topic.wallet, ranges);
    }
}

/// Leases the requested number of indexes on each chain from t members. Returns the ranges that this coordinator now
/// owns.
pub async fn lease(
    core: &Core,
    holding: &Arc<Holding>,
    counts: &[(ChainId, u32)],
) -> Result<Vec<LeaseRange>, QuorumError> {
    switching::across(core, holding, async |holding, other_epoch| lease_in(core, holding, counts, other_epoch).await)
        .await
}

async fn lease_in(
    core: &Core,
    holding: &Holding,
    counts: &[(ChainId, u32)],
    other_epoch: &OtherEpoch,
) -> Result<Vec<LeaseRange>, QuorumError> {
    if let Some(refusal) = holding.own_refusal(&core.me()) {
        return Err(QuorumError::OwnRefusal(refusal));
    }
    let storage = |error: HoldingError| QuorumError::Storage(error.to_string());
    // After a restore from an old backup, the chain can show payments above every high-water mark that the members
    // remember.
    let used = holding.used_ends().map_err(storage)?;
    for tries in 0..MAX_TRIES {
        let marks: BTreeMap<ChainId, u32> = holding.marks().into_iter().collect();
        let ranges: Vec<LeaseRange> = counts
            .iter()
            .map(|(chain, count)| LeaseRange {
                chain: *chain,
                first: marks.get(chain).max(used.get(chain)).copied().unwrap_or(0),
                count: (*count).clamp(1, MAX_COUNT),
            })
            .collect();
        if malformed(&ranges).is_some() {
            return Err(QuorumError::Internal("no address indexes are left".to_owned()));
        }
        // Another coordinator has just taken part of the range.
        if !holding.take(&ranges).map_err(storage)? {
            continue;
        }
        match ask(core, holding, &ranges, other_epoch).await {
            Ok(true) => return Ok(ranges),
            Ok(false) => {}
            Err(error) => {
                holding.put_back(&ranges).map_err(storage)?;
                return Err(error);
            }
        }
        let most = STEP_BACK_MS << tries.min(5);
        sleep(Duration::from_millis(entropy::number() % most)).await;
    }
    Err(QuorumError::Busy)
}

/// Requests grants for the ranges. Returns false, after raising the high-water marks, if another coordinator holds part
/// of them.
async fn ask(
    core: &Core,
    holding: &Holding,
    ranges: &[LeaseRange],
    other_epoch: &OtherEpoch,
) -> Result<bool, QuorumError> {
    let topic = core.fresh_topic(holding.wallet(), holding.epoch());
    let info = core.session_info(&topic, SessionKind::Lease, core.me());
    let inbox = core.sessions.open(info).map_err(|_| QuorumError::Busy)?;
    let suspended = holding.suspended();
    let asked = holding.members().iter().copied().filter(|member| !suspended.contains(member));
    let link = Link::new(core, topic, inbox, asked);
    let unreachable = link.send_all(0, &Message::Lease(ranges.to_vec()));
    let expected = scripts_hash(holding.keys(), ranges);
    let mut missing: Vec<Missing> = unreachable.iter().map(|member| Missing::unreachable(core, *member)).collect();
    let mut waiting: Vec<MemberId> =
        link.others().iter().filter(|member| !unreachable.contains(member)).copied().collect();
    let needed = usize::from(holding.threshold());
    let mut granted = 1;
    let mut behind = Vec::new();
    let indexes = ranges.iter().map(|range| range.count).fold(0, u32::saturating_add);
    let deadline = Instant::now() + ANSWER_DEADLINE + ANSWER_PER_INDEX * indexes;
    while granted < needed && !waiting.is_empty() {
        link.note("waiting for grants", waiting.iter().copied());
        match link.next(deadline).await {
            Heard::Message(from, message) if waiting.contains(&from) => {
                waiting.retain(|member| *member != from);
                match message {
                    Message::Granted { scripts } if scripts == expected => granted += 1,
                    Message::Granted { .. } => {
                        tracing::warn!(member = %from, "a member derives other scripts for this wallet");
                        missing.push(Missing { member: from, why: "derives other addresses".to_owned() });
                    }
                    Message::Behind(marks) => behind.push((from, marks)),
                    Message::Refuse(refusal) => {
                        if let Refusal::OtherEpoch(theirs) = refusal {
                            holding.heard_of_epoch(Epoch(theirs));
                            other_epoch.note();
                        }
                        missing.push(Missing::refused(from, &refusal));
                    }
                    _ => missing.push(Missing::silent(from)),
                }
            }
            Heard::Message(..) => {}
            Heard::Down(member) => {
                if waiting.contains(&member) {
                    waiting.retain(|other| *other != member);
                    missing.push(Missing::unreachable(core, member));
                }
            }
            Heard::Stop => return Err(QuorumError::Stopped),
            Heard::Deadline => {
                missing.extend(waiting.drain(..).map(|member| {
                    core.suspect(member);
                    Missing::silent(member)
                }));
            }
        }
    }
    if granted >= needed {
        return Ok(true);
    }
    for (member, marks) in &behind {
        follow(core, holding, *member, marks).map_err(|error| QuorumError::Storage(error.to_string()))?;
    }
    if !behind.is_empty() {
        return Ok(false);
    }
    Err(QuorumError::NotEnough {
        what: "confirm addresses",
        needed: needed - 1,
        ready: granted - 1,
        missing: MissingList(missing),
    })
}

/// Raises the address high-water marks to those reported by a member, and makes the wallet watch the new ranges.
pub fn follow(core: &Core, holding: &Holding, by: MemberId, marks: &[(ChainId, u32)]) -> Result<(), HoldingError> {
    let new = holding.raise_marks(by, marks)?;
    if !new.is_empty()
        && let Some(host) = core.host()
    {
        host.leased_elsewhere(holding.wallet(), &new);
    }
    Ok(())
}

/// Asks a newly connected member for its address high-water marks, so that its scripts are watched here too. Also
/// learns its epoch: it may have joined while this node was offline, or reshared without this node.
pub async fn compare_marks(core: &Arc<Core>, member: MemberId) {
    let is_of = |holding: &Arc<Holding>| holding.index_of(&member).is_some();
    let is_configured = || !core.holdings().is_empty() && core.policy().cosigners.contains(&member);
    if core.is_stopping() || !(core.holdings().iter().any(is_of) || is_configured()) {
        return;
    }
    let topic = core.fresh_topic(NO_WALLET, Epoch(0));
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let Ok(inbox) = core.sessions.open(info) else { return };
    let link = Link::new(core, topic, inbox, [member]);
    if !link.send(member, 0, &Message::Probe) {
        return;
    }
    let Heard::Message(_, Message::Status(status)) = link.next(Instant::now() + PROBE_DEADLINE).await else { return };
    drop(link);
    let is_listed = |holding: &Arc<Holding>| status.wallets.iter().any(|row| row.wallet == holding.wallet());
    let unlisted = core.holdings().iter().filter(|of| is_of(of) && !is_listed(of)).map(|of| of.wallet()).collect();
    ask_what_became(core, member, unlisted);
    for row in status.wallets {
        let Some(holding) = core.holding(&row.wallet) else { continue };
        holding.heard_of_epoch(row.epoch);
        if holding.index_of(&member).is_none() {
            continue;
        }
        fence::compare(core, &holding, member, row.yours.as_ref());
        if holding.suspended().contains(&member) {
            continue;
        }
        if let Err(error) = follow(core, &holding, member, &row.marks) {
            tracing::warn!(wallet = holding.name(), %error, "address leases of other coordinators not stored");
        }
    }
}

/// Queries the outcome for wallets that a peer did not list. Members report a wallet only to its current members, so a
/// removed member has to ask. Runs in the background, because an unresponsive member costs one timeout per wallet.
fn ask_what_became(core: &Arc<Core>, unlisted_by: MemberId, wallets: Vec<WalletId>) {
    if wallets.is_empty() {
        return;
    }
    let Some(one_at_a_time) = core.reserve(&format!("\0unlisted {unlisted_by}")) else { return };
    core.spawn(async move |core| {
        let _one_at_a_time = one_at_a_time;
        for holding in wallets.iter().filter_map(|wallet| core.holding(wallet)) {
            if !core.is_stopping() && holding.later_epoch().is_none() && redeal::is_left_behind(core, &holding).await {
                holding.heard_of_epoch(Epoch(holding.epoch().0.saturating_add(1)));
            }
        }
    });
}
