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

use crate::context::Core;
use crate::context::config::Layout;
use crate::context::locks::LockKey;
use crate::env::{Instant, entropy, sleep};
use crate::error::state::HoldingError;
use crate::error::{Absence, Missing, MissingList, QuorumError};
use crate::protocol::epoch_retry::{self, OtherEpoch};
use crate::protocol::{reshare, rollback};
use crate::session::channel::{Heard, Link};
use crate::session::gather::Reply;
use crate::session::table::SessionKind;
use crate::share::epoch::Holding;
use crate::share::leases::Grant;
use crate::timeouts::{ADDRESS_LEASE_PER_INDEX, ADDRESS_LEASE_REPLY, STATUS_REPLY};
use crate::wire::refusal::{Refusal, peer_name};
use crate::wire::{LeaseRange, Message, NO_WALLET, Topic};

/// Maximum number of indexes per range, and of ranges per request.
const MAX_COUNT: u32 = 10_000;
const MAX_RANGES: usize = 8;
/// Upper bound on leased indexes. Non-hardened BIP32 indexes end at 2³¹.
const MAX_INDEX: u32 = 1 << 30;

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
        return holding.leases().take(ranges).map(|taken| if taken { Grant::Yes } else { Grant::Behind });
    }
    holding.leases().grant(to, ranges, Instant::now())
}

