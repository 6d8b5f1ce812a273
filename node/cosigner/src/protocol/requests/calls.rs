//! The blocking calls of one wallet whose callers have gone without the result, and may retry on another member.

use keyless_signer::records::entries::{Published, read, read_since};
use keyless_signer::records::record;
use keyless_signer::wire::request_facts::{BlockingCall, BlockingCalls, CALL, CutOffCall};

use crate::context::parts::Publishing;
use crate::share::epoch::EpochState;

/// The cut-off calls for the invoice with this digest, or for any. This member's own are among them.
pub(super) fn cut_off(cx: Publishing<'_>, share_state: &EpochState, invoice: Option<&[u8; 32]>) -> Vec<CutOffCall> {
    let published: Vec<Published<BlockingCalls>> = match invoice {
        Some(_) => read(share_state, CALL, invoice),
        None => read_since(share_state, CALL, 0).into_iter().map(|(_, entry)| entry).collect(),
    };
    let now = cx.chain.now();
    let mut found = Vec::new();
    for Published { id, author, value, .. } in published {
        let Some(index) = share_state.index_of(&author) else { continue };
        let is_own = index == share_state.me();
        if !is_own && share_state.suspended().contains(&author) {
            continue;
        }
        let is_down = !is_own && !cx.peers.is_online(&author);
        // A member that is down cannot say that its request was rejected.
        let cannot_pay = |call: &BlockingCall| {
            let state = record::payment_of(share_state, &call.request, &author).map(|record| record.state);
            state.is_some_and(|state| state.is_waiting() && !state.is_released())
                && record::ending_by_rejection(author, share_state, &call.request).is_some()
        };
        for (arguments, call) in value.into_list() {
            if call.until > now && (call.is_cut_off || is_down) && !cannot_pay(&call) {
                let wallet = share_state.name().to_owned();
                found.push(CutOffCall { wallet, member: author, invoice: id, arguments, call });
            }
        }
    }
    found
}
