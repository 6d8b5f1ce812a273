//! The inputs of one epoch, and the choice between several epochs.

use crate::epoch::{Epoch, Share, ShareKind};
use crate::imported;
use crate::output::Failure;
use crate::reconstruct::{fewest_shares, has_imported_keys};

#[derive(Clone)]
pub struct Group {
    pub epoch: Epoch,
    /// The first input that named the epoch.
    pub source: String,
    pub shares: Vec<Share>,
}

impl Group {
    pub fn sources(&self) -> String {
        let mut sources: Vec<&str> = self.shares.iter().map(|share| share.source.as_str()).collect();
        sources.dedup();
        if sources.is_empty() { self.source.clone() } else { sources.join(", ") }
    }

    /// How many more members' shares recovery needs.
    pub fn missing(&self) -> usize {
        usize::from(self.epoch.threshold).saturating_sub(fewest_shares(&self.shares))
    }

    fn name(&self) -> String {
        format!("epoch {} ({})", self.epoch.number, self.epoch.fingerprint())
    }
}

fn ensure_one_wallet(groups: &[Group]) -> Result<(), Failure> {
    let first = groups.first().ok_or_else(|| Failure::new("the input", "it has no usable backup or public sheet"))?;
    groups.iter().find(|other| !first.epoch.is_same_wallet(&other.epoch)).map_or(Ok(()), |other| {
        let cause = format!("of another wallet than {}. Give the files of one wallet at a time", first.sources());
        Err(Failure::new(other.sources(), cause))
    })
}

/// Fails unless all inputs are of one wallet and epoch.
pub fn single(groups: &[Group]) -> Result<&Group, Failure> {
    ensure_one_wallet(groups)?;
    let [first, other, ..] = groups else { return Ok(&groups[0]) };
    let (own, sources) = (other.name(), first.sources());
    let cause = format!(
        "of {own}, not {} as in {sources}. Shares of different epochs do not combine: give only those of {own}, or none of them",
        first.name()
    );
    Err(Failure::new(other.sources(), cause))
}

/// The epoch that recovers the most keys, with what the others know about the wallet. Also names the inputs that it leaves out.
pub fn best(groups: &[Group]) -> Result<(Group, Vec<Failure>), Failure> {
    ensure_one_wallet(groups)?;
    let rank = |group: &&Group| {
        let Group { epoch, shares, .. } = group;
        (has_imported_keys(epoch, shares).then_some(epoch.imported_count), epoch.evidence, epoch.number)
    };
    let mut best =
        groups.iter().filter(|group| group.missing() == 0).max_by_key(rank).map_or_else(|| single(groups), Ok)?.clone();
    let mut left_out = Vec::new();
    for other in groups {
        if !other.epoch.is_same(&best.epoch) {
            best.epoch.merge_wallet(&other.epoch);
            left_out.push(Failure::new(
                other.sources(),
                format!("of {}. The keys come from {}", other.name(), best.name()),
            ));
        }
    }
    Ok((best, left_out))
}

/// Names the keys that were imported after the epoch of `best`, and the inputs that have no share of them.
pub fn later_imports(best: &Group, groups: &[Group]) -> Option<Failure> {
    let descriptors = |group: &Group| {
        let imports = imported::public_descriptors(&group.epoch).unwrap_or_default();
        Vec::from_iter(imports.into_iter().map(|import| import.descriptor))
    };
    let chosen = groups.iter().find(|group| group.epoch.is_same(&best.epoch))?;
    let later = groups.iter().filter(|group| group.epoch.imported_count > chosen.epoch.imported_count);
    let latest = later.max_by_key(|group| (group.epoch.imported_count, group.shares.len()))?;

    let recovered = descriptors(chosen);
    let mut lacking = descriptors(latest);
    lacking.retain(|descriptor| !recovered.contains(descriptor));
    // Papers and sheets never have imported keys, which the report says.
    if lacking.is_empty() || best.shares.iter().all(Share::is_paper) {
        return None;
    }

    let member = |share: &Share| match &share.kind {
        ShareKind::Backup { member, .. } => Some(*member),
        _ => None,
    };
    let is_behind =
        |share: &&Share| member(share).is_none() || latest.shares.iter().all(|other| member(other) != member(share));
    let sources = Vec::from_iter(best.shares.iter().filter(is_behind).map(|share| share.source.as_str()));
    let cause = format!(
        "these imported keys are left out, because that member has no usable backup of {} here: {}. Add a newer copy of its \
         folder or backup, or another operator's, or use the keys' originals",
        latest.name(),
        lacking.join(", ")
    );
    Some(Failure::new(sources.join(", "), cause))
}
