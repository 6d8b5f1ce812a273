//! A request's waits for people: this node's own operator, and those of others when nobody else can sign.
//!
//! No session of the protocol is open meanwhile. Members are asked again every few seconds, and say when their operators have
//! answered; what the waits take does not count for the time of the signature.

use std::time::{Duration, Instant};

use tss_wallet::{MemberId, SessionId};

use super::super::error::{Missing, MissingList, QuorumError};
use super::super::judge::{self, Allowed};
use super::super::link::{Heard, Link};
use super::super::refusal::Refusal;
use super::super::wire::{Message, Topic};
use super::field::Field;
use super::{FOR_APPROVAL, Request};

/// How often members are asked again whether their operators have answered; an answer usually comes by itself.
const ANSWER_POLL: Duration = Duration::from_secs(3);
const OWN_ANSWER_POLL: Duration = Duration::from_millis(250);
/// Least time between two rounds of questions to all.
const BETWEEN_QUESTIONS: Duration = Duration::from_millis(500);

impl Request<'_> {
    /// This node's own yes; waits for its operator where the policy says so.
    pub(super) fn own_decision(&self) -> Result<Allowed, QuorumError> {
        loop {
            match judge::decide(self.core, self.holding, &self.asking(None), &self.checked) {
                Ok(allowed) => return Ok(allowed),
                Err(Refusal::NeedsApproval) => {
                    let me = Missing::refused(self.core.me(), &Refusal::NeedsApproval);
                    let missing = MissingList(vec![me]);
                    self.wait(OWN_ANSWER_POLL, [self.core.me()], &missing)?;
                }
                // Nobody to ask is nobody to sign with: that says more.
                Err(Refusal::NotCompared) if !self.has_partners() => return Err(self.not_enough(&Field::default())),
                Err(refusal) => return Err(QuorumError::OwnRefusal(refusal)),
            }
        }
    }

    fn has_partners(&self) -> bool {
        let online = self.holding.others().filter(|member| self.core.is_online(member)).count();
        online >= usize::from(self.holding.threshold()).saturating_sub(1)
    }

    /// Nobody else can sign: waits until an operator may have answered, and forgets who was waited for.
    pub(super) fn wait_for_answers(&self, field: &mut Field, error: QuorumError) -> Result<(), QuorumError> {
        let missing = match error {
            // A liar that uses up the time takes none from the operators.
            QuorumError::NotEnough { missing, .. } | QuorumError::TimedOut { missing, .. } => missing,
            // Its operator may be about to open it again.
            QuorumError::Locked => MissingList(vec![Missing::refused(self.core.me(), &Refusal::Locked)]),
            error => return Err(error),
        };
        self.wait(ANSWER_POLL, field.asked().iter().copied(), &missing)?;
        field.again();
        self.last_taken.set(None);
        self.later.set(false);
        Ok(())
    }

    fn wait(
        &self,
        poll: Duration,
        asked: impl IntoIterator<Item = MemberId>,
        missing: &MissingList,
    ) -> Result<(), QuorumError> {
        // People take their time, and a share that is locked meanwhile is to be in no memory.
        self.opened.take();
        let began = Instant::now();
        let result = self.wait_once(poll, asked, missing);
        // Whoever says again and again that it has answered has the others asked no more often for that.
        if result.is_ok() {
            std::thread::sleep(poll.min(BETWEEN_QUESTIONS).saturating_sub(began.elapsed()));
        }
        self.waited.set(self.waited.get() + began.elapsed());
        result
    }

    /// One wait in a session of the request's own name, in which members say that their operators have answered.
    fn wait_once(
        &self,
        poll: Duration,
        asked: impl IntoIterator<Item = MemberId>,
        missing: &MissingList,
    ) -> Result<(), QuorumError> {
        let Self { core, holding, .. } = *self;
        let now = Instant::now();
        if now >= self.answers_by {
            let seconds = self.terms.approval_seconds;
            return Err(QuorumError::NotApproved { seconds, missing: missing.clone() });
        }
        let topic =
            Topic { wallet: holding.wallet(), epoch: holding.epoch(), session: SessionId(self.checked.request) };
        let mut info = self.session_info(&topic);
        info.expires = info.started.saturating_add(self.answers_by.saturating_duration_since(now).as_secs());
        let until = self.answers_by.min(now + poll);
        let Ok(inbox) = core.sessions.open(info) else {
            // Whoever was asked knows the name, too: then nobody is heard, and all are asked again.
            std::thread::sleep(until.saturating_duration_since(now));
            self.deadline.set(Instant::now() + self.time);
            return if core.is_stopping() { Err(QuorumError::Stopped) } else { Ok(()) };
        };
        let link = Link::new(core, topic, inbox, holding.others());
        link.note(FOR_APPROVAL, asked);
        let stopped = loop {
            match link.next(until) {
                Heard::Message(_, Message::Answered) | Heard::Deadline => break false,
                Heard::Stop => break true,
                Heard::Message(..) | Heard::Down(_) => {}
            }
        };
        self.deadline.set(Instant::now() + self.time);
        if stopped { Err(QuorumError::Stopped) } else { Ok(()) }
    }

    /// Other coins are chosen: an operator that said yes to both payments would have allowed two.
    pub(super) fn withdraw_questions(&self, field: &Field) {
        if !field.asks() && self.waited.get().is_zero() {
            return;
        }
        for member in self.holding.others() {
            let topic = self.core.fresh_topic(self.holding.wallet(), self.holding.epoch());
            self.core.send(&topic, 0, member, &Message::Withdrawn(self.checked.request));
        }
    }
}
