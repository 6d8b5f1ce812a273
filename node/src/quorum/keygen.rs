//! Making a wallet: the ceremony among all n members, and how it ends the same way for all of them.
//!
//! 1. The coordinator invites; every member compares the invitation with its own configuration, asks its operator where that
//!    says otherwise, and accepts or refuses by name ([`invitation`]). 2. All run the key generation of `tss_wallet`. Each writes its sealed share down, durably, before its
//!    signature on the certificate leaves. 3. Whoever holds the complete certificate signs that it keeps its share ([`kept`]).
//!    4. Whoever has that of all n makes the wallet live.
//!
//! A member that stored its share but has not heard from all keeps it as *pending* ([`pending`]): invisible, until it is
//! known what became of it. So a crash at any point leaves no wallet half made, and no member's word makes some of the
//! others give up what others use.

mod invitation;
mod kept;
mod pending;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcoin::hashes::{Hash, sha256};
use tss_wallet::identity::SIGNATURE_BYTES;
use tss_wallet::seal::SealKey;
use tss_wallet::{Dkg, DkgError, DkgParams, Epoch, KeyShare, MemberId, Roster, ShareStore, WalletDb};

use invitation::{judge, roster_of};
pub use kept::Kept;
pub use pending::{Pending, asked, give_up, open_all, open_one, outcomes, remove_unfinished, resolve_pending};

use super::core::Core;
use super::early::Early;
use super::error::{Missing, MissingList, QuorumError, with_culprit};
use super::holding::{self, Holding, HoldingError, nonce};
use super::link::{Heard, Link};
use super::parts::{self, Parts};
use super::redeal::survey;
use super::refusal::Refusal;
use super::sessions::{OpenError, SessionKind};
use super::wire::{Blob, Invitation, Message, NO_WALLET, PROTOCOL_VERSION, Topic};

/// Within it, every member has answered the invitation.
const PREFLIGHT: Duration = Duration::from_millis(1_900);
/// Without a message, a ceremony waits this long, and longer with more members: each works for every other one.
const NO_PROGRESS: Duration = Duration::from_secs(8);
const NO_PROGRESS_PER_MEMBER: Duration = Duration::from_secs(3);
/// How long it waits for the others to keep their shares, and then for the others to use the wallet.
const KEPT_DEADLINE: Duration = Duration::from_secs(10);
const LIVE_DEADLINE: Duration = Duration::from_secs(3);
/// Longest name of a wallet, in bytes.
const MAX_NAME: usize = 255;

/// A name that can be a directory under `wallets/`, and nothing else.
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
        context: parts::bind(sha256::Hash::hash(&encoded).to_byte_array(), parts),
    })
}

fn ceremony_failed(error: impl ToString) -> QuorumError {
    QuorumError::Ceremony(error.to_string())
}

/// Makes a wallet as its coordinator. Blocks. The wallet lives when this returns.
pub fn make(core: &Arc<Core>, mut invitation: Invitation) -> Result<Arc<Holding>, QuorumError> {
    invitation.version = PROTOCOL_VERSION;
    let roster = roster_of(&invitation).map_err(|refusal| ceremony_failed(refusal.to_string()))?;
    resolve_pending(core);
    let _name =
        core.reserve(&invitation.name).ok_or_else(|| ceremony_failed(Refusal::NameTaken(invitation.name.clone())))?;
    let session = core.fresh_session();
    let wallet = DkgParams::wallet_id(&invitation.name, core.network(), &roster, &session);
    let topic = Topic { wallet, epoch: Epoch(0), session };
    let mut info = core.session_info(&topic, SessionKind::KeyGeneration, core.me());
    info.signers = roster.members().to_vec();
    let inbox = core.sessions.open(info).map_err(|_| QuorumError::Busy)?;
    let link = Link::new(core, topic, inbox, roster.members().iter().copied());
    let result: Result<_, QuorumError> = (|| {
        let parts = preflight(core, &link, &roster, &invitation)?;
        let (pending, kept) = ceremony(core, &link, &roster, &invitation, (parts, Early::default()))?;
        let holding = finish(core, &link, &roster, pending, kept)?;
        await_live(&link);
        Ok(holding)
    })();
    if let Err(error) = &result {
        tracing::warn!(wallet = invitation.name, %error, "key generation failed");
        link.give_up(Refusal::Aborted(error.to_string()));
    }
    result
}

