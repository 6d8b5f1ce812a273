//! Incoming events from other members: tracks who is connected and dispatches each request to its handler.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use keyless_p2p::cosigners::{Event, Events, PeerId, public_key_of};
use tss_wallet::{MemberId, SessionId};

use crate::core::{Core, OPENING_PER_SESSION, TEND};
use crate::env::Instant;
use crate::participant::{self, Asked, one_round};
use crate::rate::{Allowance, Parcel, SPARE_BYTES};
use crate::refusal::Refusal;
use crate::wire::{self, Frame, Message, Topic};
use crate::{fence, hearsay, keygen, lease, names, redeal, sharing};

/// The minimum time for which a member that missed a deadline is selected last.
const SUSPICION: Duration = Duration::from_secs(30);

impl Core {
    fn member_of(&self, peer: &PeerId) -> Option<MemberId> {
        let mut peers = self.peers.lock();
        if let Some(member) = peers.get(peer) {
            return Some(*member);
        }
        let member = MemberId(public_key_of(peer)?);
        peers.insert(*peer, member);
        Some(member)
    }

    /// Restores trust in an unresponsive member that sends a message, but only after a delay: it may be sending just to
    /// be selected first.
    fn heard(&self, member: &MemberId) {
        let mut suspects = self.suspects.lock();
        if !suspects.is_empty() {
            suspects.retain(|suspect, since| suspect != member || since.elapsed() < SUSPICION);
        }
    }

