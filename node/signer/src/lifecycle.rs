//! The life cycle of a request: a payment, a call for signatures or a change of shares (ADR 35).
//!
//! A pure state machine. The member that asks stores the state and publishes it; every member then feeds its own clock and
//! ledger into the same machine before it lists the request or signs for it.

use serde::{Deserialize, Serialize};

use crate::wire::request_facts::Ending;

/// Where a request stands. `is_released` means that the asker's partial signature has left it, or that a delegate has the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// No operator has been asked. The request ends with its process.
    Running {
        /// Other members may complete the transaction.
        is_released: bool,
    },
    /// An operator has been asked. The request stays open until the Unix time `expires`.
    Waiting {
        /// The deadline.
        expires: u64,
        /// Other members may complete the transaction.
        is_released: bool,
        /// The rejection that stands. It is not stored, because the replicated answers supply it after a restart.
        #[serde(skip)]
        rejection: Option<String>,
    },
    /// Stopped, but other members may complete the transaction.
    Unsettled(Ending),
    /// Over, and nothing is left to settle.
    Ended(Ending),
}

/// What can happen to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// An operator is asked.
    Wait {
        /// The deadline, in Unix time.
        expires: u64,
    },
    /// The asker's partial signature is about to leave it.
    Release,
    /// An operator has rejected the request, for this reason. `None` once every rejection is taken back.
    Rejection(Option<String>),
    /// The asker gives up its transaction to select other coins. A rejected request keeps its transaction.
    Reselect,
    /// The current Unix time.
    Clock(u64),
    /// The asker's wallet is loaded.
    Restart,
    /// The transaction cannot confirm: a block has spent one of its coins, or none was ever selected.
    Conflict,
    /// The request stops for this reason.
    End(Ending),
}

impl State {
    /// The state in which every request starts.
    pub const NEW: Self = Self::Running { is_released: false };

    /// A waiting request that nobody has rejected.
    pub const fn waiting(expires: u64, is_released: bool) -> Self {
        Self::Waiting { expires, is_released, rejection: None }
    }

    /// The state after an event. An event that does not apply changes nothing, so nothing reopens a request.
    #[must_use]
    pub fn after(self, event: Event) -> Self {
        use State::{Ended, Running, Unsettled, Waiting};
        match (self, event) {
            // A payment cannot be undone.
            (paid @ Ended(Ending::Paid(_)), _) => paid,
            // A request that has taken effect says so, however it had ended.
            (_, Event::End(ending @ (Ending::Paid(_) | Ending::Done))) => Ended(ending),
            // A rejected request that stops for a lost coin or its deadline must not look like one that is safe to send again.
            (
                Waiting { expires, is_released, rejection: Some(reason) },
                Event::End(cause @ (Ending::Expired | Ending::Failed(_))),
            ) => Self::waiting(expires, is_released)
                .after(Event::End(Ending::Rejected(format!("{reason}; afterwards {cause}")))),
            // A released partial signature cannot be recalled, so the request is unsettled until it is paid or conflicted.
            (Running { is_released: true } | Waiting { is_released: true, .. }, Event::End(ending)) => {
                Unsettled(ending)
            }
            (Running { .. } | Waiting { .. }, Event::End(ending)) | (Unsettled(ending), Event::Conflict) => {
                Ended(ending)
            }
            (Running { is_released }, Event::Wait { expires }) => Self::waiting(expires, is_released),
            (Running { .. }, Event::Release) => Running { is_released: true },
            (Waiting { expires, rejection, .. }, Event::Release) => Waiting { expires, is_released: true, rejection },
            (Waiting { expires, is_released, .. }, Event::Rejection(rejection)) => {
                Waiting { expires, is_released, rejection }
            }

            // After a release, a transaction with other coins could confirm beside the first.
            (Waiting { is_released: false, rejection: None, .. }, Event::Reselect) => Self::NEW,
            (waiting @ Waiting { expires, .. }, Event::Clock(now)) if now >= expires => {
                waiting.after(Event::End(Ending::Expired))
            }
            // The release of a running request is not stored, because that would cost every payment a disk sync.
            (Running { .. }, Event::Restart) => Unsettled(node_stopped()),
            (state, _) => state,
        }
    }

    /// Applies an event, and returns whether the state has changed.
    pub fn apply(&mut self, event: Event) -> bool {
        let next = self.clone().after(event);
        let has_changed = next != *self;
        *self = next;
        has_changed
    }

    /// Why nothing more is done for the request. `None` while it is open.
    pub const fn ending(&self) -> Option<&Ending> {
        match self {
            Self::Running { .. } | Self::Waiting { .. } => None,
            Self::Unsettled(ending) | Self::Ended(ending) => Some(ending),
        }
    }

