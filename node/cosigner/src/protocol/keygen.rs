//! Wallet creation: distributed key generation among all n members, with the same outcome for all of them.
//!
//! 1. The coordinator sends an invitation. Each member compares it with its own configuration, asks its operator if
//!    they differ, and accepts or refuses with a reason.
//! 2. All members run the key generation of `tss_wallet`. Each stores its sealed share durably before sending its
//!    signature on the certificate.
//! 3. A member that holds the complete certificate signs a commit acknowledgement: a promise to keep its share.
//! 4. A member that holds all n acknowledgements activates the wallet.
//!
//! A member that has stored its share but lacks an acknowledgement keeps the share *pending*, with the wallet hidden,
//! until the outcome is known. So a crash at any point leaves no half-created wallet, and no member's claim can make
//! some members discard a wallet that others use.

mod invitation;
mod pending;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bitcoin::hashes::{Hash, sha256};
use tss_wallet::identity::SIGNATURE_BYTES;
use tss_wallet::seal::SealKey;
use tss_wallet::{Dkg, DkgError, DkgParams, Epoch, KeyShare, MemberId, Roster, ShareStore};

use crate::context::Core;
use crate::context::locks::LockKey;
use crate::env::{Instant, entropy};
use crate::error::state::HoldingError;
use crate::error::{CeremonyFailure, Missing, MissingList, QuorumError};
use crate::protocol::keygen::invitation::{judge, roster_of};
pub use crate::protocol::keygen::pending::{
    asked, give_up, open_all, open_one, outcomes, remove_unfinished, resolve_pending,
};
use crate::protocol::reshare::survey;
use crate::session::channel::{Heard, Link};
use crate::session::early_messages::Early;
use crate::session::table::{OpenError, SessionKind};
use crate::share::directory;
use crate::share::epoch::Holding;
use crate::share::pending::Pending;
use crate::share::sealed::nonce;
use crate::timeouts::{
    CEREMONY_SILENCE, CEREMONY_SILENCE_PER_MEMBER, KEYGEN_ACKNOWLEDGEMENT, KEYGEN_ACTIVATION, KEYGEN_PREFLIGHT,
};
use crate::wire::acknowledgement::Kept;
use crate::wire::contributions::{self, Parts};
use crate::wire::refusal::Refusal;
use crate::wire::{Blob, Invitation, Message, NO_WALLET, PROTOCOL_VERSION, Topic};

/// Longest name of a wallet, in bytes.
const MAX_NAME: usize = 255;

/// Whether a wallet name is a single, safe directory name under `wallets/`.
pub fn is_safe_name(name: &str) -> bool {
    let plain = !name.is_empty() && name.len() <= MAX_NAME && !matches!(name, "." | "..");
    plain && !name.contains(['/', '\\', '\0']) && !name.chars().any(char::is_control)
}

fn params_of(
    core: &Core,
    topic: &Topic,
    roster: &Roster,
    invitation: &Invitation,
    parts: &Parts,
) -> Result<DkgParams, QuorumError> {
    let encoded = postcard::to_allocvec(invitation).map_err(|error| QuorumError::Internal(error.to_string()))?;
    Ok(DkgParams {
        wallet: topic.wallet,
        network: core.network(),
        roster: roster.clone(),
        session: topic.session,
        context: contributions::bind(sha256::Hash::hash(&encoded).to_byte_array(), parts),
    })
}

fn ceremony_failed(error: impl Into<CeremonyFailure>) -> QuorumError {
    QuorumError::Ceremony(error.into())
}

/// Creates a wallet as coordinator. The wallet is active on success.
pub async fn make(core: &Arc<Core>, mut invitation: Invitation) -> Result<Arc<Holding>, QuorumError> {
    invitation.version = PROTOCOL_VERSION;
    let roster = roster_of(&invitation).map_err(ceremony_failed)?;
    resolve_pending(core).await;
    let _name = core
        .locks
        .try_lock(LockKey::WalletName(invitation.name.clone()))
        .ok_or_else(|| ceremony_failed(Refusal::NameTaken(invitation.name.clone())))?;
    let session = core.peers.fresh_session();
    let wallet = DkgParams::wallet_id(&invitation.name, core.network(), &roster, &session);
    let topic = Topic { wallet, epoch: Epoch(0), session };
    let mut info = core.session_info(&topic, SessionKind::KeyGeneration, core.me());
    info.signers = roster.members().to_vec();
    let inbox = core.sessions.open(info).map_err(|_| QuorumError::Busy)?;
    let link = Link::new(&core.peers, topic, inbox, roster.members().iter().copied());
    let result: Result<_, QuorumError> = async {
        let parts = preflight(core, &link, &roster, &invitation).await?;
        let (pending, kept) = ceremony(core, &link, &roster, &invitation, (parts, Early::default())).await?;
        let holding = finish(core, &link, &roster, pending, kept).await?;
        await_live(&link).await;
        Ok(holding)
    }
    .await;
    if let Err(error) = &result {
        tracing::warn!(wallet = invitation.name, %error, "key generation failed");
        link.give_up(Refusal::Aborted(error.to_string()));
    }
    result
}

