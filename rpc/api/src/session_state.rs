//! The `state` of a row of `listsigningsessions`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::shape::{Described, Shape};

/// What a session is doing, or how it ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum SessionState {
    /// A payment or change that has not ended.
    #[default]
    UnderWay,
    Done,
    Failed,
    WaitingForApproval,
    Signing,
    /// Any other step of a protocol. Its text is only for people.
    Step(String),
}

impl SessionState {
    pub const fn has_ended(&self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    pub fn as_str(&self) -> &str {
        match self {
            Self::UnderWay => "under way",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::WaitingForApproval => "waiting for approval",
            Self::Signing => "signing",
            Self::Step(text) => text,
        }
    }
}

impl From<String> for SessionState {
    fn from(text: String) -> Self {
        let named = [Self::UnderWay, Self::Done, Self::Failed, Self::WaitingForApproval, Self::Signing];
        named.into_iter().find(|state| state.as_str() == text).unwrap_or(Self::Step(text))
    }
}

impl From<SessionState> for String {
    fn from(state: SessionState) -> Self {
        state.to_string()
    }
}

impl fmt::Display for SessionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Described for SessionState {
    const SHAPE: Shape = String::SHAPE;
}
