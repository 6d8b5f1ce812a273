//! Lists the requests of a wallet, in the state that operators should see.

use keyless_signer::records::entries::read_of;
use keyless_signer::records::record::{Record, changes, payments};
use keyless_signer::schema::rows;
use keyless_signer::wire::request_facts::{OBSTACLE, ObstacleKind, PaymentObstacle};

use crate::session::messenger::Messenger;
use crate::share::epoch::EpochState;

/// How long a connected asker may take to publish that its request has expired.
const EXPIRY_LAG_SECONDS: u64 = 10;

/// The requests for transactions that wait at `now`. Unlike [`list`], this reads no history.
pub fn waiting_payments(peers: &Messenger, share_state: &EpochState, now: u64) -> Vec<Record> {
    let open = share_state.facts().open_payments(|id| {
        payments(share_state, Some(id)).into_iter().filter(|record| record.state.is_waiting()).collect()
    });
    let open = rows::or_warn(share_state.db(), open).into_iter().flatten();
    open.map(|record| listed_at(record, peers, share_state, now)).filter(|record| record.state.is_waiting()).collect()
}

/// All requests for payments, or all for changes of shares, oldest first.
pub fn list(peers: &Messenger, share_state: &EpochState, of_changes: bool, now: u64) -> Vec<Record> {
    let all = if of_changes { changes(share_state) } else { payments(share_state, None) };
    let mut all = Vec::from_iter(all.into_iter().map(|record| listed_at(record, peers, share_state, now)));
    // A request that is sent again within a second follows the one that it repeats. Those of 0.2.0 keep their order.
    let may_repeat = |record: &Record| !record.inputs.is_empty() && record.state.withdrawal().is_none();
    all.sort_by_key(|record| (record.asked, may_repeat(record), record.id, record.asker));
    all
}

/// [`Record::at`], unless the asker is at work on a payment and so will end it itself. If it is well after the deadline, the
/// clocks differ, and a payment that is listed as expired would be sent again.
fn listed_at(record: Record, peers: &Messenger, share_state: &EpochState, now: u64) -> Record {
    let is_at_work = || {
        let obstacle = read_of::<PaymentObstacle>(share_state, OBSTACLE, &record.id, &record.asker);
        obstacle.is_some_and(|it| it.kind != ObstacleKind::Offline || it.members != [record.asker])
    };
    let is_overdue = now > record.expires + EXPIRY_LAG_SECONDS;
    let is_member = share_state.index_of(&record.asker).is_some();
    let is_connected = is_member && record.asker != peers.me() && peers.is_online(&record.asker);
    if !(record.state.is_waiting() && is_connected && is_at_work()) {
        return record.at(share_state, now);
    }
    if is_overdue { record } else { record.by_clock(share_state, now) }
}