/// Probes the other members, invites them if all are ready, and waits for their answers. The error names each member
/// that is absent or refuses.
async fn preflight(
    core: &Core,
    link: &Link<'_>,
    roster: &Roster,
    invitation: &Invitation,
) -> Result<Parts, QuorumError> {
    let mut parts = Parts::from([(core.me(), entropy::bytes())]);
    let deadline = Instant::now() + KEYGEN_PREFLIGHT;
    let topic = core.peers.fresh_topic(NO_WALLET, Epoch(0));
    let field = survey::ask(core, topic, link.others(), &BTreeSet::new(), KEYGEN_PREFLIGHT).await?;
    let mut missing: Vec<Missing> = field.missing.into_values().collect();
    if missing.is_empty() {
        let patience = deadline.saturating_duration_since(Instant::now());
        let answers = link.ask_all(&Message::Invite(invitation.clone()), "inviting", patience).await?;
        parts.extend(answers.parts);
        missing = answers.missing;
    }
    if !missing.is_empty() {
        return Err(QuorumError::Absent { members: usize::from(roster.count()), missing: MissingList(missing) });
    }
    // No member starts computing until all have accepted.
    link.send_all(0, &Message::Begin(parts.clone()));
    Ok(parts)
}

/// Handles an invitation from another member.
pub async fn invited(core: &Arc<Core>, from: MemberId, topic: Topic, invitation: Invitation) {
    let roster = match judge(core, &from, &topic, &invitation) {
        Ok(roster) => roster,
        Err(refusal) => return core.peers.refuse(&topic, from, refusal),
    };
    let Some(_name) = core.locks.try_lock(LockKey::WalletName(invitation.name.clone())) else {
        return core.peers.refuse(&topic, from, Refusal::NameTaken(invitation.name));
    };
    let mut info = core.session_info(&topic, SessionKind::KeyGeneration, from);
    info.signers = roster.members().to_vec();
    let inbox = match core.sessions.open(info) {
        Ok(inbox) => inbox,
        Err(OpenError::Twice) => return,
        Err(error) => return core.peers.refuse(&topic, from, error.into()),
    };
    // Check after taking a session slot, so that concurrent invitations are counted.
    if let Err(refusal) = pending::has_room(core, &from) {
        return core.peers.refuse(&topic, from, refusal);
    }
    tracing::info!(wallet = invitation.name, coordinator = %from, "invitation to a new wallet accepted");
    let link = Link::new(&core.peers, topic, inbox, roster.members().iter().copied());
    let part = entropy::bytes();
    link.send(from, 0, &Message::Join(part));
    let result: Result<_, QuorumError> = async {
        let begun =
            link.await_begin(from, KEYGEN_PREFLIGHT + Duration::from_secs(1), |_| true, ceremony_failed).await?;
        if !contributions::fits(&begun.0, roster.members(), &core.me(), &part) {
            return Err(ceremony_failed(CeremonyFailure::ContributionDropped("its name")));
        }
        let (pending, kept) = ceremony(core, &link, &roster, &invitation, begun).await?;
        finish(core, &link, &roster, pending, kept).await
    }
    .await;
    match result {
        Ok(holding) => {
            if let Some(host) = core.host() {
                host.wallet_made(&holding).await;
            }
            link.send(from, 0, &Message::Live);
        }
        Err(error) => {
            tracing::warn!(wallet = invitation.name, %error, "key generation failed");
            link.give_up(Refusal::Failed(error.to_string()));
        }
    }
}

/// Removes the files of a failed key generation on drop.
struct Unfinished {
    dir: PathBuf,
    keep: bool,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.keep {
            remove_unfinished(&self.dir);
        }
    }
}

/// Commit acknowledgements received before this member has finished key generation.
type EarlyKept = BTreeMap<MemberId, [u8; SIGNATURE_BYTES]>;

/// Runs the key generation. On success the share is stored with its complete certificate, but the wallet is not yet
/// active. On failure the share stays pending if this member may have signed the certificate, because other members may
/// hold the complete one.
async fn ceremony(
    core: &Core,
    link: &Link<'_>,
    roster: &Roster,
    invitation: &Invitation,
    begun: (Parts, Early),
) -> Result<(Arc<Pending>, EarlyKept), QuorumError> {
    let mut written = None;
    let made = generate(core, link, roster, invitation, begun, &mut written).await;
    match (made, written) {
        (Ok(kept), Some(pending)) => Ok((pending, kept)),
        (Ok(_), None) => Err(ceremony_failed(CeremonyFailure::Internal("the machine lost its share"))),
        (Err(error), written) => {
            written.into_iter().for_each(|pending| core.shares.add_pending(pending));
            Err(error)
        }
    }
}

