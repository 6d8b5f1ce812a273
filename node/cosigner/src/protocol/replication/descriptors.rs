//! Shares the descriptors that the members' policies register, so that every member's backups carry them.
//!
//! Another member's descriptor never enters this member's policy.

use std::collections::{BTreeMap, BTreeSet};

use keyless_signer::error::facts::FactError;
use keyless_signer::error::state::StateError;
use keyless_signer::policy::descriptors::{self, MAX_DESCRIPTORS};
use keyless_signer::state::replica::reports;
use keyless_signer::wire::warnings::DescriptorList;
use tss_wallet::policy::REGISTERED_DESCRIPTORS;
use tss_wallet::store::{Batch, Sync};
use tss_wallet::{Family, MemberId};

use crate::context::parts::Publishing;
use crate::protocol::replication::reports::{own_report, publish_report};
use crate::share::epoch::EpochState;

/// Backups take no further descriptors from other members once they have this many.
const MAX_REMEMBERED: usize = 4 * MAX_DESCRIPTORS;

/// The descriptors of the other members' policies that this member's lacks, each with those members. Unverified.
pub fn lacking(share_state: &EpochState) -> BTreeMap<String, Vec<MemberId>> {
    let own = share_state.enforcer().descriptor_texts();
    let mut reported = reports::<DescriptorList>(share_state.facts());
    let mut found: BTreeMap<String, Vec<MemberId>> = BTreeMap::new();
    for member in share_state.others().filter(|member| !share_state.excluded().contains(member)) {
        let texts = reported.remove(&member).unwrap_or_default().0.into_iter().take(MAX_DESCRIPTORS);
        for text in texts.filter(|text| !own.iter().any(|known| descriptors::are_same(known, text))) {
            found.entry(text).or_default().push(member);
        }
    }
    found
}

pub(crate) fn publish_own(cx: Publishing<'_>, share_state: &EpochState) -> Result<(), FactError> {
    let list = DescriptorList(share_state.enforcer().descriptor_texts());
    if own_report::<DescriptorList>(cx.me(), share_state).unwrap_or_default() == list {
        return Ok(());
    }
    publish_report(cx, share_state, Some(&list))
}

/// Adds the others' descriptors to those that backups carry, if they contain this wallet's key.
pub(crate) fn remember(cx: Publishing<'_>, share_state: &EpochState) -> Result<(), StateError> {
    let mut texts = Vec::from_iter(lacking(share_state).into_keys());
    if texts.is_empty() {
        return Ok(());
    }
    let read = || -> Result<BTreeSet<String>, StateError> {
        let row = share_state.db().get(Family::Claims, REGISTERED_DESCRIPTORS)?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&row).lines().map(str::to_owned).collect())
    };
    let known = read()?;
    let engine = cx.chain.scripts();
    let is_acceptable =
        |text: &String| !text.contains('\n') && descriptors::check(engine.as_ref(), share_state.keys(), text).is_ok();
    texts.retain(|text| known.len() < MAX_REMEMBERED && !known.contains(text) && is_acceptable(text));
    if texts.is_empty() {
        return Ok(());
    }
    // A change of the policy rewrites the same row.
    share_state.enforcer().with_writes_paused(|| {
        let mut all = read()?;
        all.extend(texts.into_iter().take(MAX_REMEMBERED.saturating_sub(all.len())));
        let row = Vec::from_iter(all).join("\n").into_bytes();
        Ok(share_state.db().write(Batch::new().put(Family::Claims, REGISTERED_DESCRIPTORS, row), Sync::Yes)?)
    })
}