/// Invites all who are fit for it and waits for their word, with the absent and the unwilling by name.
fn preflight(core: &Core, link: &Link<'_>, roster: &Roster, invitation: &Invitation) -> Result<Parts, QuorumError> {
    let mut parts = Parts::from([(core.me(), core.fresh_seed())]);
    let deadline = Instant::now() + PREFLIGHT;
    let topic = core.fresh_topic(NO_WALLET, Epoch(0));
    let field = survey::ask(core, topic, link.others(), &BTreeSet::new(), PREFLIGHT)?;
    let mut missing: Vec<Missing> = field.missing.into_values().collect();
    if missing.is_empty() {
        let patience = deadline.saturating_duration_since(Instant::now());
        let answers = link.ask_all(&Message::Invite(invitation.clone()), "inviting", patience)?;
        parts.extend(answers.parts);
        missing = answers.missing;
    }
    if !missing.is_empty() {
        return Err(QuorumError::Absent { members: usize::from(roster.count()), missing: MissingList(missing) });
    }
    // Nobody computes before all have agreed.
    link.send_all(0, &Message::Begin(parts.clone()));
    Ok(parts)
}

/// Another member invites this one.
pub fn invited(core: &Arc<Core>, from: MemberId, topic: Topic, invitation: Invitation) {
    let roster = match judge(core, &from, &topic, &invitation) {
        Ok(roster) => roster,
        Err(refusal) => return core.refuse(&topic, from, refusal),
    };
    let Some(_name) = core.reserve(&invitation.name) else {
        return core.refuse(&topic, from, Refusal::NameTaken(invitation.name));
    };
    let mut info = core.session_info(&topic, SessionKind::KeyGeneration, from);
    info.signers = roster.members().to_vec();
    let inbox = match core.sessions.open(info) {
        Ok(inbox) => inbox,
        Err(OpenError::Twice) => return,
        Err(error) => return core.refuse(&topic, from, error.into()),
    };
    // With its own place taken: many may have come at once.
    if let Err(refusal) = pending::has_room(core, &from) {
        return core.refuse(&topic, from, refusal);
    }
    tracing::info!(wallet = invitation.name, coordinator = %from, "invitation to a new wallet accepted");
    let link = Link::new(core, topic, inbox, roster.members().iter().copied());
    let part = core.fresh_seed();
    link.send(from, 0, &Message::Join(part));
    let result: Result<_, QuorumError> = (|| {
        let begun = await_begin(core, &link, from)?;
        if !parts::fits(&begun.0, roster.members(), &core.me(), &part) {
            return Err(ceremony_failed("the coordinator has not taken over what this member added to its name"));
        }
        let (pending, kept) = ceremony(core, &link, &roster, &invitation, begun)?;
        finish(core, &link, &roster, pending, kept)
    })();
    match result {
        Ok(holding) => {
            if let Some(host) = core.host() {
                host.wallet_made(&holding);
            }
            link.send(from, 0, &Message::Live);
        }
        Err(error) => {
            tracing::warn!(wallet = invitation.name, %error, "key generation failed");
            link.give_up(Refusal::Failed(error.to_string()));
        }
    }
}

