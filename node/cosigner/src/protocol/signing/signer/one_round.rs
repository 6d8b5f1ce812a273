//! A participant's side of one-round signing: it answers the request with its partial signature, using nonces that it
//! committed to earlier.
//!
//! The usual safeguards apply, in this order: the nonces are consumed, the policy is checked again, the decision is
//! synced to disk, and the partial signature is released. Used or unknown nonces are refused. A coordinator that
//! requests a used nonce for different messages is accused, with its request as evidence.

use std::collections::BTreeSet;
use std::sync::Arc;

use tss_wallet::sign::any_key::{AnyKeyParams, Expected, answer_and_expect, nonce_use};
use tss_wallet::sign::{Commitment, Commitments, NonceError};
use tss_wallet::{KeyShare, MemberId, PartyIndex, Signature};

use crate::context::config::Settings;
use crate::context::parts::Signer;
use crate::env::entropy;
use crate::protocol::signing::attempt::{in_epoch, ready_share};
use crate::protocol::signing::authorize;
use crate::protocol::signing::signer::Part;
use crate::schema::accusation::Accusation;
use crate::session::admission::rate::CountedBytes;
use crate::session::channel::Received;
use crate::session::clock::Deadline;
use crate::session::evidence::Evidence;
use crate::session::messenger::Messenger;
use crate::session::table::SessionStep;
use crate::share::blame;
use crate::share::epoch::EpochState;
use crate::share::registry::Shares;
use crate::timeouts::NONCE_LIFETIME;
use crate::wire;
use crate::wire::refusal::Refusal;
use crate::wire::{Blob, Message, SessionHeader, SignerNonces};

/// The round number in the envelope of a partial signature; see `tss_wallet::sign::answer`.
const SHARE_ROUND: u16 = 2;
const SIGNATURE_BYTES: usize = 64;

/// Handles a coordinator's request for nonce commitments.
pub(crate) fn on_ask_nonces(cx: Signer<'_>, from: MemberId, header: &SessionHeader, count: u16, stock: u16) {
    let Some(share_state) = cx.shares.of_member(&header.wallet, &from) else {
        return cx.peers.refuse(header, from, Refusal::UnknownWallet);
    };
    let share = match share_for_nonces(cx.me(), &share_state, from, header) {
        Ok(share) => share,
        Err(refusal) => {
            authorize::log_early_refusal(cx.chain, &share_state, (from, Some(header.session)), None, &refusal);
            return cx.peers.refuse(header, from, refusal);
        }
    };
    let (nonces, seed) = (share_state.nonces(), entropy::bytes());
    let offered = if cx.settings.keeps_nonce_stock() {
        nonces.issue(from, &share, (count, stock), &seed)
    } else {
        // The coordinator waits for the slowest of the signers before it sends its request.
        let lifetime =
            NONCE_LIFETIME.within(cx.settings.signing_timeout).over(cx.peers.round_trip(share_state.members()));
        nonces.issue_expiring(from, &share, count, lifetime, &seed)
    };
    match offered {
        Some(offered) => {
            cx.peers.send(header, 0, from, &Message::Nonces(Blob(Commitment::concat(&offered))));
            restock(cx.settings, &share_state, &from, &share);
        }
        None => cx.peers.refuse(header, from, Refusal::Busy),
    }
}

/// Makes nonces ahead of their use, if this member keeps a stock. Its answers offer further commitments only from these.
fn restock(settings: &Settings, share_state: &EpochState, coordinator: &MemberId, share: &KeyShare) {
    if settings.keeps_nonce_stock() {
        share_state.nonces().restock(coordinator, share, &entropy::bytes());
    }
}

/// Erases the expired nonces of all wallets.
pub(crate) fn expire_nonces(peers: &Messenger, shares: &Shares) {
    let is_sending = |coordinator: &MemberId| peers.link(coordinator).is_some_and(|link| link.is_receiving);
    shares.all().iter().for_each(|share_state| share_state.nonces().expire(is_sending));
}

fn share_for_nonces(
    me: MemberId,
    share_state: &EpochState,
    from: MemberId,
    header: &SessionHeader,
) -> Result<Arc<KeyShare>, Refusal> {
    in_epoch(share_state, header)?;
    ready_share(share_state, &[from, me])
}

/// Parses a request's commitments by signer. Returns `None` unless there is exactly one per signer and item.
fn read(nonces: &[SignerNonces], params: &AnyKeyParams) -> Option<Commitments> {
    let signers: BTreeSet<PartyIndex> = params.signers.iter().copied().collect();
    if nonces.len() != params.signers.len() || signers.len() != params.signers.len() {
        return None;
    }
    let each = params.signers.iter().zip(nonces);
    each.map(|(party, nonces)| {
        let list = Commitment::parse_all(&nonces.commitments.0)?;
        (list.len() == params.items.len()).then_some((*party, list))
    })
    .collect()
}

