//! A member's side of a signed approval: it checks the request as a signer would, asks its operator, and signs the answer with its
//! identity. The key share is not used, so it may be locked.

use keyless_signer::gate;
use keyless_signer::validate::checked::Checked;
use keyless_signer::validate::request;
use keyless_signer::validate::summary::Requester;
use keyless_signer::wire::refusal::{Refusal, peer_name};
use tss_wallet::MemberId;

use crate::context::parts::Signer;
use crate::env::Chain;
use crate::protocol::signing::attempt::LEAST_OPEN_SECONDS;
use crate::protocol::signing::authorize;
use crate::session::admission::limits::Limits;
use crate::share::epoch::EpochState;
use crate::wire::referral::Referral;
use crate::wire::{Message, SessionHeader};

/// Answers another member's request for a signed approval.
pub(crate) fn on_ask(cx: Signer<'_>, from: MemberId, header: &SessionHeader, referral: &Referral) {
    let approval = cx.shares.of_member(&header.wallet, &from).ok_or(Refusal::UnknownWallet).and_then(|share_state| {
        let (requester, checked) = check(cx.chain, cx.limits, &share_state, from, referral)?;
        gate::approve(&cx, &share_state, cx.peers.identity(), &requester, &checked)
    });
    cx.peers.send(header, 0, from, &approval.map_or_else(Message::Refuse, Message::Approval));
}

/// Validates a request that another member has referred to this one.
pub(super) fn check(
    chain: &dyn Chain,
    limits: &Limits,
    share_state: &EpochState,
    from: MemberId,
    referral: &Referral,
) -> Result<(Requester, Checked), Refusal> {
    let checked = match share_state.own_refusal() {
        Some(refusal) => Err(refusal),
        None if share_state.suspended().contains(&from) => Err(Refusal::Suspended(peer_name(&from))),
        None => {
            // Validation can be slow and still end in a refusal, so run one at a time per peer.
            let turn = limits.peer_lock(from);
            let _turn = turn.lock();
            Checked::new(chain, share_state, from, &referral.subject, referral.idempotency_key.as_deref())
        }
    };
    let checked = checked.inspect_err(|refusal| {
        let txid = request::txid_of(&referral.subject, chain.network());
        authorize::log_early_refusal(chain, share_state, (from, None), txid, refusal);
    })?;
    let requester = Requester {
        coordinator: from,
        session: None,
        agreed: Vec::new(),
        approval_seconds: u64::from(referral.approval_seconds).max(LEAST_OPEN_SECONDS),
        provenance: referral.provenance.clone(),
    };
    Ok((requester, checked.repeated(referral.provenance.repeat)))
}
