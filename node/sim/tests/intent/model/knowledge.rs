//! A lower bound on what each member has heard, from the links alone. A member's own claim to know counts for nothing.

use std::time::Duration;

use super::{MEMBERS, Member};

/// Two members that have been linked for this long know each other's older acts.
pub const HEARING: Duration = Duration::from_secs(1);

/// Something that was done on a member, at a virtual time since the start of the run.
#[derive(Debug, Clone, Copy)]
pub struct Act {
    pub on: Member,
    pub at: Duration,
}

#[derive(Clone, Default)]
pub struct Knowledge {
    linked_since: [[Option<Duration>; MEMBERS]; MEMBERS],
    /// For each listener and author: all acts before this time are known.
    heard: [[Duration; MEMBERS]; MEMBERS],
}

impl Knowledge {
    pub fn advance(&mut self, now: Duration, is_linked: impl Fn(Member, Member) -> bool) {
        for listener in 0..MEMBERS {
            for author in 0..MEMBERS {
                let since = &mut self.linked_since[listener][author];
                *since = is_linked(listener, author).then(|| since.unwrap_or(now));
                if since.is_some_and(|since| since + HEARING <= now) {
                    self.heard[listener][author] = now - HEARING;
                }
            }
        }
    }

    /// A crash may lose what a member has heard, but not what was done on it.
    pub fn crashed(&mut self, member: Member) {
        self.heard[member] = Default::default();
    }

    pub fn knows(&self, member: Member, act: Act) -> bool {
        member == act.on || act.at < self.heard[member][act.on]
    }

    /// Whether the member also has had the time to act on it.
    pub fn has_digested(&self, member: Member, act: Act) -> bool {
        act.at + HEARING < self.heard[member][act.on]
    }

    /// Whether the member was away at the time, and can ask the author now.
    pub fn can_catch_up(&self, member: Member, act: Act) -> bool {
        self.linked_since[member][act.on].is_some_and(|since| act.at < since)
    }

    /// Whether all links have been up from that time on.
    pub fn is_undisturbed_since(&self, time: Duration) -> bool {
        self.linked_since.iter().flatten().all(|since| since.is_some_and(|since| since <= time))
    }
}
