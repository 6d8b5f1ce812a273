//! The stored form of a change that waits or has ended.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tss_wallet::{Epoch, MemberId, PublicKeys, SessionId, WalletId};

use crate::env::Instant;
use crate::share::changes::wait::{StoredWait, Wait};
use crate::share::changes::{Change, Completed, Goal, Progress};

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredChange {
    pub id: SessionId,
    pub name: String,
    pub goal: Goal,
    pub base: Option<(WalletId, Epoch)>,
    pub started: u64,
    pub expires: u64,
    pub progress: StoredProgress,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum StoredProgress {
    Waiting(StoredWait),
    Done { keys: Box<PublicKeys>, dealers: Vec<MemberId>, warnings: Vec<String>, joined: bool, at: u64, reported: bool },
    Failed(String),
}

impl From<&Change> for StoredChange {
    fn from(change: &Change) -> Self {
        let Change { id, name, goal, base, started, expires, progress, .. } = change.clone();
        let progress = match progress {
            Progress::Waiting(wait) => StoredProgress::Waiting(wait.stored()),
            Progress::Done { result: Completed { keys, dealers, warnings, joined, .. }, at, reported } => {
                StoredProgress::Done {
                    keys: Box::new(Arc::unwrap_or_clone(keys)),
                    dealers,
                    warnings,
                    joined,
                    at,
                    reported,
                }
            }
            Progress::Failed(why) => StoredProgress::Failed(why),
        };
        Self { id, name, goal, base, started, expires, progress }
    }
}

impl From<StoredChange> for Change {
    fn from(stored: StoredChange) -> Self {
        let StoredChange { id, name, goal, base, started, expires, progress } = stored;
        let progress = match progress {
            StoredProgress::Waiting(wait) => Progress::Waiting(Wait::resumed(wait, Instant::now())),
            StoredProgress::Done { keys, dealers, warnings, joined, at, reported } => {
                let result = Completed { keys: keys.into(), dealers, warnings, joined, took: Duration::ZERO };
                Progress::Done { result, at, reported }
            }
            StoredProgress::Failed(why) => Progress::Failed(why),
        };
        Self { id, name, goal, base, started, expires, progress, published: None }
    }
}