async fn generate(
    core: &Core,
    link: &Link<'_>,
    roster: &Roster,
    invitation: &Invitation,
    (parts, mut early): (Parts, Early),
    written: &mut Option<Arc<Pending>>,
) -> Result<EarlyKept, QuorumError> {
    let params = params_of(core, link.topic(), roster, invitation, &parts)?;
    let started = Dkg::start(params, core.identity().clone(), entropy::bytes());
    let (mut dkg, outgoing) = started.map_err(ceremony_failed)?;
    link.post_to_all(&outgoing, |member| roster.index_of(member)).await;
    let pause = CEREMONY_SILENCE + CEREMONY_SILENCE_PER_MEMBER * u32::from(roster.count());
    let mut deadline = Instant::now() + pause;
    let mut kept = EarlyKept::new();
    let mut is_new = true;
    while dkg.finished().is_none() {
        let waiting: Vec<MemberId> =
            dkg.waiting_for().iter().filter_map(|party| roster.member(*party).copied()).collect();
        link.note(step_of(dkg.round()), waiting.iter().copied());
        let heard = match early.pop() {
            Some((from, message)) => Heard::Message(from, message),
            None if !is_new && Instant::now() >= deadline => Heard::Deadline,
            None => link.next_of_all(deadline, &waiting, |member| roster.index_of(member)).await,
        };
        is_new = false;
        match heard {
            Heard::Message(from, Message::Protocol(bodies)) => {
                let Some(index) = roster.index_of(&from) else { continue };
                for body in bodies {
                    match dkg.receive(index, &body.0) {
                        Ok(outgoing) => {
                            is_new = true;
                            // Store the share before sending this member's signature on the certificate.
                            if let Some(share) = dkg.pending().or(dkg.finished()).filter(|_| written.is_none()) {
                                *written = Some(store(core, link.topic(), invitation, share)?);
                            }
                            link.post_to_all(&outgoing, |member| roster.index_of(member)).await;
                        }
                        Err(error) if error.is_fatal() => return Err(void(link, &dkg, roster, &error)),
                        // The peer is retransmitting, so resend this member's messages in case they were lost.
                        Err(DkgError::Duplicate { .. } | DkgError::Late { .. }) => {
                            link.repeat_for(from, |member| roster.index_of(member));
                        }
                        Err(error) => tracing::warn!(session = %link.topic().session, %from, %error, "message dropped"),
                    }
                }
                // Retransmissions do not extend the deadline, so that a stuck session ends.
                if is_new {
                    deadline = Instant::now() + pause;
                }
            }
            Heard::Message(from, Message::Complaint(shown)) => {
                let error = roster.index_of(&from).and_then(|index| dkg.judge(index, &shown.0));
                if let Some(error) = error {
                    return Err(void(link, &dkg, roster, &error));
                }
            }
            Heard::Message(from, Message::Refuse(refusal)) => {
                return Err(ended(&dkg, Missing::refused(from, &refusal)));
            }
            Heard::Message(from, Message::Kept(Blob(signature))) => {
                kept.extend(signature.try_into().ok().map(|signature| (from, signature)));
            }
            Heard::Message(..) => {}
            Heard::Down(member) => return Err(ended(&dkg, core.peers.unreachable(member))),
            Heard::Stop => return Err(QuorumError::Stopped),
            Heard::Deadline => return Err(ended(&dkg, link.missing(&waiting))),
        }
    }
    if let (Some(pending), Some(share)) = (&written, dkg.finished()) {
        pending.certify(share.public().certificate.clone()).map_err(storage)?;
    }
    Ok(kept)
}

/// Builds the error for a session that a peer ended, noting any earlier failed local check. That check's suspect is not
/// named: until all members have compared what they received, the suspect may be honest.
fn ended(dkg: &Dkg, by: impl Into<MissingList>) -> QuorumError {
    let by = by.into();
    if dkg.failed_check().is_none() {
        return ceremony_failed(by);
    }
    ceremony_failed(CeremonyFailure::AfterFailedCheck(by))
}

/// Builds an error that names the culprit, and sends the evidence to the other members if the fault is provable.
fn void(link: &Link<'_>, dkg: &Dkg, roster: &Roster, error: &DkgError) -> QuorumError {
    link.show(dkg.round(), error);
    let culprit = error.culprit().and_then(|party| roster.member(party).copied());
    ceremony_failed(CeremonyFailure::Protocol { error: error.clone(), culprit })
}

