//! Surveys the other members before a ceremony for their status and public keys, and decides how much of the answers to
//! believe.
//!
//! All queries go out in parallel, so that members that are offline, silent, on an old version or on another chain are
//! identified within a second. Anyone can forge the keys of a later epoch with invented members. Such keys are
//! therefore believed only if t members of this member's own epoch have signed for them, or t members of a roster that
//! this member has agreed to report them. At least one of those t is honest.

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::Network;
use tss_wallet::{MemberId, PublicKeys, Roster, Split};

use crate::context::Context;
use crate::error::{Absence, Missing, QuorumError};
use crate::protocol::reshare::decode_keys;
use crate::session::channel::{Received, Session};
use crate::session::table::SessionKind;
use crate::timeouts::Timeout;
use crate::wire::version::Feature;
use crate::wire::{MAX_FORK, Message, PROTOCOL_VERSION, SessionHeader, Status};

/// The maximum number of earlier epochs' public keys accepted from one member.
const MAX_EARLIER: usize = 64;
/// How many blocks a member may be behind this node. Not enforced on regtest.
pub(crate) const MAX_BEHIND: u32 = 6;

/// The answers to a survey.
#[derive(Default)]
pub(crate) struct Survey {
    /// The members that can take part, with their reported status.
    pub ready: BTreeMap<MemberId, Status>,
    /// The members that cannot take part, with the reason.
    pub missing: BTreeMap<MemberId, Missing>,
    /// The public keys that members hold or have held, latest epoch first, with verified certificates.
    pub shown: Vec<(MemberId, PublicKeys)>,
}

impl Survey {
    /// Counts the members that speak an older protocol as missing. They can sign, but not take part in a ceremony.
    pub fn for_ceremony(mut self) -> Self {
        self.ready.retain(|member, status| {
            let is_current = status.version >= PROTOCOL_VERSION;
            if !is_current {
                self.missing.insert(*member, Missing { member: *member, why: Absence::MustUpgrade(status.version) });
            }
            is_current
        });
        self
    }

    /// Counts the members that cannot hold imported keys as missing.
    pub fn for_imported_keys(mut self, cx: &Context) -> Self {
        self.ready.retain(|member, _| {
            let can_hold = cx.peers.negotiated(member).has(Feature::ImportedKeys);
            if !can_hold {
                self.missing.insert(*member, Missing { member: *member, why: Absence::NoImportedKeys });
            }
            can_hold
        });
        self
    }
}

/// Asks the members in `how` for their status, and those in `keys` for the wallet's public keys. Returns when all have
/// answered or the timeout expires.
pub(crate) async fn ask(
    cx: &Context,
    header: SessionHeader,
    how: &BTreeSet<MemberId>,
    keys: &BTreeSet<MemberId>,
    timeout: Timeout,
) -> Result<Survey, QuorumError> {
    let info = cx.session_info(&header, SessionKind::Probe, cx.me());
    let inbox = cx.sessions.open_own(info, timeout.work).await.map_err(|_| QuorumError::Busy)?;
    let channel = Session::new(&cx.peers, header, inbox, how.union(keys).copied());
    let deadline = channel.deadline(timeout);
    let mut surveyed = Survey::default();
    let mut unheard: BTreeSet<MemberId> = how.intersection(channel.others()).copied().collect();
    let mut unshown: BTreeSet<MemberId> = keys.intersection(channel.others()).copied().collect();
    let mut told_earlier = BTreeSet::new();
    for member in channel.others() {
        let reached = (!unheard.contains(member) || channel.send(*member, 0, &Message::Probe))
            && (!unshown.contains(member) || channel.send(*member, 0, &Message::AskKeys));
        if !reached {
            unshown.remove(member);
            if unheard.remove(member) {
                surveyed.missing.insert(*member, cx.peers.unreachable(*member));
            }
        }
    }
    while !unheard.is_empty() || !unshown.is_empty() {
        match channel.next(deadline).await {
            Received::Message(from, Message::Status(status)) if unheard.remove(&from) => match unfit(cx, &status) {
                Some(why) => {
                    surveyed.missing.insert(from, Missing { member: from, why });
                }
                None => {
                    surveyed.ready.insert(from, status);
                }
            },
            Received::Message(from, Message::Earlier(keys))
                if unshown.contains(&from) && keys.len() <= MAX_EARLIER && told_earlier.insert(from) =>
            {
                surveyed.shown.extend(keys.iter().filter_map(decode_keys).map(|keys| (from, keys)));
            }
            Received::Message(from, Message::Keys(keys)) if unshown.remove(&from) => {
                surveyed.shown.extend(keys.as_ref().and_then(decode_keys).map(|keys| (from, keys)));
            }
            Received::Message(..) => {}
            Received::Down(member) => {
                unshown.remove(&member);
                if unheard.remove(&member) {
                    surveyed.missing.insert(member, cx.peers.unreachable(member));
                }
            }
            Received::Stop => return Err(QuorumError::Stopped),
            Received::Deadline => break,
        }
    }
    // Put a member's current keys before its earlier ones.
    surveyed.shown.sort_by_key(|(_, keys)| std::cmp::Reverse(keys.epoch));
    surveyed.missing.extend(unheard.into_iter().map(|member| (member, Missing::silent(member))));
    Ok(surveyed)
}

