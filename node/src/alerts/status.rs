//! How far the webhooks lag, for the node's warnings and metrics.

use std::fmt;
use std::sync::{Arc, OnceLock};

use super::outbox::Outbox;
use super::unix_time;

/// Twice the longest pause between retries, so that a receiver's restart raises no warning.
const OVERDUE_SECS: u64 = 600;

/// Empty until the webhooks are opened.
#[derive(Clone, Default)]
pub struct WebhookStatus(Arc<OnceLock<Vec<Arc<Outbox>>>>);

impl fmt::Debug for WebhookStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.lags_secs()).finish()
    }
}

impl WebhookStatus {
    pub(super) fn attach(&self, outboxes: &[Arc<Outbox>]) {
        self.0.get_or_init(|| outboxes.to_vec());
    }

    /// Each webhook's name, and the age of its oldest undelivered event.
    pub fn lags_secs(&self) -> Vec<(String, u64)> {
        self.0.get().into_iter().flatten().map(|outbox| (outbox.name.clone(), lag_secs(outbox))).collect()
    }

    pub fn warnings(&self) -> Vec<String> {
        self.0.get().into_iter().flatten().filter_map(|outbox| warning(outbox)).collect()
    }
}

fn lag_secs(outbox: &Outbox) -> u64 {
    outbox.undelivered_since().map_or(0, |time| unix_time().saturating_sub(time))
}

fn warning(outbox: &Outbox) -> Option<String> {
    let webhook = format!("The webhook {} at {}", outbox.name, outbox.destination.target.authority());
    if outbox.is_disabled() {
        return Some(format!(
            "{webhook} has answered 410, so it gets no events. Repair its receiver or remove its URL, and restart the node."
        ));
    }
    let lag_secs = lag_secs(outbox);
    (lag_secs >= OVERDUE_SECS).then(|| {
        format!(
            "{webhook} has had an undelivered event for {} minutes. Check its receiver; the log has the cause.{}",
            lag_secs / 60,
            outbox.oldest_id().map(|id| format!(" The oldest event is {id}.")).unwrap_or_default()
        )
    })
}
