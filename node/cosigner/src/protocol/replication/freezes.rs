//! Applies the freezes in arriving facts, and passes them on.
//!
//! Facts are read here before they are stored, because the store refuses them while the disk is full or an unloaded wallet has a
//! backlog.
//!
//! A copy of the identity file can sign this member's own record. So that record can freeze the wallet, but never ends a freeze.
//!
//! A freeze also spreads from a wallet to its predecessors, and never the other way, since a predecessor may have a stolen member.
//! It keeps its author and number there, so that suspending that author stops it, and one lift ends it however it arrives.

use std::sync::Arc;

use keyless_signer::error::state::StateError;
use keyless_signer::schema::rows;
use keyless_signer::state::replica::decode;
use keyless_signer::state::rosters;
use keyless_signer::wire::facts::{Fact, Topic};
use keyless_signer::wire::freeze::{Freeze, FreezeRecord, ObeyedFreeze};
use keyless_signer::wire::refusal::peer_name;
use keyless_signer::wire::warnings::Report;
use tss_wallet::audit::{Entry, Kind};
use tss_wallet::roster::MAX_MEMBERS;
use tss_wallet::text::escape_controls;
use tss_wallet::{MemberId, WalletId};

use crate::context::parts::Publishing;
use crate::protocol::replication::reports::{has_other_operators, own_report, publish_report, send_unstored};
use crate::protocol::{lineage, replication, rollback};
use crate::share::epoch::EpochState;
use crate::share::replication::exchange::Contact;
use crate::share::report;

/// The stored facts with the present members' records.
pub(super) fn stored(share_state: &EpochState) -> Vec<Fact> {
    let facts = rows::or_warn(share_state.db(), share_state.facts().versions(Topic::WARNING, FreezeRecord::SUBJECT));
    facts.into_iter().flatten().filter(|fact| share_state.index_of(&fact.author).is_some()).collect()
}

/// The maintenance tick: repeats a failed write, and applies facts that were stored before an upgrade or a reshare.
pub(crate) fn maintain(cx: Publishing<'_>, share_state: &EpochState) {
    apply(cx, share_state, &stored(share_state), |_| true);
    if share_state.freezes().is_recovering() && replication::contact(cx.peers, share_state) != Contact::Away {
        share_state.freezes().end_recovery();
    }
    commit_or_warn(cx, share_state);
}

/// Handles unverified facts of any topic.
pub(super) fn on_facts(cx: Publishing<'_>, share_state: &EpochState, facts: &[Fact]) {
    let before = share_state.freezes().record().obeyed;
    apply(cx, share_state, facts, |fact| fact.has_valid_signature(&fact.id(&share_state.wallet())));
    // An ignored freeze is stored at the next tick, so that a suspended member cannot force writes.
    if share_state.freezes().record().obeyed != before {
        commit_or_warn(cx, share_state);
    }
}

fn apply(cx: Publishing<'_>, share_state: &EpochState, facts: &[Fact], is_authentic: impl Fn(&Fact) -> bool) {
    let record_of = |member: MemberId| {
        let is_record = |fact: &&Fact| {
            fact.topic == Topic::WARNING && fact.subject == FreezeRecord::SUBJECT && fact.author == member
        };
        decode::<FreezeRecord>(facts.iter().rfind(is_record).filter(|fact| is_authentic(fact))?)
    };
    // This member's own record comes first: after a restore, it says which freezes were lifted here.
    if let Some(own) = record_of(cx.me()) {
        apply_own(cx, share_state, own);
    }
    for (reporter, record) in share_state.others().filter_map(|member| Some((member, record_of(member)?))) {
        let (known, mut excluded) = (share_state.freezes().record(), share_state.excluded());
        excluded.remove(&cx.me());
        for (author, obeyed) in record.obeyed {
            if !is_new(cx, &known, &author, &obeyed.freeze) {
                continue;
            }
            let Some(frozen) = wallet_of(cx, share_state, &author, &obeyed.freeze) else { continue };
            if frozen != share_state.wallet() {
                let is_suspended_there =
                    cx.shares.get(&frozen).is_some_and(|successor| successor.excluded().contains(&author));
                if !obeyed.is_lifted && !excluded.contains(&reporter) {
                    inherit(cx, share_state, author, obeyed.freeze, reporter, is_suspended_there);
                }
            } else if !concerns_this_member(cx.me(), share_state, &author, &obeyed) {
                continue;
            } else if excluded.contains(&author) {
                share_state.freezes().ignore(author, obeyed.freeze.number);
            } else if !excluded.contains(&reporter) {
                obey(cx, share_state, author, obeyed.freeze, reporter);
            }
        }
    }
}

/// The wallet for which the author has signed a freeze: this one, or one that came after it.
fn wallet_of(cx: Publishing<'_>, share_state: &EpochState, author: &MemberId, freeze: &Freeze) -> Option<WalletId> {
    if freeze.is_valid(&share_state.wallet(), author) {
        return Some(share_state.wallet());
    }
    let mut later = lineage::successors(share_state);
    let relatives = lineage::relatives(share_state.wallet(), cx.shares.all());
    for successor in relatives.iter().filter(|relative| !relative.is_predecessor) {
        later.extend(lineage::successors(&successor.share_state));
    }
    later.into_iter().find(|wallet| freeze.is_valid(wallet, author))
}

