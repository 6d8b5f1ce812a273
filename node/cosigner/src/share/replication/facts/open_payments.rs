//! Which payment requests have changed, so that coin selection finds the waiting ones without reading their whole history.

use std::collections::BTreeSet;

use keyless_signer::wire::facts::Topic;
use keyless_signer::wire::request_facts::PAYMENT;

use crate::share::replication::facts::log::FactKey;

/// Beyond this many changes, all requests are read again.
const MAX_CHANGED: usize = 4_096;

/// The ids of the requests that have changed since the last [`Self::take`]. `None` if any may have.
#[derive(Default)]
pub(super) struct ChangedPayments(Option<BTreeSet<[u8; 32]>>);

impl ChangedPayments {
    pub fn note(&mut self, key: &FactKey) {
        if let Some(changed) = self.0.as_mut().filter(|_| key.topic == Topic::REQUEST) {
            changed.extend(payment_id(&key.subject));
        }
        self.0.take_if(|changed| changed.len() > MAX_CHANGED);
    }

    pub fn take(&mut self) -> Option<BTreeSet<[u8; 32]>> {
        self.0.replace(BTreeSet::new())
    }
}

pub(super) fn payment_id(subject: &[u8]) -> Option<[u8; 32]> {
    subject.strip_prefix(PAYMENT)?.try_into().ok()
}
