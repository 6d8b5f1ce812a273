//! What a seed chooses: a theme, and each next step and pause.
//!
//! A fault needs several steps on one payment, and uniform draws would rarely take them. So a theme favours some steps, and a
//! step favours those that could undo it.

use std::time::Duration;

use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use self::Step::*;
use crate::model::MEMBERS;
use crate::model::consent::{Policy, Route};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Pay,
    /// Pays from the change of an unconfirmed payment.
    PayFromChange,
    /// Repeats a call under its idempotency key.
    Retry,
    /// Repeats a payment that has ended unpaid.
    SendAgain,
    Approve,
    Reject,
    ChangeAnswer,
    Abort,
    Bump,
    /// A bump that adds or drops a coin.
    DraftBump,
    Cancel,
    Abandon,
    SendByHand,
    Suspend,
    Resume,
    Freeze,
    Unfreeze,
    SetPolicy,
    /// All operators let a rule sign.
    Loosen,
    /// The clock jumps to the start of office hours.
    OpenOffice,
    JumpClock,
    ExpireMempools,
    Mine,
    MineEmpty,
    Reorganize,
    Restart,
    /// A member stops or is cut off.
    Leave,
    Return,
}

pub const STEPS: [Step; 28] = [
    Pay,
    PayFromChange,
    Retry,
    SendAgain,
    Approve,
    Reject,
    ChangeAnswer,
    Abort,
    Bump,
    DraftBump,
    Cancel,
    Abandon,
    SendByHand,
    Suspend,
    Resume,
    Freeze,
    Unfreeze,
    SetPolicy,
    Loosen,
    OpenOffice,
    JumpClock,
    ExpireMempools,
    Mine,
    MineEmpty,
    Reorganize,
    Restart,
    Leave,
    Return,
];
pub const INTERRUPTIONS: [Step; 10] =
    [Abort, Abort, ChangeAnswer, ChangeAnswer, Suspend, Suspend, Freeze, JumpClock, Restart, Leave];
pub const ROUTES: [Route; 5] = [Route::Direct, Route::Keyed, Route::Reviewed, Route::Delegated, Route::SignatureOnly];

impl Step {
    fn follow_ups(self) -> &'static [Self] {
        match self {
            Pay => &[Approve, Retry],
            Loosen | OpenOffice => &[SendAgain],
            SendAgain | SetPolicy | Unfreeze | Resume => &[Approve],
            Retry => &[Reject, Reject, Abort, Abort, JumpClock],
            Reject | ChangeAnswer => &[OpenOffice, Loosen, Reject, SendAgain, Approve],
            Abort => &[Loosen, SendAgain, Restart, Approve],
            Suspend => &[Approve, Approve, Resume],
            Freeze => &[Approve, Approve, Restart, Pay],
            DraftBump => &[DraftBump, DraftBump, Approve, SendByHand],
            PayFromChange => &[DraftBump, DraftBump, Abandon],
            Bump | Cancel => &[Approve, Restart, ExpireMempools, Return],
            Abandon => &[SendByHand, SendByHand, Return, Return, Restart, Retry, JumpClock],
            SendByHand => &[Mine, ExpireMempools],
            ExpireMempools => &[Restart, MineEmpty, JumpClock, Return],
            Mine => &[Reorganize],
            JumpClock => &[Approve, Return],
            Leave => &[Cancel, Abandon, Abort, Pay],
            MineEmpty => &[JumpClock],
            Approve | Restart | Return | Reorganize => &[],
        }
    }
}

struct Theme {
    policies: &'static [Policy],
    routes: &'static [Route],
    steps: &'static [Step],
}

