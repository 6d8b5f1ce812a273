//! Publishes this member's suspensions, and takes back those that it has lost in a restore.
//!
//! The other members read one list. Beside it each suspension has a fact of its own, because a restored member may publish a new
//! list before it has heard of its last one. A copy of the identity file can sign these facts, so they never resume a member.

use std::collections::{BTreeMap, BTreeSet};

use keyless_signer::error::facts::FactError;
use keyless_signer::error::state::StateError;
use keyless_signer::state::replica::decode;
use keyless_signer::wire::facts::{Fact, Topic};
use keyless_signer::wire::refusal::peer_name;
use keyless_signer::wire::warnings::{Report, SuspensionList, shortened, suspended_member, suspension_subject};
use tss_wallet::MemberId;

use crate::context::parts::{Publishing, Replication};
use crate::protocol::replication::freezes::audit_entry;
use crate::protocol::replication::publish;
use crate::protocol::replication::reports::{has_other_operators, is_own_news, own_report, publish_report};
use crate::protocol::reshare::running;
use crate::share::epoch::EpochState;

/// A member with this many suspensions takes back only those of present members.
const MAX_RECOVERED: usize = 64;

/// Durably suspends or resumes a member, and logs that with `detail`.
pub(crate) fn apply(
    cx: Replication<'_>,
    share_state: &EpochState,
    member: MemberId,
    reason: Option<&str>,
    detail: String,
) -> Result<(), StateError> {
    share_state.suspend(member, reason)?;
    if reason.is_some() {
        running::abort_ceremonies_with(cx.sessions, share_state.wallet(), &member);
    }
    cx.limits.reset_aborted_reshares(share_state.wallet());
    let outcome = if reason.is_some() { "suspend" } else { "resume" };
    share_state.enforcer().log(&audit_entry(cx.chain.now(), member, outcome, detail))
}

/// Brings this member's facts in step with its operator's suspensions.
pub(crate) fn publish_own(cx: Publishing<'_>, share_state: &EpochState) -> Result<(), FactError> {
    if !has_other_operators(cx.settings) {
        return Ok(());
    }
    let (facts, suspensions) = (share_state.facts(), share_state.suspensions());
    let candidates = share_state.members().iter().copied().chain(facts.authors()).chain(share_state.suspended());
    for member in BTreeSet::from_iter(candidates) {
        let subject = suspension_subject(&member);
        let published = facts.by_author(Topic::WARNING, &subject, &cx.me())?.and_then(|fact| fact.value);
        let reason = suspensions.reason(&member).map(|reason| shortened(&reason).into_bytes());
        if published != reason {
            publish(cx, share_state, Topic::WARNING, &subject, reason)?;
        }
    }
    let published = own_report::<SuspensionList>(cx.me(), share_state).map(|list| list.members).unwrap_or_default();
    let members = suspensions.shared(&share_state.public().roster);
    if published != members {
        let list = SuspensionList { entries: share_state.enforcer().head().entries, members };
        publish_report(cx, share_state, Some(&list))?;
    }
    Ok(())
}

/// Suspends the members that this member's own facts name, if those facts are new here. The caller stores the facts afterwards, so
/// a stored fact that names a member who is not suspended is older than a resumption.
pub(super) fn recover(cx: Replication<'_>, share_state: &EpochState, facts: &[Fact]) -> Result<(), FactError> {
    for fact in facts.iter().filter(|fact| fact.author == cx.me() && fact.topic == Topic::WARNING) {
        let named = named_in(fact);
        if named.is_empty() || !is_own_news(cx.me(), share_state, fact)? {
            continue;
        }
        for (member, reason) in named {
            let suspended = share_state.suspended();
            // After the loss of its disk, this member may not know the former members yet.
            let has_room = suspended.len() < MAX_RECOVERED || share_state.index_of(&member).is_some();
            if has_room && !suspended.contains(&member) {
                let reason = shortened(&reason);
                let detail = format!("{reason} (from this member's published record)");
                apply(cx, share_state, member, Some(&reason), detail)?;
                let (wallet, member) = (share_state.name(), peer_name(&member));
                tracing::warn!(wallet, member, "a suspension that this member had published is in force again");
            }
        }
    }
    Ok(())
}

fn named_in(fact: &Fact) -> BTreeMap<MemberId, String> {
    if fact.subject == SuspensionList::SUBJECT {
        return decode::<SuspensionList>(fact).map(|list| list.members).unwrap_or_default();
    }
    let reason = fact.value.as_deref().map(|reason| String::from_utf8_lossy(reason).into_owned());
    suspended_member(&fact.subject).zip(reason).into_iter().collect()
}