/// Handles a lease request from another coordinator.
pub fn asked(core: &Arc<Core>, from: MemberId, topic: Topic, ranges: &[LeaseRange]) {
    let Some(holding) = core.shares.of_member(&topic.wallet, &from) else {
        return core.peers.refuse(&topic, from, Refusal::UnknownWallet);
    };
    if holding.epoch() != topic.epoch {
        return core.peers.refuse(&topic, from, Refusal::OtherEpoch(holding.epoch().0));
    }
    if holding.is_unconfirmed() {
        return core.peers.refuse(&topic, from, Refusal::Restored);
    }
    if let Err(refusal) = holding.remembers() {
        return core.peers.refuse(&topic, from, refusal);
    }
    let suspended = holding.suspended();
    if let Some(member) = [from, core.me()].iter().find(|member| suspended.contains(member)) {
        return core.peers.refuse(&topic, from, Refusal::Suspended(peer_name(member)));
    }
    if let Some(refusal) = malformed(ranges) {
        return core.peers.refuse(&topic, from, refusal);
    }
    let answer = match grant(core, &holding, from, ranges) {
        Ok(Grant::Yes) => Message::Granted { scripts: scripts_hash(holding.keys(), ranges) },
        Ok(Grant::Behind) => Message::Behind(holding.leases().marks()),
        Ok(Grant::No(refusal)) => return core.peers.refuse(&topic, from, refusal),
        Err(error) => Message::Refuse(Refusal::Storage(error.to_string())),
    };
    let granted = matches!(answer, Message::Granted { .. });
    core.peers.send(&topic, 0, from, &answer);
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
    epoch_retry::across(core, holding, async |holding, other_epoch| lease_in(core, holding, counts, other_epoch).await)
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
    let storage = QuorumError::from;
    // After a restore from an old backup, the chain can show payments above every high-water mark that the members
    // remember.
    let used = holding.leases().used_ends().map_err(storage)?;
    for tries in 0..MAX_TRIES {
        let marks: BTreeMap<ChainId, u32> = holding.leases().marks().into_iter().collect();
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
        if !holding.leases().take(&ranges).map_err(storage)? {
            continue;
        }
        match ask(core, holding, &ranges, other_epoch).await {
            Ok(true) => return Ok(ranges),
            Ok(false) => {}
            Err(error) => {
                holding.leases().put_back(&ranges).map_err(storage)?;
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
    let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
    let info = core.session_info(&topic, SessionKind::Lease, core.me());
    let inbox = core.sessions.open(info).map_err(|_| QuorumError::Busy)?;
    let suspended = holding.suspended();
    let asked = holding.members().iter().copied().filter(|member| !suspended.contains(member));
    let link = Link::new(&core.peers, topic, inbox, asked);
    let mut replies = link.gather(&Message::Lease(ranges.to_vec())).showing("waiting for grants");
    let expected = scripts_hash(holding.keys(), ranges);
    let mut missing = Vec::new();
    let needed = usize::from(holding.threshold());
    let mut granted = 1;
    let mut behind = Vec::new();
    let indexes = ranges.iter().map(|range| range.count).fold(0, u32::saturating_add);
    let deadline = Instant::now() + ADDRESS_LEASE_REPLY + ADDRESS_LEASE_PER_INDEX * indexes;
    while granted < needed
        && let Some(reply) = replies.next(deadline, |_| true).await?
    {
        match reply {
            Reply::Answer(from, message) => match *message {
                Message::Granted { scripts } if scripts == expected => granted += 1,
                Message::Granted { .. } => {
                    tracing::warn!(member = %from, "a member derives other scripts for this wallet");
                    missing.push(Missing { member: from, why: Absence::OtherAddresses });
                }
                Message::Behind(marks) => behind.push((from, marks)),
                Message::Refuse(refusal) => {
                    if let Refusal::OtherEpoch(theirs) = refusal {
                        holding.later().heard_of_epoch(Epoch(theirs));
                        other_epoch.note();
                    }
                    missing.push(Missing::refused(from, &refusal));
                }
                _ => missing.push(Missing::silent(from)),
            },
            Reply::Unreachable(member) => missing.push(core.peers.unreachable(member)),
            Reply::Silent(members) => {
                for member in members {
                    core.peers.suspect(member);
                    missing.push(Missing::silent(member));
                }
            }
        }
    }
    if granted >= needed {
        return Ok(true);
    }
    for (member, marks) in &behind {
        follow(core, holding, *member, marks).map_err(QuorumError::from)?;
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
    let new = holding.leases().raise_marks(by, marks)?;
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
    let is_configured = || !core.shares.holdings().is_empty() && core.policy().cosigners.contains(&member);
    if core.is_stopping() || !(core.shares.holdings().iter().any(is_of) || is_configured()) {
        return;
    }
    let topic = core.peers.fresh_topic(NO_WALLET, Epoch(0));
    let info = core.session_info(&topic, SessionKind::Probe, core.me());
    let Ok(inbox) = core.sessions.open(info) else { return };
    let link = Link::new(&core.peers, topic, inbox, [member]);
    if !link.send(member, 0, &Message::Probe) {
        return;
    }
    let Heard::Message(_, Message::Status(status)) = link.next(Instant::now() + STATUS_REPLY).await else { return };
    drop(link);
    let is_listed = |holding: &Arc<Holding>| status.wallets.iter().any(|row| row.wallet == holding.wallet());
    let unlisted =
        core.shares.holdings().iter().filter(|of| is_of(of) && !is_listed(of)).map(|of| of.wallet()).collect();
    ask_what_became(core, member, unlisted);
    for row in status.wallets {
        let Some(holding) = core.shares.holding(&row.wallet) else { continue };
        holding.later().heard_of_epoch(row.epoch);
        if holding.index_of(&member).is_none() {
            continue;
        }
        rollback::compare(core, &holding, member, row.yours.as_ref());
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
    let Some(one_at_a_time) = core.locks.try_lock(LockKey::UnlistedBy(unlisted_by)) else { return };
    core.spawn(async move |core| {
        let _one_at_a_time = one_at_a_time;
        for holding in wallets.iter().filter_map(|wallet| core.shares.holding(wallet)) {
            if !core.is_stopping()
                && holding.later().later_epoch().is_none()
                && reshare::is_left_behind(core, &holding).await
            {
                holding.later().heard_of_epoch(Epoch(holding.epoch().0.saturating_add(1)));
            }
        }
    });
}