fn await_begin(core: &Core, link: &Link<'_>, coordinator: MemberId) -> Result<(Parts, Early), QuorumError> {
    let mut early = Early::default();
    let deadline = Instant::now() + PREFLIGHT + Duration::from_secs(1);
    loop {
        match link.next(deadline) {
            Heard::Message(from, Message::Begin(parts)) if from == coordinator => return Ok((parts, early)),
            Heard::Message(from, Message::Refuse(refusal)) => {
                return Err(ceremony_failed(Missing::refused(from, &refusal)));
            }
            // The others were told to begin a moment earlier.
            Heard::Message(from, message @ Message::Protocol(_)) => {
                early.keep(from, message);
            }
            Heard::Message(..) => {}
            Heard::Down(member) => return Err(ceremony_failed(Missing::unreachable(core, member))),
            Heard::Stop => return Err(QuorumError::Stopped),
            Heard::Deadline => return Err(ceremony_failed(Missing::silent(coordinator))),
        }
    }
}

/// Removes what a failed ceremony made.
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

/// What others have signed already about keeping their shares, while this member is not as far.
type EarlyKept = BTreeMap<MemberId, [u8; SIGNATURE_BYTES]>;

/// The key generation itself. On success the share lies under its complete certificate, and nothing is live. A share whose
/// member may have signed stays pending when it fails: others may hold the certificate.
fn ceremony(
    core: &Core,
    link: &Link<'_>,
    roster: &Roster,
    invitation: &Invitation,
    begun: (Parts, Early),
) -> Result<(Arc<Pending>, EarlyKept), QuorumError> {
    let mut written = None;
    let made = generate(core, link, roster, invitation, begun, &mut written);
    match (made, written) {
        (Ok(kept), Some(pending)) => Ok((pending, kept)),
        (Ok(_), None) => Err(ceremony_failed("the machine lost its share")),
        (Err(error), written) => {
            written.into_iter().for_each(|pending| core.add_pending(pending));
            Err(error)
        }
    }
}

fn generate(
    core: &Core,
    link: &Link<'_>,
    roster: &Roster,
    invitation: &Invitation,
    (parts, mut early): (Parts, Early),
    written: &mut Option<Arc<Pending>>,
) -> Result<EarlyKept, QuorumError> {
    let params = params_of(core, link.topic(), roster, invitation, &parts)?;
    let started = Dkg::start(params, core.identity().clone(), core.fresh_seed());
    let (mut dkg, outgoing) = started.map_err(ceremony_failed)?;
    link.post_to_all(&outgoing, |member| roster.index_of(member));
    let pause = NO_PROGRESS + NO_PROGRESS_PER_MEMBER * u32::from(roster.count());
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
            None => link.next_of_all(deadline, &waiting, |member| roster.index_of(member)),
        };
        is_new = false;
        match heard {
            Heard::Message(from, Message::Protocol(bodies)) => {
                let Some(index) = roster.index_of(&from) else { continue };
                for body in bodies {
                    match dkg.receive(index, &body.0) {
                        Ok(outgoing) => {
                            is_new = true;
                            // On the disk before this member's signature leaves.
                            if let Some(share) = dkg.pending().or(dkg.finished()).filter(|_| written.is_none()) {
                                *written = Some(store(core, link.topic(), invitation, share)?);
                            }
                            link.post_to_all(&outgoing, |member| roster.index_of(member));
                        }
                        Err(error) if error.is_fatal() => return Err(void(link, &dkg, roster, &error)),
                        // Said again, in case it was lost.
                        Err(DkgError::Duplicate { .. } | DkgError::Late { .. }) => {
                            link.repeat_for(from, |member| roster.index_of(member));
                        }
                        Err(error) => tracing::warn!(session = %link.topic().session, %from, %error, "message dropped"),
                    }
                }
                // What is only said again is no progress: a ceremony that is stuck has to end.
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
            Heard::Down(member) => return Err(ended(&dkg, Missing::unreachable(core, member))),
            Heard::Stop => return Err(QuorumError::Stopped),
            Heard::Deadline => return Err(ended(&dkg, link.missing(&waiting))),
        }
    }
    if let (Some(pending), Some(share)) = (&written, dkg.finished()) {
        pending.certify(core, share.public().certificate.clone()).map_err(storage)?;
    }
    Ok(kept)
}