/// The reason why a member cannot take part now, judging by its reported status.
fn unfit(cx: &Context, status: &Status) -> Option<Absence> {
    if cx.network() == Network::Regtest {
        return None;
    }
    let (theirs, mine) = (status.tip_height, cx.chain().tip().height);
    if theirs.saturating_add(MAX_BEHIND) < mine {
        return Some(Absence::ChainBehind { theirs, mine });
    }
    let buried = theirs.saturating_sub(MAX_FORK);
    let known = cx.chain().active_hash(buried)?;
    (known != status.buried).then_some(Absence::OtherChain { height: buried, hash: status.buried })
}

/// The latest believable epoch in `later`. It must be reported by t members of the roster of `known` or, because
/// membership may have changed, of this node's configured co-signers; or be linked to `known` by threshold signatures.
pub(crate) fn later_epoch<'a>(
    cx: &Context,
    known: &PublicKeys,
    later: &[&'a PublicKeys],
    shown: &[(MemberId, PublicKeys)],
) -> Option<&'a PublicKeys> {
    let configured = cx.membership().cosigners.into_iter().chain([cx.me()]).collect();
    let configured = Roster::new(known.roster.threshold(), configured, Split::Accepted).ok();
    let rosters = [Some(&known.roster), configured.as_ref()].into_iter().flatten();
    let shown = rosters.filter_map(|roster| proven(later, shown, roster));
    shown.chain(signed_for(later, known)).max_by_key(|keys| keys.epoch)
}

/// The latest keys in `later` that are linked to `known` by a chain of epochs, each signed for by a threshold of the
/// members of the one before. It does not matter who reports them or how many signers have left since.
pub(crate) fn signed_for<'a>(later: &[&'a PublicKeys], known: &PublicKeys) -> Option<&'a PublicKeys> {
    let after = |known: &PublicKeys| later.iter().rev().find(|keys| keys.follows(known)).copied();
    // Follow the chain from one roster to the next.
    std::iter::successors(after(known), |found| after(found)).last()
}

/// How many members of a roster report these keys.
pub(crate) fn witnesses(shown: &[(MemberId, PublicKeys)], keys: &PublicKeys, roster: &Roster) -> usize {
    let statement = keys.statement();
    let shows = |(member, theirs): &&(MemberId, PublicKeys)| {
        roster.index_of(member).is_some() && theirs.statement() == statement
    };
    // A member may report the same keys more than once.
    shown.iter().filter(shows).map(|(member, _)| *member).collect::<BTreeSet<MemberId>>().len()
}

/// The last of `keys` that a threshold of the roster's members report.
pub(crate) fn proven<'a>(
    keys: &[&'a PublicKeys],
    shown: &[(MemberId, PublicKeys)],
    roster: &Roster,
) -> Option<&'a PublicKeys> {
    keys.iter().rev().find(|keys| witnesses(shown, keys, roster) >= usize::from(roster.threshold())).copied()
}
