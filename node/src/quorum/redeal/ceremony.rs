//! One participant's run of the machine, and its switch to the new epoch.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tss_wallet::seal::SealKey;
use tss_wallet::{DkgError, KeyShare, MemberId, Outgoing, PublicKeys, Redeal, RedealParams, ShareStore};

use super::super::blame::{self, Accusation};
use super::super::core::Core;
use super::super::early::Early;
use super::super::error::{Missing, QuorumError, peer_name, with_culprit};
use super::super::holding::{self, Holding, HoldingError, nonce};
use super::super::link::{Heard, Link};
use super::super::refusal::Refusal;
use super::super::wire::{Blob, Message, Proposal};
use super::super::{fence, hearsay};
use super::join::{self, Join};
use super::{bans, failed, note, settle};

/// Without a message, a ceremony waits this long, and longer with more members.
const NO_PROGRESS: Duration = Duration::from_secs(8);
const NO_PROGRESS_PER_MEMBER: Duration = Duration::from_secs(3);
/// Where a member may be computing, so many times longer as this one has computed itself, on a machine that may have much
/// else to do: the line would tell if it were gone, and giving up leaves it with its computation, and unable to begin anew
/// before that ends.
const WHILE_COMPUTING: u32 = 4;
/// So many times longer at most.
const MAX_PAUSES: u32 = 3;
/// Up to this round nobody can have signed the certificate: others are at most one round ahead.
const UNSIGNED: u8 = 5;
/// Messages looked through for one that ends the ceremony.
const MAX_LOOKED_AT: usize = 128;
/// How long the end waits for the others to say that they have switched.
const SWITCHED: Duration = Duration::from_secs(10);
/// A participant's part.
pub(super) struct Ceremony<'a> {
    pub core: &'a Arc<Core>,
    pub link: &'a Link<'a>,
    pub params: RedealParams,
    pub proposal: &'a Proposal,
    /// None for a member that is new, or has lost all.
    pub holding: Option<&'a Arc<Holding>>,
}

/// Where the new share lies.
struct Place {
    store: ShareStore,
    key: SealKey,
    /// Of a member to whom the wallet is new.
    join: Option<Arc<Join>>,
}

/// What came of it.
pub(super) struct Dealt {
    pub keys: Arc<PublicKeys>,
    /// The wallet is new to this node.
    pub joined: bool,
}

/// What this member wrote down before its signature left.
#[derive(Default)]
struct Written {
    /// What seals its shares, if that was open when the ceremony began: locked meanwhile, it does not keep the others from
    /// their shares.
    key: Option<SealKey>,
    place: Option<Place>,
    leaving: bool,
}

impl Written {
    const fn has_signed(&self) -> bool {
        self.place.is_some() || self.leaving
    }
}

/// What `listsigningsessions` and the log say of a round.
const fn step_of(round: u8) -> &'static str {
    match round {
        0 | 1 => "dealing shares: commitments",
        2 => "dealing shares: shares and pairs",
        3 => "dealing shares: comparing what all were told",
        4..=6 => "dealing shares: test signatures",
        _ => "dealing shares: signing the new keys",
    }
}

fn storage(error: impl Into<HoldingError>) -> QuorumError {
    QuorumError::Storage(error.into().to_string())
}

