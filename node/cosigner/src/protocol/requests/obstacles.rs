//! The obstacle of a waiting payment, as its asker publishes it and as every member lists it.

use keyless_signer::records::entries::read_of;
use keyless_signer::records::record::{self, Record};
use keyless_signer::wire::request_facts::{OBSTACLE, ObstacleKind, PaymentObstacle};
use tss_wallet::MemberId;
use tss_wallet::roster::MAX_MEMBERS;

use crate::context::host::HostSlot;
use crate::context::parts::Publishing;
use crate::protocol::requests::listing;
use crate::protocol::requests::writing::write;
use crate::share::epoch::EpochState;

pub fn publish(cx: Publishing<'_>, share_state: &EpochState, request: &[u8; 32], obstacle: &PaymentObstacle) {
    if read_of::<PaymentObstacle>(share_state, OBSTACLE, request, &cx.me()).as_ref() != Some(obstacle) {
        write(cx, share_state, (OBSTACLE, request), Some(obstacle));
    }
}

/// The maintenance tick. A share co-signs while its wallet is not loaded, but this member's own payments do not go on.
pub(crate) fn maintain(cx: Publishing<'_>, host: &HostSlot) {
    let Some(host) = host.get() else { return };
    let unloaded = PaymentObstacle { kind: ObstacleKind::Offline, members: vec![cx.me()] };
    let is_idle = |state: &EpochState| !host.is_loaded(state.wallet()) && !state.db().is_displaced();
    for share_state in cx.shares.all().into_iter().filter(|share_state| is_idle(share_state)) {
        let waiting = listing::waiting_payments(cx.peers, &share_state, cx.chain.now());
        for record in waiting.iter().filter(|record| record.asker == cx.me()) {
            publish(cx, &share_state, &record.id, &unloaded);
        }
    }
}

/// What a request waits for. `None` if it has ended, or if its asker runs an earlier release and every operator has answered.
pub fn of_record(share_state: &EpochState, record: &Record, is_asker_online: bool) -> Option<PaymentObstacle> {
    if !record.state.is_waiting() {
        return None;
    }
    if !is_asker_online {
        return Some(PaymentObstacle { kind: ObstacleKind::Offline, members: vec![record.asker] });
    }
    let Some(mut obstacle) = read_of::<PaymentObstacle>(share_state, OBSTACLE, &record.id, &record.asker) else {
        let answers = record::answers(share_state, &record.id);
        let is_awaited = |member: &MemberId| answers.iter().all(|answer| answer.member != *member);
        let members = Vec::from_iter(record.operators.iter().copied().filter(is_awaited));
        return (!members.is_empty()).then_some(PaymentObstacle { kind: ObstacleKind::Approval, members });
    };
    // Another member has chosen the text and the list.
    obstacle.members.truncate(MAX_MEMBERS);
    if let ObstacleKind::Unavailable(reason) = &mut obstacle.kind {
        record::clean(reason);
    }
    Some(obstacle)
}