/// An odd number, so that even and odd seeds each have all.
const THEMES: [Theme; 7] = [
    // Answers against rules that sign later.
    Theme {
        policies: &[Policy::OfficeHours],
        routes: &ROUTES,
        steps: &[Pay, Approve, Reject, Reject, ChangeAnswer, SendAgain],
    },
    // Withdrawn transactions.
    Theme {
        policies: &[Policy::Sign],
        routes: &[Route::Direct, Route::Keyed],
        steps: &[Pay, PayFromChange, Cancel, Bump, Abandon, Leave, Leave, Return, ExpireMempools, MineEmpty],
    },
    // Delegation and suspension.
    Theme {
        policies: &[Policy::Sign, Policy::Ask],
        routes: &[Route::Delegated],
        steps: &[Pay, Approve, Suspend, Suspend, Suspend, ChangeAnswer],
    },
    // Queued retries.
    Theme {
        policies: &[Policy::Ask, Policy::OfficeHours],
        routes: &[Route::Keyed],
        steps: &[Pay, Retry, Retry, Approve, Reject],
    },
    // Many versions of one payment.
    Theme {
        policies: &[Policy::Sign, Policy::Sign, Policy::Ask],
        routes: &[Route::Reviewed, Route::Reviewed, Route::Keyed],
        steps: &[Pay, PayFromChange, DraftBump, DraftBump, DraftBump, Approve, Approve, Bump, Cancel, Mine],
    },
    // Stopping a payment that is under way.
    Theme {
        policies: &[Policy::Ask],
        routes: &ROUTES,
        steps: &[Pay, Approve, Approve, Approve, Abort, Freeze, Unfreeze, Unfreeze, JumpClock, Restart],
    },
    // Required approvals.
    Theme {
        policies: &[Policy::Needs(2), Policy::Needs(2), Policy::Ask],
        routes: &ROUTES,
        steps: &[Pay, Approve, Approve, ChangeAnswer, Abort, SetPolicy, Abandon, SendByHand],
    },
];

pub struct Draw {
    rng: ChaCha8Rng,
    theme: &'static Theme,
}

impl Draw {
    pub fn new(seed: u64) -> Self {
        Self { rng: ChaCha8Rng::seed_from_u64(seed), theme: &THEMES[seed as usize % THEMES.len()] }
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        self.rng.gen_bool(probability)
    }

    pub fn any<T>(&mut self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let mut choices = Vec::from_iter(choices);
        choices.shuffle(&mut self.rng);
        choices.pop()
    }

    /// Mostly a choice of the highest rank.
    pub fn latest<T>(&mut self, choices: impl IntoIterator<Item = (usize, T)>) -> Option<T> {
        let choices = Vec::from_iter(choices);
        let lowest = if self.chance(0.8) { choices.iter().map(|(rank, _)| *rank).max()? } else { 0 };
        self.any(choices.into_iter().filter(|(rank, _)| *rank >= lowest)).map(|(_, choice)| choice)
    }

    fn favouring<T: Copy>(&mut self, favourites: &[T], all: &[T]) -> T {
        *if self.chance(0.8) { favourites } else { all }.choose(&mut self.rng).unwrap()
    }

    pub fn step(&mut self, last: Step) -> Step {
        let follow_up = self.any(last.follow_ups()).filter(|_| self.chance(0.6));
        follow_up.copied().unwrap_or_else(|| self.favouring(self.theme.steps, &STEPS))
    }

    pub fn route(&mut self) -> Route {
        self.favouring(self.theme.routes, &ROUTES)
    }

    pub fn usual_policy(&mut self) -> Policy {
        *self.any(self.theme.policies).unwrap()
    }

    pub fn policy(&mut self) -> Policy {
        let needs = Policy::Needs(self.rng.gen_range(0..MEMBERS));
        self.any([Policy::Sign, Policy::Ask, Policy::Refuse, Policy::OfficeHours, needs]).unwrap()
    }

    /// Ends while messages travel, after all have heard, or after a coordinator has asked again.
    pub fn pause(&mut self, after: Step) -> Duration {
        let (short, heard, long) = (1..400, 1_300..1_500, 3_300..3_700);
        let usual = match after {
            // The next approval must come before the origin notices.
            Suspend => short.clone(),
            Loosen | OpenOffice | SendByHand => long.clone(),
            _ => heard,
        };
        let range = self.any([&short, &usual, &usual, &usual, &long]).unwrap().clone();
        Duration::from_millis(self.rng.gen_range(range))
    }
}