impl Ceremony<'_> {
    /// Runs to the end. The new epoch is in force here when this returns, and the old share is erased if enough others
    /// have said that it is there too. A wallet that is new to this node is to be opened, once all else is let go.
    pub fn run(self, early: Early) -> Result<Dealt, QuorumError> {
        let key = self.holding.map(|holding| holding.seal_key()).transpose().map_err(storage)?.flatten();
        // Signers of the next epoch need have no member in common with those of this one.
        self.holding.iter().for_each(|holding| hearsay::tell(self.core, holding, self.link.others().iter().copied()));
        let mut written = Written { key, ..Written::default() };
        let (machine, mut switched) = self.drive(early, &mut written)?;
        let keys = machine.finished().cloned().ok_or_else(|| failed("the machine lost its result"))?;
        match &written.place {
            Some(place) => self.switch(&keys, place)?,
            None => tracing::info!(epoch = %keys.epoch, "the quorum goes on without this member"),
        }
        self.link.send_all(0, &Message::Stored);
        self.await_others(&machine, &mut switched);
        let join = written.place.as_ref().and_then(|place| place.join.as_ref());
        join.iter().for_each(|join| self.core.end_join(join));
        self.clean_up(&machine, &switched)?;
        Ok(Dealt { keys, joined: join.is_some() })
    }

    fn drive(&self, mut early: Early, written: &mut Written) -> Result<(Redeal, BTreeSet<MemberId>), QuorumError> {
        let began = Instant::now();
        let share = self.holding.and_then(|holding| holding.share());
        let identity = self.core.identity().clone();
        let started = Redeal::start(self.params.clone(), identity, share.as_deref(), self.core.fresh_seed());
        let (mut machine, outgoing) = started.map_err(failed)?;
        drop(share);
        self.post(&machine, &outgoing);
        let count = u32::try_from(self.link.others().len()).unwrap_or(u32::MAX);
        let pause = NO_PROGRESS + NO_PROGRESS_PER_MEMBER * count;
        let mut since = Instant::now();
        let mut computed = since - began;
        let mut switched = BTreeSet::new();
        let mut is_new = true;
        // Whoever leaves sets up no pairs, and cannot tell by itself how long that takes; the others can, and say so.
        let leaves = self.params.roster.index_of(&self.core.me()).is_none();
        while machine.finished().is_none() {
            self.link.note(step_of(machine.round()), machine.waiting_for());
            let unsigned = machine.round() <= UNSIGNED;
            let ending = if unsigned { self.ending(&machine, &mut early) } else { None };
            let said = || early.pop().map(|(from, message)| Heard::Message(from, message));
            let heard = match ending.or_else(said) {
                Some(heard) => heard,
                None => {
                    let computing = match unsigned {
                        true if leaves => pause * MAX_PAUSES,
                        true => computed * WHILE_COMPUTING,
                        false => Duration::ZERO,
                    };
                    let deadline = since + (pause + computing).min(pause * MAX_PAUSES);
                    if !is_new && Instant::now() >= deadline {
                        Heard::Deadline
                    } else {
                        self.link.next_of_all(deadline, &machine.waiting_for(), |member| machine.index_of(member))
                    }
                }
            };
            is_new = false;
            match heard {
                Heard::Message(from, Message::Protocol(bodies)) => {
                    let begun = Instant::now();
                    // What is only said again is no progress: a ceremony that is stuck has to end.
                    is_new = self.feed(&mut machine, from, &bodies, written)?;
                    if is_new {
                        since = Instant::now();
                    }
                    computed += begun.elapsed();
                }
                Heard::Message(from, Message::Complaint(shown)) => {
                    let error = machine.index_of(&from).and_then(|index| machine.judge(index, &shown.0));
                    if let Some(error) = error {
                        return Err(self.void(&machine, &error));
                    }
                }
                Heard::Message(from, Message::Refuse(refusal)) => return Err(failed(Missing::refused(from, &refusal))),
                Heard::Message(from, Message::Stored) => {
                    switched.insert(from);
                }
                Heard::Message(..) => {}
                Heard::Down(member) => return Err(failed(Missing::unreachable(self.core, member))),
                Heard::Stop => return Err(self.suspension().unwrap_or(QuorumError::Stopped)),
                Heard::Deadline => return Err(failed(self.link.missing(&machine.waiting_for()))),
            }
        }
        Ok((machine, switched))
    }

    /// What ends a ceremony that needs everyone still, wherever it stands in the line. What stands before it would only
    /// be computed for nothing, and nothing else of the wallet could begin meanwhile.
    fn ending(&self, machine: &Redeal, early: &mut Early) -> Option<Heard> {
        // No more than wait there now: whoever talks on does not keep this member from its work.
        for _ in 0..MAX_LOOKED_AT {
            match self.link.next_of_all(Instant::now(), &[], |member| machine.index_of(member)) {
                Heard::Deadline => return None,
                Heard::Message(from, message @ (Message::Protocol(_) | Message::Stored)) => {
                    early.keep(from, message);
                }
                ending @ (Heard::Message(_, Message::Refuse(_) | Message::Complaint(_))
                | Heard::Down(_)
                | Heard::Stop) => return Some(ending),
                Heard::Message(..) => {}
            }
        }
        None
    }

    /// Why it must not go on, if the operator has suspended a participant since it began.
    fn suspension(&self) -> Option<QuorumError> {
        let suspended = self.holding?.suspended();
        let member = self.params.participants().into_iter().find(|member| suspended.contains(member))?;
        Some(failed(Missing::refused(self.core.me(), &Refusal::Suspended(peer_name(&member)))))
    }

    /// True if the machine took something new.
    fn feed(
        &self,
        machine: &mut Redeal,
        from: MemberId,
        bodies: &[Blob],
        written: &mut Written,
    ) -> Result<bool, QuorumError> {
        let Some(index) = machine.index_of(&from) else { return Ok(false) };
        let mut is_new = false;
        for body in bodies {
            match machine.receive(index, &body.0) {
                Ok(outgoing) => {
                    is_new = true;
                    // Once this member has signed, the epoch may be in force elsewhere: it has to follow.
                    if !written.has_signed()
                        && let Some(error) = self.suspension()
                    {
                        return Err(error);
                    }
                    // On the disk before this member's signature leaves.
                    self.write_down(machine, written)?;
                    self.post(machine, &outgoing);
                }
                Err(error) if error.is_fatal() => return Err(self.void(machine, &error)),
                // Said again, in case it was lost.
                Err(DkgError::Duplicate { .. } | DkgError::Late { .. }) => {
                    self.link.repeat_for(from, |member| machine.index_of(member));
                }
                Err(error) => tracing::warn!(session = %self.link.topic().session, %from, %error, "message dropped"),
            }
        }
        Ok(is_new)
    }

    /// Names the culprit, and accuses it of what can be shown. A member that is new to the wallet has no list for that.
    fn void(&self, machine: &Redeal, error: &DkgError) -> QuorumError {
        let (session, culprit) = (self.link.topic().session, machine.culprit(error));
        tracing::warn!(%session, culprit = ?culprit.as_ref().map(peer_name), %error, "ceremony void");
        self.link.show(machine.round(), error);
        if let (Some(holding), Some(member)) = (self.holding, culprit)
            && let Some(kind) = blame::kind_in_ceremony(error)
            && let Some(evidence) = self.evidence(machine, error, &member)
        {
            let (kind, reason, time) = (kind.to_owned(), error.to_string(), self.core.chain().now());
            let accusation = Accusation { member, kind, session, time, reason, evidence };
            if let Err(error) = blame::accuse(holding, &accusation) {
                tracing::error!(%session, %error, "an accusation could not be stored");
            }
        }
        failed(with_culprit(error, culprit))
    }

    /// What shows that a failure is this member's.
    fn evidence(&self, machine: &Redeal, error: &DkgError, member: &MemberId) -> Option<Vec<Vec<u8>>> {
        match error {
            DkgError::Equivocation { shown, .. } => {
                shown.iter().map(|signed| postcard::to_allocvec(signed).ok()).collect()
            }
            DkgError::WrongFragment { shown, .. } => Some(vec![shown.clone()]),
            // What it complained with.
            DkgError::FalseComplaint { .. } => self.link.last_of(member),
            // Until all have shown their parameters, what does not fit may be right in something else that was named alike.
            _ if machine.round() > 1 => self.link.evidence_against(member),
            _ => None,
        }
    }

    fn post(&self, machine: &Redeal, outgoing: &[Outgoing]) {
        self.link.post_to_all(outgoing, |member| machine.index_of(member));
    }

    /// The new share, or that there will be none, once this member's signature is about to be sent.
    fn write_down(&self, machine: &Redeal, written: &mut Written) -> Result<(), QuorumError> {
        let Some(keys) = machine.certifying().or_else(|| machine.finished()) else { return Ok(()) };
        // All other signatures may have been here before this member's own was made.
        match (machine.pending().or_else(|| machine.share()), self.holding) {
            (Some(share), _) if written.place.is_none() => {
                written.place = Some(self.store_pending(share, written.key.take())?);
            }
            (None, Some(holding)) if !written.leaving => {
                holding.store().put_leaving(keys).map_err(storage)?;
                written.leaving = true;
            }
            _ => {}
        }
        Ok(())
    }

    fn store_pending(&self, share: &KeyShare, key: Option<SealKey>) -> Result<Place, QuorumError> {
        let place = match self.holding {
            Some(holding) => {
                let of_now = || holding.seal_key().map_err(storage)?.ok_or(QuorumError::Locked);
                let key = key.map_or_else(of_now, Ok)?;
                Place { store: holding.store().clone(), key, join: None }
            }
            None => self.new_place(share.public())?,
        };
        place.store.put_pending(share, &place.key, &nonce()).map_err(storage)?;
        Ok(place)
    }

    /// The directory of a wallet that is new to this node.
    fn new_place(&self, keys: &PublicKeys) -> Result<Place, QuorumError> {
        let join = join::place(self.core, &self.proposal.facts.name, self.params.old.wallet)?;
        holding::store_facts(&join.db, self.proposal.made_by.as_bytes(), &self.proposal.facts).map_err(storage)?;
        join.note_dealers(keys, &self.params).map_err(storage)?;
        let key = SealKey::load_or_create(&self.core.layout.seal_key(), &self.core.fresh_seed()).map_err(storage)?;
        Ok(Place { store: join.store(self.core), key, join: Some(join) })
    }

    /// Durable first, then in force.
    fn switch(&self, keys: &PublicKeys, place: &Place) -> Result<(), QuorumError> {
        // Written first, so that no crash leaves an epoch in force that the log does not have.
        if let Some(holding) = self.holding {
            let (kind, roster) = (self.proposal.kind, &keys.roster);
            let detail = format!("{kind:?}: epoch {}, {} of {}", keys.epoch, roster.threshold(), roster.count());
            note(self.core, holding, "dealt", detail);
        }
        let share = place.store.switch(keys.certificate.clone(), &place.key, &nonce()).map_err(storage)?;
        match (self.holding, &place.join) {
            (Some(holding), _) => self.core.hold(Arc::new(holding.renewed(share).map_err(storage)?)),
            (None, Some(join)) => {
                join.live(self.core).map_err(storage)?;
            }
            (None, None) => return Err(failed("the share has no place")),
        }
        tracing::info!(wallet = self.proposal.facts.name, epoch = %keys.epoch, "new epoch in force");
        if let Some(holding) = self.core.holding(&keys.wallet) {
            fence::settle(self.core, &holding);
            bans::settle(self.core, &holding);
        }
        Ok(())
    }

    /// Hears the others say that they have switched, within a deadline.
    fn await_others(&self, machine: &Redeal, switched: &mut BTreeSet<MemberId>) {
        let deadline = Instant::now() + SWITCHED;
        loop {
            let waiting: Vec<MemberId> = self.link.others().difference(switched).copied().collect();
            if waiting.is_empty() {
                return;
            }
            self.link.note("switching", waiting.iter().copied());
            let index_of = |member: &MemberId| machine.index_of(member);
            match self.link.next_at_the_end(deadline, &waiting, &Message::Stored, index_of) {
                Heard::Message(from, Message::Stored) => {
                    switched.insert(from);
                }
                Heard::Message(..) => {}
                Heard::Down(member) if switched.contains(&member) => {}
                Heard::Down(_) | Heard::Stop | Heard::Deadline => {
                    let names: Vec<String> = waiting.iter().map(peer_name).collect();
                    tracing::warn!(waiting = ?names, "these have not said that they have the new epoch");
                    // Whoever is back asks what became of it, in place of waiting for this member.
                    self.link.leave_behind(waiting, Refusal::Failed("it has the new epoch, and is done".to_owned()));
                    return;
                }
            }
        }
    }

    /// Erases what nobody needs any more.
    fn clean_up(&self, machine: &Redeal, switched: &BTreeSet<MemberId>) -> Result<(), QuorumError> {
        let Some(holding) = self.holding else { return Ok(()) };
        if let Some(share) = machine.share() {
            let can_sign = settle::can_sign(share.public(), &self.core.me(), |member| switched.contains(member));
            return if can_sign { holding.store().erase_previous().map_err(storage) } else { Ok(()) };
        }
        if self.link.others().is_subset(switched) {
            settle::leave(self.core, holding, self.params.epoch);
        }
        Ok(())
    }
}
