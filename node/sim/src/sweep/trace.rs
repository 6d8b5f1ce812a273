//! The record of one run: a line for every frame, step and result, counts of what occurred, and the first failure.

use std::collections::BTreeMap;
use std::fmt::Display;

use bitcoin::hashes::{Hash, sha256};
use tokio::time::Instant;

/// Something that a sweep claims to exercise. It is counted when it happens, not when it is planned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    FiveMembers,
    LostFrame,
    DuplicatedFrame,
    Partition,
    Crash,
    CrashAtPartialSignature,
    CrashAtLeaseGrant,
    /// A crash lost writes that were not synced.
    LostWrites,
    CorruptPartialSignature,
    CorruptProtocolMessage,
    FalseRefusal,
    FalseHighWaterMarks,
    Replay,
    /// A Byzantine coordinator asked for a second transaction with the same nonce commitments.
    RequestWithUsedNonce,
    /// A Byzantine coordinator asked for an unrelated transaction under a used idempotency key.
    RequestWithUsedKey,
    /// A Byzantine coordinator asked an honest member for more than that member's policy allows.
    RequestOutsidePolicy,
    /// An honest member refused because of its policy.
    PolicyRefusal,
    /// An honest member accused a Byzantine one.
    Accusation,
    TaprootPayment,
    EcdsaPayment,
    /// A call with a used idempotency key returned the earlier payment.
    RepeatedPayment,
    Address,
    /// A member switched to a new epoch after a refresh, a reshare or a repair.
    NewEpoch,
    /// A reshare succeeded before the faults ended.
    ReshareUnderFaults,
    NewThreshold,
    /// A node that had no share has one.
    MemberJoined,
    /// A removed member erased its share.
    MemberLeft,
}

#[derive(Default)]
pub struct Trace {
    began: Option<Instant>,
    lines: Vec<String>,
    counts: BTreeMap<Event, u32>,
    failure: Option<String>,
}

impl Trace {
    /// Adds a line with the virtual time. The trace ends at its first failure.
    pub(super) fn note(&mut self, line: impl Display) {
        if self.failure.is_none() {
            let at = self.began.get_or_insert_with(Instant::now).elapsed();
            self.lines.push(format!("{:4}.{:03} {line}", at.as_secs(), at.subsec_millis()));
        }
    }

    pub(super) fn count(&mut self, event: Event) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub(super) fn fail(&mut self, failure: String) {
        self.failure.get_or_insert(failure);
    }

    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    pub fn counts(&self) -> &BTreeMap<Event, u32> {
        &self.counts
    }

    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    pub fn digest(&self) -> sha256::Hash {
        sha256::Hash::hash(self.lines.join("\n").as_bytes())
    }
}
