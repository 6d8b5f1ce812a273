//! The event loop of a co-signer: admits each peer's request, starts the protocol that answers it, and runs the maintenance tick.
//!
//! The loop itself never blocks. It only hands frames to sessions and starts work.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use keyless_p2p::cosigners::{Event, Events, PeerId, public_key_of};
use parking_lot::Mutex;
use tss_wallet::{MemberId, SessionId};

use crate::context::Core;
use crate::context::locks::LockKey;
use crate::env::Instant;
use crate::protocol::gossip::{self, payments};
use crate::protocol::signing::signer::{self, Asked, one_round};
use crate::protocol::{address_lease, idempotency, keygen, reshare, rollback};
use crate::session::admission::rate::{Allowance, Parcel, SPARE_BYTES};
use crate::session::admission::{Admission, Opening};
use crate::timeouts::MAINTENANCE_INTERVAL;
use crate::wire::refusal::Refusal;
use crate::wire::{self, Frame, Message, Topic};

/// Members also compare epochs and address high-water marks once in this many maintenance ticks.
const COMPARE_EVERY: u32 = 10;

pub(crate) struct Router {
    core: Arc<Core>,
    admission: Admission,
    /// A cache: deriving a member id from a peer id decodes a public key.
    members: Mutex<HashMap<PeerId, MemberId>>,
    /// Counts maintenance ticks.
    tended: AtomicU32,
}

impl Router {
    pub fn new(core: Arc<Core>) -> Self {
        Self { core, admission: Admission::default(), members: Mutex::default(), tended: AtomicU32::new(1) }
    }

    /// The maintenance tick: resolves unfinished ceremonies. Does nothing if a tick is already running.
    async fn tend(&self) {
        let core = &self.core;
        let Some(_alone) = core.locks.try_lock(LockKey::Maintenance).filter(|_| !core.is_stopping()) else { return };
        if self.tended.fetch_add(1, Ordering::Relaxed).is_multiple_of(COMPARE_EVERY) {
            let members: BTreeSet<MemberId> =
                core.shares.holdings().iter().flat_map(|holding| holding.others().collect::<Vec<_>>()).collect();
            for member in members.into_iter().filter(|member| core.peers.is_online(member)) {
                address_lease::compare_marks(core, member).await;
            }
        }
        keygen::resolve_pending(core).await;
        reshare::tend(core).await;
    }

    /// Takes from a member's rate limit. Returns false, and counts the drop, if it is used up.
    fn allows(&self, from: MemberId, take: impl FnOnce(&mut Allowance, Instant) -> bool) -> bool {
        let allowed = self.admission.allows(from, take);
        if !allowed {
            self.core.env().observer.frame_dropped();
            tracing::debug!(%from, "too many requests in a time");
        }
        allowed
    }

    fn member_of(&self, peer: &PeerId) -> Option<MemberId> {
        let mut peers = self.members.lock();
        if let Some(member) = peers.get(peer) {
            return Some(*member);
        }
        let member = MemberId(public_key_of(peer)?);
        peers.insert(*peer, member);
        Some(member)
    }

    fn on_event(self: &Arc<Self>, event: Event) {
        match event {
            Event::Up(peer) => {
                let Some(member) = self.member_of(&peer) else { return };
                tracing::info!(%peer, "co-signer connected");
                self.core.peers.trust(&member);
                for (topic, why) in self.core.peers.aborted.with(&member) {
                    self.core.peers.tell(&topic, member, &Message::Refuse(why));
                }
                let router = Arc::clone(self);
                self.core.spawn(async move |core| {
                    address_lease::compare_marks(core, member).await;
                    gossip::catch_up(core, member);
                    router.tend().await;
                });
            }
            Event::Down(peer, reason) => {
                let Some(member) = self.member_of(&peer) else { return };
                tracing::info!(%peer, %reason, "co-signer disconnected");
                self.core.sessions.peer_down(member);
                // A member that reconnects may have lost the state that it was sent.
                self.core.shares.holdings().iter().for_each(|holding| holding.nonces().forget(&member));
                idempotency::gone(&self.core, &member);
            }
            Event::Frame { from, bytes } => {
                let Some(member) = self.member_of(&from) else { return };
                self.core.peers.heard(&member);
                match Frame::parse(bytes) {
                    Ok(frame) if frame.opens => self.admit(member, frame),
                    Ok(frame) => {
                        if !self.core.sessions.deliver(frame.session, member, frame.envelope) {
                            self.flooded(member, &frame.session);
                        }
                    }
                    Err(error) => tracing::warn!(peer = %from, %error, "frame dropped"),
                }
            }
        }
    }

    /// Handles a member that exceeded its queue limit. The frame was dropped, and the member is selected last for a
    /// while.
    fn flooded(&self, from: MemberId, session: &SessionId) {
        self.core.env().observer.frame_dropped();
        self.core.peers.suspect(from);
        tracing::debug!(%session, %from, "more frames than a session may have waiting; dropped");
    }

