//! What a reshare is asked to do, and its result.

use std::sync::Arc;

use keyless_signer::wire::refusal::peer_name;
use tss_wallet::{MemberId, PublicKeys, Roster};

use crate::error::Missing;
use crate::share::epoch::EpochState;
use crate::wire::ReshareKind;

/// A requested refresh, reshare or repair.
#[derive(Debug, Clone)]
pub struct Request {
    pub kind: ReshareKind,
    /// Members and threshold of the next epoch.
    pub roster: Roster,
    /// Whether the request is automatic. An automatic one does not justify leaving a member out.
    pub unasked: bool,
}

/// The result of a completed reshare.
#[derive(Debug, Clone)]
pub struct Done {
    pub keys: Arc<PublicKeys>,
    pub dealers: Vec<MemberId>,
    /// The members that were left out because they refused.
    pub refused: Vec<Missing>,
}

impl Done {
    /// The result for a member that knows only the new keys, and takes the other share holders for the dealers.
    pub(super) fn held_by_others(keys: Arc<PublicKeys>, me: &MemberId) -> Self {
        let holders = keys.holders().filter_map(|party| keys.roster.member(party).copied());
        let dealers = holders.filter(|member| member != me).collect();
        Self { keys, dealers, refused: Vec::new() }
    }

    /// Warns about the members that were left out or refused. Given the wallet's state, also warns if former members can
    /// still sign with their old shares.
    pub fn warnings(&self, share_state: Option<&EpochState>) -> Vec<String> {
        let refused = self.refused.iter().map(|missing| format!("Took no part: {missing}"));
        let departed = share_state.and_then(|share_state| match share_state.departed(&self.keys.roster) {
            Ok(departed) => departed.map(|departed| departed.to_string()),
            // The reshare has succeeded, so this error is only a warning.
            Err(error) => Some(format!("It is not known whether old shares can still sign: {error}")),
        });
        left_out_warning(&self.keys).into_iter().chain(refused).chain(departed).collect()
    }
}

/// Whether a suspended member holds a share of this epoch. A refresh coordinated by this member would have left it out.
pub(super) fn has_suspended_holder(share_state: &EpochState) -> bool {
    let (keys, suspended) = (share_state.public(), share_state.suspended());
    keys.holders().filter_map(|party| keys.roster.member(party)).any(|member| suspended.contains(member))
}

/// Builds the warning for a coordinator that has left members out; `None` if it has not.
pub(super) fn left_out_warning(keys: &PublicKeys) -> Option<String> {
    let names: Vec<String> = keys.absent.iter().filter_map(|party| keys.roster.member(*party)).map(peer_name).collect();
    let (epoch, needed) = (keys.epoch, keys.roster.threshold());
    (!names.is_empty()).then(|| {
        format!(
            "Left out of epoch {epoch}: {}. They cannot sign until {needed} others have dealt them a new share \
             (repairshare): until then each counts as lost",
            names.join(", ")
        )
    })
}