/// Describes a round for `listsigningsessions` and the log.
const fn step_of(round: u8) -> &'static str {
    match round {
        0 | 1 => "generating keys: commitments",
        2 | 3 => "generating keys: shares and pairs",
        4 => "generating keys: comparing what all were told",
        5..=7 => "generating keys: test signatures",
        _ => "generating keys: signing the new keys",
    }
}

fn storage(error: HoldingError) -> QuorumError {
    error.into()
}

/// Stores the sealed share without a certificate. On failure, removes the files that it created.
fn store(
    core: &Core,
    topic: &Topic,
    invitation: &Invitation,
    share: &Arc<KeyShare>,
) -> Result<Arc<Pending>, QuorumError> {
    let dir = core.layout.wallet_dir(&invitation.name);
    // A wallet may have taken the name between the earlier check and the reservation.
    if directory::is_ours(&dir) {
        return Err(ceremony_failed(Refusal::NameTaken(invitation.name.clone())));
    }
    let mut unfinished = Unfinished { dir: dir.clone(), keep: false };
    let result = (|| {
        let db = core.env().store.open(&dir.join("db"))?;
        directory::store_facts(&db, topic.session.as_bytes(), invitation)?;
        let key = SealKey::load_or_create(&core.layout.seal_key(), &entropy::bytes())?;
        ShareStore::new(Arc::clone(&db), core.me()).put_pending(share, &key, &nonce())?;
        let made_by = (topic.session, invitation);
        Pending::new(core.identity(), core.layout.seal_key(), &invitation.name, &dir, db, topic.wallet, made_by)
    })();
    let pending = result.map_err(storage)?;
    unfinished.keep = true;
    Ok(Arc::new(pending))
}

/// Waits for all n commit acknowledgements and activates the wallet. If any is missing, the wallet stays pending.
async fn finish(
    core: &Arc<Core>,
    link: &Link<'_>,
    roster: &Roster,
    pending: Arc<Pending>,
    early: EarlyKept,
) -> Result<Arc<Holding>, QuorumError> {
    let hear = |from: MemberId, signature: &[u8]| {
        if !pending.kept().as_mut().is_some_and(|kept| kept.hear(&from, signature)) {
            tracing::warn!(session = %link.topic().session, %from, "what a member signed about its share does not fit");
        }
    };
    let own = pending.kept().as_ref().and_then(|kept| kept.signature(&core.me()));
    let own = Message::Kept(Blob(own.map(Vec::from).unwrap_or_default()));
    link.send_all(0, &own);
    early.iter().for_each(|(from, signature)| hear(*from, signature));
    let deadline = Instant::now() + KEYGEN_ACKNOWLEDGEMENT;
    loop {
        let waiting = pending.kept().as_ref().map(Kept::waiting).unwrap_or_default();
        if waiting.is_empty() {
            break;
        }
        link.note("storing shares", waiting.iter().copied());
        match link.next_at_the_end(deadline, &waiting, &own, |member| roster.index_of(member)).await {
            Heard::Message(from, Message::Kept(signature)) => hear(from, &signature.0),
            Heard::Message(..) => {}
            Heard::Down(member) if !waiting.contains(&member) => {}
            Heard::Down(_) | Heard::Stop | Heard::Deadline => {
                // A member that has finished no longer answers in this session, and its acknowledgement may have been
                // lost. Query the outcome instead.
                pending::ask(core, &pending).await;
                let waiting = pending.kept().as_ref().map(Kept::waiting).unwrap_or_default();
                if waiting.is_empty() {
                    break;
                }
                let missing = waiting.iter().map(|member| {
                    if core.peers.is_online(member) {
                        Missing::silent(*member)
                    } else {
                        core.peers.unreachable(*member)
                    }
                });
                let missing = MissingList(missing.collect());
                tracing::warn!(wallet = pending.name, %missing, "the wallet is pending");
                core.shares.add_pending(pending);
                return Err(QuorumError::Unfinished(missing));
            }
        }
    }
    pending::activate(core, &pending).map_err(storage)
}

/// Waits briefly for the other members to open the wallet, so that it is immediately usable on every node.
async fn await_live(link: &Link<'_>) {
    let mut waiting = link.others().clone();
    let deadline = Instant::now() + KEYGEN_ACTIVATION;
    while !waiting.is_empty() {
        link.note("waiting for the others", waiting.iter().copied());
        match link.next(deadline).await {
            Heard::Message(from, Message::Live) | Heard::Down(from) => {
                waiting.remove(&from);
            }
            Heard::Message(..) => {}
            Heard::Stop | Heard::Deadline => return,
        }
    }
}
