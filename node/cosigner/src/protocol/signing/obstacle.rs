//! Picks the one obstacle that a waiting payment shows, from the reasons for which members take no part.

use tss_wallet::MemberId;

use crate::context::parts::Publishing;
use crate::error::{Absence, Missing, QuorumError};
use crate::protocol::requests::{obstacles, record};
use crate::protocol::signing::endings::is_out;
use crate::share::epoch::EpochState;
use crate::wire::course::{ObstacleKind, PaymentObstacle};
use crate::wire::refusal::Refusal;

/// How directly removing an obstacle leads to the payment, most directly first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// Nothing is signed without the coordinator.
    Coordinator,
    /// The member's operator has approved, so nobody would look there.
    Approver,
    /// The member's operator has yet to answer.
    Question,
    /// The member has yet to be asked.
    Other,
}

/// Publishes the most relevant obstacle. If no member can help, the request is about to end.
pub fn publish(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], missing: &[Missing]) {
    let (me, answers) = (cx.me(), record::answers(share_state, request));
    let rank = |missing: &Missing| {
        let (kind, answer) = (kind_of(missing)?, answers.iter().find(|answer| answer.member == missing.member));
        let relevance = match answer {
            _ if kind == ObstacleKind::Approval => Relevance::Question,
            _ if missing.member == me => Relevance::Coordinator,
            Some(answer) if answer.rejection.is_some() => return None,
            Some(_) => Relevance::Approver,
            None => Relevance::Other,
        };
        Some(((relevance, kind), missing.member))
    };
    let mut ranked = Vec::from_iter(missing.iter().filter_map(rank));
    ranked.sort_unstable();
    ranked.dedup();
    let Some((first, _)) = ranked.first() else { return };
    let mut members = Vec::from_iter(ranked.iter().filter(|(rank, _)| rank == first).map(|(_, member)| *member));
    // This member cannot tell whose clock is wrong.
    if first.1 == ObstacleKind::Clock && !members.contains(&me) {
        members.push(me);
    }
    obstacles::publish(cx, share_state, request, &PaymentObstacle { kind: first.1.clone(), members });
}

fn kind_of(missing: &Missing) -> Option<ObstacleKind> {
    Some(match &missing.why {
        _ if is_out(missing) => return None,
        // The members whose approvals it awaits are listed themselves.
        Absence::Refused(Refusal::AwaitsApproval(_)) => return None,
        Absence::Refused(Refusal::NeedsApproval) => ObstacleKind::Approval,
        Absence::Refused(Refusal::Frozen) => ObstacleKind::Frozen,
        Absence::Refused(Refusal::Locked) => ObstacleKind::Locked,
        Absence::Refused(Refusal::Expired) | Absence::ClockDiffers => ObstacleKind::Clock,
        Absence::Refused(Refusal::CoinTaken(_)) => ObstacleKind::Unavailable(
            "another payment uses one of its coins; finish or abort that one (listpaymentrequests)".to_owned(),
        ),
        Absence::Offline { .. } | Absence::Silent => ObstacleKind::Offline,
        why => ObstacleKind::Unavailable(why.to_string()),
    })
}

/// The members that an attempt has failed on. An error that names none is this member's.
pub fn behind(me: MemberId, error: &QuorumError) -> Vec<Missing> {
    let own = match error {
        QuorumError::HalfSigned(error) => return behind(me, error),
        error if !error.missing().is_empty() => return error.missing().to_vec(),
        QuorumError::OwnRefusal(refusal) => refusal.clone(),
        QuorumError::Locked => Refusal::Locked,
        error => Refusal::Failed(error.to_string()),
    };
    vec![Missing::refused(me, &own)]
}