    fn admit(self: &Arc<Self>, from: MemberId, frame: Frame) {
        if !self.allows(from, Allowance::read) {
            return;
        }
        let held = self.core.sessions.room().take(from, frame.envelope.len(), SPARE_BYTES);
        let (Some(slot), Some(held)) = (self.admission.take_slot(from, self.core.sessions.places(&from)), held) else {
            // Rate-limit this refusal: the event loop sends it itself, which delays all members.
            if !self.allows(from, Allowance::request) {
                return;
            }
            tracing::warn!(%from, "too many requests at a time");
            return match wire::open_first(&frame, self.core.me(), from) {
                Ok((topic, _)) => self.core.peers.refuse(&topic, from, Refusal::Busy),
                Err(error) => tracing::warn!(%from, %error, "request dropped"),
            };
        };
        let router = Arc::clone(self);
        self.core.spawn(async move |core| match wire::open_first(&frame, core.me(), from) {
            Ok((topic, message)) => router.begin(from, topic, message, Parcel::new(frame.envelope, held), slot).await,
            Err(error) => tracing::warn!(%from, %error, "request dropped"),
        });
    }

    /// Dispatches a request from another member.
    async fn begin(self: &Arc<Self>, from: MemberId, topic: Topic, message: Message, envelope: Parcel, slot: Opening) {
        if !is_news(&message) && !self.allows(from, Allowance::request) {
            self.core.peers.send(&topic, 0, from, &Message::Refuse(Refusal::Busy));
            return;
        }
        match message {
            Message::Probe => {
                self.core.peers.send(
                    &topic,
                    0,
                    from,
                    &Message::Status(crate::protocol::status::status(&self.core, &from)),
                );
            }
            Message::Invite(invitation) => keygen::invited(&self.core, from, topic, invitation).await,
            Message::AskOutcome(ceremony) => keygen::asked(&self.core, from, topic, ceremony),
            Message::Lease(ranges) => address_lease::asked(&self.core, from, topic, &ranges),
            Message::Sign(request) => signer::asked(&self.core, from, topic, Asked { request, envelope, slot }).await,
            Message::AskNonces { count, stock } => one_round::asked(&self.core, from, &topic, count, stock),
            Message::Sent(transactions) => gossip::sent_by(&self.core, from, &topic, &transactions),
            Message::AskNews => gossip::news_for(&self.core, from, &topic).await,
            Message::Labels { fill, labels } => gossip::labels_by(&self.core, from, &topic, fill, &labels),
            Message::Redeal(proposal) => reshare::proposed(&self.core, from, topic, &proposal).await,
            Message::AskRepair { name, lost } => reshare::asked_to_repair(&self.core, from, topic, (&name, lost)).await,
            Message::Apart(epoch) => reshare::set_apart(&self.core, from, &topic, epoch),
            Message::AskKeys => reshare::asked_for_keys(&self.core, from, topic),
            Message::AskEpoch(statement) => reshare::asked_for_epoch(&self.core, from, topic, &statement),
            Message::Mark(mark) => {
                let holding = self.core.shares.of_member(&topic.wallet, &from);
                holding.iter().for_each(|holding| rollback::heard(&self.core, holding, from, &mark));
            }
            Message::Name(request) => idempotency::asked(&self.core, from, topic, &request),
            Message::NameDone(request) => idempotency::done(&self.core, from, topic, &request),
            Message::NamedPayments(payments) => payments::told_by(&self.core, from, &topic, payments),
            Message::Suspensions { entries, members } => {
                gossip::suspensions_by(&self.core, from, &topic, entries, &members);
            }
            Message::Withdrawn(request) => {
                self.core
                    .shares
                    .holding(&topic.wallet)
                    .iter()
                    .for_each(|holding| holding.guard().withdraw_question(&request, &from));
            }
            Message::Finished(transaction) => {
                // Handling may wait for the transaction's parents, so allow one per member at a time.
                if let Some(_one_at_a_time) = self.core.locks.try_lock(LockKey::FinishedBy(from)) {
                    gossip::finished_by(&self.core, from, &topic, &transaction).await;
                }
            }
            // No other message can open a session; those were rejected when the frame was opened.
            _ => {}
        }
    }
}

/// Whether a message is gossip that accompanies every payment and gets no reply. Such messages do not count toward the
/// request rate limit.
fn is_news(message: &Message) -> bool {
    matches!(message, Message::Mark(_) | Message::Sent(_) | Message::NameDone(_))
}

pub(crate) async fn run(router: Weak<Router>, mut events: Events) {
    let mut tend = tokio::time::interval(MAINTENANCE_INTERVAL);
    tend.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let event = tokio::select! {
            // A fixed order lets a simulation replay exactly.
            biased;
            _ = tend.tick() => None,
            event = events.recv() => match event {
                Some(event) => Some(event),
                None => return,
            },
        };
        let Some(router) = router.upgrade() else { return };
        match event {
            Some(event) => router.on_event(event),
            None => Arc::clone(&router.core).spawn(async move |_| router.tend().await),
        }
    }
}
