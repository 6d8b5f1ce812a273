//! The stored form of a change that waits or has ended.

use std::sync::Arc;
use std::time::Duration;

use keyless_signer::wire::request_facts::Ending;
use serde::{Deserialize, Serialize};
use tss_wallet::keys::fallback::FallbackTerms;
use tss_wallet::{Epoch, MemberId, PublicKeys, SessionId, WalletId};

use crate::env::Instant;
use crate::share::membership::changes::wait::{StoredWait, Wait};
use crate::share::membership::changes::{Change, Completed, Creation, Goal, Progress};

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
    Done {
        keys: Box<PublicKeys>,
        dealers: Vec<MemberId>,
        warnings: Vec<String>,
        joined: bool,
        at: u64,
        reported: bool,
    },
    /// 0.2.0 stores every ending as this text.
    Failed(String),
    Stopped(Ending),
    /// The progress of a creation with these terms. Earlier releases cannot read it, so none continues without them.
    WithFallback(FallbackTerms, Box<StoredProgress>),
}

/// The ending for a text that 0.2.0 has stored.
fn released_ending(why: String) -> Ending {
    match (why.as_str(), why.strip_prefix("it was rejected by ")) {
        ("it was not approved within a day. Repeat the command to ask again", _) => Ending::Expired,
        ("it was aborted by the operator", _) => Ending::Aborted,
        (_, Some(by)) => Ending::Rejected(by.to_owned()),
        _ => Ending::Failed(why),
    }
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
            Progress::Stopped(ending) => StoredProgress::Stopped(ending),
        };
        let progress = match &goal {
            Goal::Create(Creation { fallback: Some(terms), .. }) => {
                StoredProgress::WithFallback(terms.clone(), Box::new(progress))
            }
            _ => progress,
        };
        Self { id, name, goal, base, started, expires, progress }
    }
}

impl From<StoredChange> for Change {
    fn from(stored: StoredChange) -> Self {
        let StoredChange { id, name, mut goal, base, started, expires, progress } = stored;
        let progress = match progress {
            StoredProgress::Waiting(wait) => Progress::Waiting(Wait::resumed(wait, Instant::now())),
            StoredProgress::Done { keys, dealers, warnings, joined, at, reported } => {
                let result = Completed { keys: keys.into(), dealers, warnings, joined, took: Duration::ZERO };
                Progress::Done { result, at, reported }
            }
            StoredProgress::WithFallback(terms, progress) => {
                if let Goal::Create(creation) = &mut goal {
                    creation.fallback = Some(terms);
                }
                return StoredChange { id, name, goal, base, started, expires, progress: *progress }.into();
            }
            StoredProgress::Failed(why) => Progress::Stopped(released_ending(why)),
            StoredProgress::Stopped(ending) => Progress::Stopped(ending),
        };
        Self { id, name, goal, base, started, expires, progress, published: None }
    }
}