/// Applies a successor's freeze. `reporter` is a member of this wallet, and could have frozen it itself.
fn inherit(
    cx: Publishing<'_>,
    share_state: &EpochState,
    author: MemberId,
    freeze: Freeze,
    reporter: MemberId,
    is_suspended_there: bool,
) {
    if author == cx.me() {
        // Signed for this wallet, it also stops the members that run 0.5.0 or earlier.
        let own =
            Freeze::new(&share_state.wallet(), cx.peers.identity(), freeze.number, share_state.epoch(), &freeze.reason);
        return obey(cx, share_state, author, own, reporter);
    }

    let known = share_state.freezes().record();
    // A reporter can invent authors, so their number is bounded.
    let is_full = known.in_force().count() >= 2 * MAX_MEMBERS;
    if is_suspended_there || share_state.excluded().contains(&author) {
        share_state.freezes().ignore(author, freeze.number);
    } else if !is_full {
        obey(cx, share_state, author, freeze, reporter);
    }
}

/// Freezes the wallets that this member's operator has retired for a frozen one. A circle ends, because no freeze is new twice.
fn spread(cx: Publishing<'_>, successor: &EpochState, record: &FreezeRecord) {
    let is_predecessor = |other: &Arc<EpochState>| other.retirement().retired_for() == Some(successor.wallet());
    for predecessor in cx.shares.all().into_iter().filter(is_predecessor) {
        let before = predecessor.freezes().record();
        for (author, freeze) in record.in_force().filter(|(author, freeze)| is_new(cx, &before, author, freeze)) {
            inherit(cx, &predecessor, *author, freeze.clone(), cx.me(), false);
        }
        if predecessor.freezes().record() != before {
            commit_or_warn(cx, &predecessor);
        }
    }
}

fn apply_own(cx: Publishing<'_>, share_state: &EpochState, own: FreezeRecord) {
    let (freezes, known) = (share_state.freezes(), share_state.freezes().record());
    for (author, ObeyedFreeze { freeze, is_lifted }) in own.obeyed {
        // A recovering member may not know the former members yet.
        if !is_new(cx, &known, &author, &freeze)
            || !(freezes.is_recovering() || share_state.is_or_was_member(&author))
            || wallet_of(cx, share_state, &author, &freeze).is_none()
        {
            continue;
        }
        if !is_lifted {
            obey(cx, share_state, author, freeze, cx.me());
        } else if freezes.recover_lifted(author, freeze) {
            let detail =
                format!("this member's published record says that it had lifted the freeze by {}", peer_name(&author));
            tracing::warn!(wallet = share_state.name(), "{detail}");
            report::audit(share_state, &audit_entry(cx.chain.now(), cx.me(), "unfreeze", detail));
        }
    }
}

/// The upper limit grows with time, so that a copy of an author's identity cannot use up the numbers of its later freezes.
fn is_new(cx: Publishing<'_>, known: &FreezeRecord, author: &MemberId, freeze: &Freeze) -> bool {
    freeze.number > known.latest(author) && freeze.number.saturating_sub(cx.chain.now()) <= u64::MAX / 2
}

/// A freeze from before this member joined, or by a former member, counts only while it is in force on the reporter.
fn concerns_this_member(me: MemberId, share_state: &EpochState, author: &MemberId, reported: &ObeyedFreeze) -> bool {
    if share_state.index_of(author).is_none() {
        return !reported.is_lifted && share_state.facts().authors().contains(author);
    }
    // A new member also stores the roster that dealt its share.
    let rosters = rows::or_warn(share_state.db(), rosters::rosters(share_state.db())).unwrap_or_default();
    let joined = rosters.iter().find(|(_, roster)| roster.index_of(&me).is_some()).map(|(epoch, _)| *epoch);
    !reported.is_lifted || joined <= Some(reported.freeze.epoch)
}

/// Puts a new freeze in force and logs it. The caller then calls [`commit`].
pub(crate) fn obey(cx: Publishing<'_>, share_state: &EpochState, author: MemberId, freeze: Freeze, reporter: MemberId) {
    let is_repeated = share_state.freezes().record().in_force().any(|(known, _)| *known == author);
    let relay = if reporter == author { String::new() } else { format!(" (relayed by {})", peer_name(&reporter)) };
    let detail = format!("{}{relay}", escape_controls(&freeze.reason));
    if !share_state.freezes().obey(author, freeze, reporter) {
        return;
    }
    let (wallet, entry) = (share_state.name(), audit_entry(cx.chain.now(), author, "freeze", detail));
    let logged = if is_repeated && author != cx.me() {
        share_state.enforcer().log_rate_limited(entry)
    } else {
        tracing::warn!(wallet, by = peer_name(&author), reason = entry.detail, "the wallet is frozen");
        share_state.enforcer().log(&entry)
    };
    if let Err(error) = logged {
        tracing::error!(wallet, %error, "a freeze is missing from the audit log");
    }
}

pub(crate) fn audit_entry(time: u64, by: MemberId, outcome: &str, detail: String) -> Entry {
    let (kind, member, outcome) = (Kind::Suspension, Some(by), outcome.to_owned());
    Entry { time, kind, request: None, session: None, member, txid: None, outcome, detail }
}

/// Stores this member's record and publishes it. The other members get it even if this one cannot write.
pub(crate) fn commit(cx: Publishing<'_>, share_state: &EpochState) -> Result<(), StateError> {
    let record = share_state.freezes().record();
    let stored = share_state.freezes().store();
    if has_other_operators(cx.settings)
        && own_report::<FreezeRecord>(cx.me(), share_state).unwrap_or_default() != record
    {
        rollback::announce(cx.peers, share_state);
        if publish_report(cx, share_state, Some(&record)).is_err() {
            send_unstored(cx, share_state, &record);
        }
    }
    if record.is_frozen() {
        spread(cx, share_state, &record);
    }
    stored
}

fn commit_or_warn(cx: Publishing<'_>, share_state: &EpochState) {
    if let Err(error) = commit(cx, share_state) {
        tracing::warn!(wallet = share_state.name(), %error, "a freeze could not be stored; trying again later");
    }
}