/// Releases this member's partial signature and waits for the final signatures. Returns true if they arrived.
pub(super) async fn sign(
    part: Part<'_>,
    params: &AnyKeyParams,
    of_signers: &[SignerNonces],
    envelope: CountedBytes,
    deadline: Deadline,
) -> Result<bool, Refusal> {
    let Part { cx, share_state, channel, asking, allowed, checked, .. } = part;
    let coordinator = asking.coordinator;
    let malformed = || Refusal::Malformed("its nonces".to_owned());
    let share = share_state.share().ok_or(Refusal::Locked)?;
    let commitments = read(of_signers, params).ok_or_else(malformed)?;
    let own = commitments.get(&share_state.me()).ok_or_else(malformed)?;
    let mine = params.signers.iter().zip(of_signers).find(|(party, _)| **party == share_state.me());
    let stock = mine.map_or(0, |(_, SignerNonces { stock, .. })| *stock);
    let taken = share_state.nonces().take(&coordinator, own, &nonce_use(params));
    let nonces = match taken {
        Ok(nonces) => nonces,
        Err(error) => return Err(refused(part, error, envelope)),
    };
    // Free the envelope: it is no longer needed, and the session may last a while.
    drop(envelope);
    let (body, expected) =
        answer_and_expect(&share, params, &commitments, nonces).map_err(|error| Refusal::Failed(error.to_string()))?;
    part.release().await?;
    let next = Blob(Commitment::concat(&share_state.nonces().next(&coordinator, params.items.len(), stock)));
    channel.progressed();
    channel.send(coordinator, SHARE_ROUND, &Message::Share { answer: Blob(body), next });
    restock(cx.settings, share_state, &coordinator, &share);
    let Some(signatures) = signatures(part, &expected, deadline).await? else { return Ok(false) };
    authorize::signed(cx.transport(), share_state, asking, allowed, checked, &signatures);
    tracing::info!(session = %channel.header().session, wallet = share_state.name(), items = params.items.len(), "signed");
    Ok(true)
}

/// Waits for valid aggregated signatures from the coordinator.
async fn signatures(
    part: Part<'_>,
    expected: &Expected,
    deadline: Deadline,
) -> Result<Option<Vec<Signature>>, Refusal> {
    let Part { channel, asking, .. } = part;
    let (coordinator, session) = (asking.coordinator, channel.header().session);
    channel.set_state(SessionStep::Signing, [coordinator]);
    loop {
        match channel.next(deadline).await {
            Received::Message(from, Message::Signatures(bytes)) if from == coordinator => {
                match parse(&bytes.0).filter(|made| expected.accepts(made)) {
                    Some(made) => return Ok(Some(made)),
                    None => tracing::warn!(
                        %session,
                        %from,
                        "the coordinator sent invalid signatures, which were ignored"
                    ),
                }
            }
            Received::Message(from, Message::Refuse(reason)) if from == coordinator => {
                tracing::info!(%session, %reason, "the coordinator ended the attempt");
                return Ok(None);
            }
            Received::Down(member) if member == coordinator => return Ok(None),
            Received::Message(..) | Received::Down(_) => {}
            Received::Stop => return Err(Refusal::Aborted("stopped by its operator".to_owned())),
            Received::Deadline => return Ok(None),
        }
    }
}

fn parse(bytes: &[u8]) -> Option<Vec<Signature>> {
    let (chunks, []) = bytes.as_chunks::<SIGNATURE_BYTES>() else { return None };
    let read = |bytes: &[u8; SIGNATURE_BYTES]| bitcoin::secp256k1::schnorr::Signature::from_slice(bytes).ok();
    chunks.iter().map(|bytes| read(bytes).map(Signature::Schnorr)).collect()
}

/// Converts a nonce error to a refusal. An honest coordinator never requests one nonce for two messages, so that case
/// is recorded as an accusation.
fn refused(part: Part<'_>, error: NonceError, envelope: CountedBytes) -> Refusal {
    let Part { cx, share_state, channel, asking, .. } = part;
    let session = channel.header().session;
    tracing::warn!(
        %session,
        coordinator = %asking.coordinator,
        %error,
        "signing request refused: its nonces are unknown or already used"
    );
    if error == (NonceError::Used { other: true }) {
        let mut evidence = Evidence::default();
        if let Ok(head) = wire::head_of(&envelope, cx.me(), asking.coordinator) {
            evidence.keep(envelope, head);
        }
        let accusation = Accusation {
            member: asking.coordinator,
            kind: "nonce reuse".to_owned(),
            session,
            time: cx.chain.now(),
            reason: "it asked for a second signature with a nonce, for other messages".to_owned(),
            evidence: evidence.shown(),
        };
        if let Err(error) = blame::accuse(cx.env.observer.as_ref(), share_state, &accusation) {
            tracing::error!(%session, %error, "an accusation could not be stored");
        }
    }
    match error {
        NonceError::Unknown => Refusal::NonceUnknown,
        NonceError::Used { .. } => Refusal::NonceUsed,
    }
}
