//! The former and suspended members of this node's wallets. They stay on the allow-list, from which a new wallet takes its members.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use keyless_signer::schema::rows;
use keyless_signer::state::replica::reports;
use keyless_signer::state::rosters::rosters;
use keyless_signer::wire::refusal::peer_name;
use keyless_signer::wire::warnings::FormerRosters;
use tss_wallet::MemberId;

use crate::share::epoch::EpochState;
use crate::share::registry::Shares;

/// Nodes that must not get a share of a new wallet unnoticed, each with the names of the wallets concerned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leavers {
    pub left: BTreeMap<MemberId, Vec<String>>,
    /// By this node's operator. A stolen member is suspended before it is removed.
    suspended: BTreeMap<MemberId, Vec<String>>,
}

impl Leavers {
    /// Those of the candidates that have left, or are suspended in, a wallet of which this node holds a share, if any.
    pub fn among(shares: &Shares, candidates: &[MemberId]) -> Option<Self> {
        let mut found = Self::default();
        for share_state in shares.all() {
            let (former, suspended) = (former_members(&share_state), share_state.suspended());
            for member in candidates {
                if former.contains(member) {
                    found.left.entry(*member).or_default().push(share_state.name().to_owned());
                } else if suspended.contains(member) && share_state.index_of(member) != Some(share_state.me()) {
                    found.suspended.entry(*member).or_default().push(share_state.name().to_owned());
                }
            }
        }
        (found != Self::default()).then_some(found)
    }
}

impl fmt::Display for Leavers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut clauses = Vec::new();
        for (verb, members) in [("has left", &self.left), ("is suspended in", &self.suspended)] {
            for (member, wallets) in members {
                clauses.push(format!("{} {verb} \"{}\"", peer_name(member), wallets.join("\", \"")));
            }
        }
        f.write_str(&clauses.join("; "))
    }
}

/// Includes the rosters that other members report, because a new or repaired member knows no others. A false report can only
/// make operators name and approve a new wallet's members.
fn former_members(share_state: &EpochState) -> BTreeSet<MemberId> {
    let own = rows::or_warn(share_state.db(), rosters(share_state.db())).unwrap_or_default();
    let reported = reports::<FormerRosters>(share_state.facts()).into_values().flat_map(|report| report.0);
    let earlier = own.into_iter().chain(reported).filter(|(epoch, _)| *epoch < share_state.epoch());
    let members = earlier.flat_map(|(_, roster)| roster.members().to_vec());
    members.filter(|member| share_state.index_of(member).is_none()).chain(share_state.removed().into_keys()).collect()
}
