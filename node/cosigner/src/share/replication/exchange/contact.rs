//! Whether a member has heard what the others recorded while it was away.

use std::time::Duration;

use crate::timeouts::{OFFLINE_MEMBER_GRACE, SILENT_MEMBER_GRACE};

/// How far this member has caught up. A quorum is this member and t − 1 others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// It has not caught up with a quorum over the present connections. No timeout ends this state.
    Away,
    /// It has, but it is fetching newer facts or waiting for the remaining members.
    CatchingUp,
    Current,
}

/// The exchange with one other member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Offline,
    Silent,
    /// This member first had all of the other's facts `age` ago. With `has_news`, there may be more by now.
    Heard {
        age: Duration,
        has_news: bool,
    },
}

impl Contact {
    /// `others` are the members that are not suspended.
    pub(crate) fn of(threshold: u8, others: &[Progress]) -> Self {
        let needed = usize::from(threshold.saturating_sub(1).max(1)).min(others.len());
        let grace = others.iter().map(|progress| match progress {
            Progress::Offline => OFFLINE_MEMBER_GRACE,
            Progress::Silent => SILENT_MEMBER_GRACE,
            Progress::Heard { .. } => Duration::ZERO,
        });
        let grace = grace.max().unwrap_or_default();
        let is_settled =
            |progress: &&Progress| matches!(progress, Progress::Heard { age, has_news: false } if *age >= grace);
        if others.iter().filter(|progress| matches!(progress, Progress::Heard { .. })).count() < needed {
            Self::Away
        } else if others.iter().filter(is_settled).count() < needed {
            Self::CatchingUp
        } else {
            Self::Current
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Contact::{Away, CatchingUp, Current};
    use super::Progress::{Heard, Offline, Silent};
    use super::*;

    #[test]
    fn a_quorum_is_awaited_without_limit_and_the_other_members_for_a_while() {
        let heard = |age| Heard { age, has_news: false };
        let cases = [
            (2, vec![Offline, Silent], Away),
            (3, vec![heard(Duration::MAX), Offline, Offline], Away),
            (2, vec![heard(Duration::ZERO), heard(Duration::ZERO)], Current),
            (2, vec![heard(Duration::ZERO), Offline], CatchingUp),
            (2, vec![heard(OFFLINE_MEMBER_GRACE), Offline], Current),
            (2, vec![heard(OFFLINE_MEMBER_GRACE), Silent], CatchingUp),
            (2, vec![heard(SILENT_MEMBER_GRACE), Silent], Current),
            (2, vec![Heard { age: Duration::MAX, has_news: true }, Offline], CatchingUp),
            (3, vec![heard(Duration::ZERO)], Current),
        ];
        for (threshold, others, expected) in cases {
            assert_eq!(Contact::of(threshold, &others), expected, "{threshold} of {others:?}");
        }
    }
}
