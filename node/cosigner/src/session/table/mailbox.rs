//! The queue of events for a session, in arrival order.
//!
//! Each member has its own frame quota. Frames beyond it are dropped without affecting other members. A stop request
//! takes priority over everything else.

use std::collections::{HashMap, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::timeout_at;
use tss_wallet::{MemberId, SessionId};

use crate::env::Instant;
use crate::session::admission::rate::CountedBytes;

/// The maximum number of frames from one member queued for one session. No protocol has more than two in flight, plus a
/// few control messages.
pub const FRAMES_PER_MEMBER: usize = 64;

/// An event delivered to a session.
#[derive(Debug)]
pub enum Inbound {
    /// An envelope that has not been verified yet.
    Frame { session: SessionId, from: MemberId, envelope: CountedBytes },
    /// The connection to a member ended and messages may have been lost, or the pair with that member was banned.
    Down(MemberId),
    /// The operator or a shutdown asks the session to stop.
    Stop,
}

#[derive(Default)]
struct Waiting {
    queue: VecDeque<Inbound>,
    frames: HashMap<MemberId, usize>,
    stop: bool,
}

#[derive(Default)]
pub(crate) struct Mailbox {
    waiting: Mutex<Waiting>,
    arrived: Notify,
}

impl Mailbox {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    /// Queues a frame. Returns `false` if its sender already has too many queued.
    pub fn put(&self, session: SessionId, from: MemberId, envelope: CountedBytes) -> bool {
        let mut waiting = self.waiting();
        let frames = waiting.frames.entry(from).or_default();
        if *frames >= FRAMES_PER_MEMBER {
            return false;
        }
        *frames += 1;
        waiting.queue.push_back(Inbound::Frame { session, from, envelope });
        drop(waiting);
        self.arrived.notify_one();
        true
    }

    /// Queues a `Down` event for a member, unless one is already queued.
    pub fn down(&self, member: MemberId) {
        let mut waiting = self.waiting();
        if !waiting.queue.iter().any(|inbound| matches!(inbound, Inbound::Down(other) if *other == member)) {
            waiting.queue.push_back(Inbound::Down(member));
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    pub fn stop(&self) {
        self.waiting().stop = true;
        self.arrived.notify_one();
    }

    /// The next event, or `None` at the deadline.
    pub async fn next(&self, deadline: Instant) -> Option<Inbound> {
        loop {
            if let Some(inbound) = self.pop() {
                return Some(inbound);
            }
            if Instant::now() >= deadline {
                return None;
            }
            // A wake-up and the deadline both lead to one more look at the queue.
            let _ = timeout_at(deadline, self.arrived.notified()).await;
        }
    }

    fn pop(&self) -> Option<Inbound> {
        let mut waiting = self.waiting();
        if std::mem::take(&mut waiting.stop) {
            return Some(Inbound::Stop);
        }
        let inbound = waiting.queue.pop_front()?;
        if let Inbound::Frame { from, .. } = &inbound
            && let Some(frames) = waiting.frames.get_mut(from)
        {
            *frames = frames.saturating_sub(1);
        }
        Some(inbound)
    }
}