    /// The ending, if it is a rejection, an abort or an expiry. Approvals do not outlast those.
    pub fn withdrawal(&self) -> Option<&Ending> {
        self.ending().filter(|ending| matches!(ending, Ending::Rejected(_) | Ending::Aborted | Ending::Expired))
    }

    /// Whether an operator has been asked, and the request is still open.
    pub const fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    /// Whether other members may complete the transaction without the asker.
    pub const fn is_released(&self) -> bool {
        matches!(
            self,
            Self::Running { is_released: true } | Self::Waiting { is_released: true, .. } | Self::Unsettled(_)
        )
    }
}

/// The ending of a request that did not outlast its process.
pub fn node_stopped() -> Ending {
    Ending::Failed("the node stopped before this had ended".to_owned())
}

#[cfg(test)]
mod tests {
    use bitcoin::Txid;
    use bitcoin::hashes::Hash;

    use super::Event::{Clock, Conflict, End, Rejection, Release, Reselect, Restart};
    use super::*;

    const WAIT: Event = Event::Wait { expires: 100 };
    const ABORT: Event = End(Ending::Aborted);

    fn paid() -> Ending {
        Ending::Paid(Txid::all_zeros())
    }

    #[test]
    fn events_lead_to_the_states_of_the_diagram() {
        let waiting = |is_released| State::waiting(100, is_released);
        for (events, expected) in [
            (vec![Clock(u64::MAX), Conflict], State::NEW),
            (vec![WAIT, Clock(99), Restart, Event::Wait { expires: 200 }], waiting(false)),
            (vec![WAIT, Clock(100)], State::Ended(Ending::Expired)),
            (vec![WAIT, Reselect], State::NEW),
            (vec![Release, WAIT, Reselect], waiting(true)),
            (vec![WAIT, Release, Clock(100)], State::Unsettled(Ending::Expired)),
            (vec![Release, ABORT, Conflict], State::Ended(Ending::Aborted)),
            (vec![Restart], State::Unsettled(node_stopped())),
            (vec![ABORT, End(Ending::Expired), Release], State::Ended(Ending::Aborted)),
            (vec![Release, ABORT, End(paid()), End(Ending::Done)], State::Ended(paid())),
            (vec![ABORT, End(Ending::Done)], State::Ended(Ending::Done)),
        ] {
            assert_eq!(events.iter().cloned().fold(State::NEW, State::after), expected, "{events:?}");
        }
    }

    #[test]
    fn a_rejected_request_keeps_its_coins_and_ends_as_rejected() {
        let rejected = [WAIT, Rejection(Some("no".to_owned()))].into_iter().fold(State::NEW, State::after);
        assert_eq!(rejected.clone().after(Reselect), rejected);
        for stop in [Clock(100), End(Ending::Expired), End(Ending::Failed("a coin was spent".to_owned()))] {
            let ended = rejected.clone().after(stop.clone());
            assert!(matches!(&ended, State::Ended(Ending::Rejected(reason)) if reason.starts_with("no;")), "{ended:?}");
            assert!(matches!(rejected.clone().after(Release).after(stop), State::Unsettled(Ending::Rejected(_))));
        }
        assert_eq!(rejected.clone().after(End(paid())), State::Ended(paid()));
        assert_eq!(rejected.after(Rejection(None)).after(Clock(100)), State::Ended(Ending::Expired));
    }

    #[test]
    fn no_event_reopens_a_request_or_forgets_a_release() {
        let events = [WAIT, Release, Reselect, Clock(99), Clock(100), Restart, Conflict, ABORT, End(paid())];
        let (mut reached, mut next) = (vec![State::NEW], 0);
        while let Some(before) = reached.get(next).cloned() {
            for event in &events {
                let mut after = before.clone();
                assert_eq!(after.apply(event.clone()), after != before);
                if *event != End(paid()) {
                    assert!(
                        before.ending().is_none_or(|ending| after.ending() == Some(ending)),
                        "{before:?} {event:?}"
                    );
                    assert!(!before.is_released() || after.is_released() || *event == Conflict, "{before:?} {event:?}");
                }
                if !reached.contains(&after) {
                    reached.push(after);
                }
            }
            next += 1;
        }
        let count = |holds: fn(&State) -> bool| reached.iter().filter(|state| holds(state)).count();
        assert_eq!((reached.len(), count(State::is_waiting), count(State::is_released)), (11, 2, 5));
        assert_eq!(count(|state| state.withdrawal().is_some()), 4);
    }
}