    fn on_event(self: &Arc<Self>, event: Event) {
        match event {
            Event::Up(peer) => {
                let Some(member) = self.member_of(&peer) else { return };
                tracing::info!(%peer, "co-signer connected");
                self.suspects.lock().remove(&member);
                for (topic, why) in self.given_up.with(&member) {
                    self.tell(&topic, member, &Message::Refuse(why));
                }
                self.spawn(async move |core| {
                    lease::compare_marks(core, member).await;
                    sharing::catch_up(core, member);
                    core.tend().await;
                });
            }
            Event::Down(peer, reason) => {
                let Some(member) = self.member_of(&peer) else { return };
                tracing::info!(%peer, %reason, "co-signer disconnected");
                self.sessions.peer_down(member);
                // A member that reconnects may have lost the state that it was sent.
                self.holdings().iter().for_each(|holding| holding.nonces().forget(&member));
                names::gone(self, &member);
            }
            Event::Frame { from, bytes } => {
                let Some(member) = self.member_of(&from) else { return };
                self.heard(&member);
                match Frame::parse(bytes) {
                    Ok(frame) if frame.opens => self.admit(member, frame),
                    Ok(frame) => {
                        if !self.sessions.deliver(frame.session, member, frame.envelope) {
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
        self.env.observer.frame_dropped();
        self.suspect(from);
        tracing::debug!(%session, %from, "more frames than a session may have waiting; dropped");
    }

    /// Charges a member's rate limit. Returns false if the limit is exhausted.
    fn allows(&self, from: MemberId, take: impl FnOnce(&mut Allowance, Instant) -> bool) -> bool {
        let now = Instant::now();
        let allowed = take(self.allowances.lock().entry(from).or_insert_with(|| Allowance::full(now)), now);
        if !allowed {
            self.env.observer.frame_dropped();
            tracing::debug!(%from, "too many requests in a time");
        }
        allowed
    }

    fn admit(self: &Arc<Self>, from: MemberId, frame: Frame) {
        if !self.allows(from, Allowance::read) {
            return;
        }
        let held = self.sessions.room().take(from, frame.envelope.len(), SPARE_BYTES);
        let (Some(slot), Some(held)) = (Opening::take(self, from), held) else {
            // Rate-limit this refusal: the event loop sends it itself, which delays all members.
            if !self.allows(from, Allowance::request) {
                return;
            }
            tracing::warn!(%from, "too many requests at a time");
            return match wire::open_first(&frame, self.me, from) {
                Ok((topic, _)) => self.refuse(&topic, from, Refusal::Busy),
                Err(error) => tracing::warn!(%from, %error, "request dropped"),
            };
        };
        self.spawn(async move |core| match wire::open_first(&frame, core.me, from) {
            Ok((topic, message)) => core.begin(from, topic, message, Parcel::new(frame.envelope, held), slot).await,
            Err(error) => tracing::warn!(%from, %error, "request dropped"),
        });
    }

    /// Dispatches a request from another member.
    async fn begin(self: &Arc<Self>, from: MemberId, topic: Topic, message: Message, envelope: Parcel, slot: Opening) {
        if !is_news(&message) && !self.allows(from, Allowance::request) {
            self.send(&topic, 0, from, &Message::Refuse(Refusal::Busy));
            return;
        }
        match message {
            Message::Probe => {
                self.send(&topic, 0, from, &Message::Status(self.status(&from)));
            }
            Message::Invite(invitation) => keygen::invited(self, from, topic, invitation).await,
            Message::AskOutcome(ceremony) => keygen::asked(self, from, topic, ceremony),
            Message::Lease(ranges) => lease::asked(self, from, topic, &ranges),
            Message::Sign(request) => participant::asked(self, from, topic, Asked { request, envelope, slot }).await,
            Message::AskNonces { count, stock } => one_round::asked(self, from, &topic, count, stock),
            Message::Sent(transactions) => sharing::sent_by(self, from, &topic, &transactions),
            Message::AskNews => sharing::news_for(self, from, &topic).await,
            Message::Labels { fill, labels } => sharing::labels_by(self, from, &topic, fill, &labels),
            Message::Redeal(proposal) => redeal::proposed(self, from, topic, &proposal).await,
            Message::AskRepair { name, lost } => redeal::asked_to_repair(self, from, topic, (&name, lost)).await,
            Message::Apart(epoch) => redeal::set_apart(self, from, &topic, epoch),
            Message::AskKeys => redeal::asked_for_keys(self, from, topic),
            Message::AskEpoch(statement) => redeal::asked_for_epoch(self, from, topic, &statement),
            Message::Mark(mark) => {
                let holding = self.holding(&topic.wallet).filter(|holding| holding.index_of(&from).is_some());
                holding.iter().for_each(|holding| fence::heard(self, holding, from, &mark));
            }
            Message::Name(request) => names::asked(self, from, topic, &request),
            Message::NameDone(request) => names::done(self, from, topic, &request),
            Message::NamedPayments(payments) => hearsay::told_by(self, from, &topic, payments),
            Message::Suspensions { entries, members } => {
                sharing::suspensions_by(self, from, &topic, entries, &members);
            }
            Message::Withdrawn(request) => {
                self.holding(&topic.wallet)
                    .iter()
                    .for_each(|holding| holding.guard().withdraw_question(&request, &from));
            }
            Message::Finished(transaction) => {
                // Handling may wait for the transaction's parents, so allow one per member at a time.
                if let Some(_one_at_a_time) = self.reserve(&format!("\0finished by {from}")) {
                    sharing::finished_by(self, from, &topic, &transaction).await;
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

/// A slot among a sender's requests that are being opened. The handler releases it once the session is open.
pub(crate) struct Opening {
    core: Arc<Core>,
    from: MemberId,
}

impl Opening {
    fn take(core: &Arc<Core>, from: MemberId) -> Option<Self> {
        let most = OPENING_PER_SESSION * core.sessions.places(&from);
        let mut opening = core.opening.lock();
        let count = opening.entry(from).or_default();
        if *count >= most {
            return None;
        }
        *count += 1;
        Some(Self { core: Arc::clone(core), from })
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        let mut opening = self.core.opening.lock();
        if let Some(count) = opening.get_mut(&self.from) {
            *count = count.saturating_sub(1);
            if *count == 0 {
                opening.remove(&self.from);
            }
        }
    }
}

/// Counts one background task until dropped.
pub(super) struct AtWork(Arc<AtomicUsize>);

impl AtWork {
    pub(super) fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::AcqRel);
        Self(Arc::clone(count))
    }
}

impl Drop for AtWork {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

pub(super) async fn run(core: Weak<Core>, mut events: Events) {
    let mut tend = tokio::time::interval(TEND);
    tend.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let event = tokio::select! {
            event = events.recv() => match event {
                Some(event) => Some(event),
                None => return,
            },
            _ = tend.tick() => None,
        };
        let Some(core) = core.upgrade() else { return };
        match event {
            Some(event) => core.on_event(event),
            None => core.spawn(async |core| core.tend().await),
        }
    }
}
