//! Whose logs a member keeps: those of present and former members.
//!
//! A member that joined late has not seen every earlier roster. It accepts an unknown author only if a threshold of one roster
//! vouches for it, because one member could otherwise invent authors and fill a quota for each.

use keyless_signer::error::facts::FactError;
use keyless_signer::schema::rows;
use keyless_signer::state::rosters;
use keyless_signer::wire::facts::Topic;
use tss_wallet::{MemberId, Roster};

use crate::context::parts::Publishing;
use crate::protocol::replication::publish;
use crate::share::epoch::EpochState;

pub(super) fn is_author(share_state: &EpochState, author: &MemberId) -> Result<bool, FactError> {
    if share_state.is_or_was_member(author) {
        return Ok(true);
    }
    let vouchers = share_state.facts().versions(Topic::FORMER_MEMBER, author.as_bytes())?;
    let knows_author = |roster: &Roster| {
        let vouching = vouchers.iter().filter(|fact| roster.index_of(&fact.author).is_some()).count();
        roster.index_of(author).is_some() || vouching >= usize::from(roster.threshold())
    };
    Ok(rosters::rosters(share_state.db())?.iter().any(|(_, roster)| knows_author(roster)))
}

/// Vouches for each former member whose log this member keeps.
pub(super) fn vouch_for_former_members(cx: Publishing<'_>, share_state: &EpochState) {
    let vouch = |author: MemberId| {
        let vouchers = share_state.facts().versions(Topic::FORMER_MEMBER, author.as_bytes())?;
        if vouchers.iter().any(|fact| fact.author == cx.me()) {
            return Ok(());
        }
        publish(cx, share_state, Topic::FORMER_MEMBER, author.as_bytes(), Some(Vec::new()))
    };
    let mut former = share_state.facts().authors().into_iter().filter(|author| share_state.index_of(author).is_none());
    rows::or_warn(share_state.db(), former.try_for_each(vouch));
}
