//! What the trace of a sweep counts.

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

pub type Trace = crate::seeds::Trace<Event>;