/// Who ended it, and that a check had failed here before: whom that would name may be honest, as not all have compared.
fn ended(dkg: &Dkg, by: impl ToString) -> QuorumError {
    let by = by.to_string();
    if dkg.failed_check().is_none() {
        return ceremony_failed(by);
    }
    ceremony_failed(format!(
        "{by}; a check had failed before, and whose fault it was shows only once all have compared"
    ))
}

/// Names the culprit, to the others too where that can be shown.
fn void(link: &Link<'_>, dkg: &Dkg, roster: &Roster, error: &DkgError) -> QuorumError {
    link.show(dkg.round(), error);
    let culprit = error.culprit().and_then(|party| roster.member(party).copied());
    ceremony_failed(with_culprit(error, culprit))
}

/// What `listsigningsessions` and the log say of a round.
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
    QuorumError::Storage(error.to_string())
}

/// Writes the sealed share down, without a certificate. What is made here is removed again if that fails.
fn store(
    core: &Core,
    topic: &Topic,
    invitation: &Invitation,
    share: &Arc<KeyShare>,
) -> Result<Arc<Pending>, QuorumError> {
    let dir = core.layout.wallet_dir(&invitation.name);
    // The name was free when it was looked at, a moment before it was reserved.
    if holding::is_ours(&dir) {
        return Err(ceremony_failed(Refusal::NameTaken(invitation.name.clone())));
    }
    let mut unfinished = Unfinished { dir: dir.clone(), keep: false };
    let result = (|| {
        let db = Arc::new(WalletDb::open(&dir.join("db"))?);
        holding::store_facts(&db, topic.session.as_bytes(), invitation)?;
        let key = SealKey::load_or_create(&core.layout.seal_key(), &core.fresh_seed())?;
        ShareStore::new(Arc::clone(&db), core.me()).put_pending(share, &key, &nonce())?;
        let made_by = (topic.session, invitation);
        Pending::new(core, &invitation.name, &dir, db, topic.wallet, made_by)
    })();
    let pending = result.map_err(storage)?;
    unfinished.keep = true;
    Ok(Arc::new(pending))
}

/// Waits until all have signed that they keep their shares; then the wallet lives. Otherwise it stays pending.
fn finish(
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
    let deadline = Instant::now() + KEPT_DEADLINE;
    loop {
        let waiting = pending.kept().as_ref().map(Kept::waiting).unwrap_or_default();
        if waiting.is_empty() {
            break;
        }
        link.note("storing shares", waiting.iter().copied());
        match link.next_at_the_end(deadline, &waiting, &own, |member| roster.index_of(member)) {
            Heard::Message(from, Message::Kept(signature)) => hear(from, &signature.0),
            Heard::Message(..) => {}
            Heard::Down(member) if !waiting.contains(&member) => {}
            Heard::Down(_) | Heard::Stop | Heard::Deadline => {
                // Whoever is through answers here no more, and its last word may have been lost.
                pending::ask(core, &pending);
                let waiting = pending.kept().as_ref().map(Kept::waiting).unwrap_or_default();
                if waiting.is_empty() {
                    break;
                }
                let missing = waiting.iter().map(|member| {
                    if core.is_online(member) { Missing::silent(*member) } else { Missing::unreachable(core, *member) }
                });
                let missing = MissingList(missing.collect());
                tracing::warn!(wallet = pending.name, %missing, "the wallet is pending");
                core.add_pending(pending);
                return Err(QuorumError::Unfinished(missing));
            }
        }
    }
    pending::activate(core, &pending).map_err(storage)
}

/// Gives the others a moment to open the wallet, so that it can be used on every node at once.
fn await_live(link: &Link<'_>) {
    let mut waiting = link.others().clone();
    let deadline = Instant::now() + LIVE_DEADLINE;
    while !waiting.is_empty() {
        link.note("waiting for the others", waiting.iter().copied());
        match link.next(deadline) {
            Heard::Message(from, Message::Live) | Heard::Down(from) => {
                waiting.remove(&from);
            }
            Heard::Message(..) => {}
            Heard::Stop | Heard::Deadline => return,
        }
    }
}
