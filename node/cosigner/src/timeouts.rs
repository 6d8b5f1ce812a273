//! Every timeout, poll interval and lifetime of the co-signer.
//!
//! A wait that contains another must be longer than it. The assertions at the end state these relations, so a change that breaks
//! one does not compile.

use std::time::Duration;

/// Client libraries give up after 10 to 30 s.
pub const DEFAULT_SIGNING_TIMEOUT: Duration = Duration::from_secs(10);

// Signing, as coordinator

/// How long an attempt continues without a message from the members it is waiting for.
pub const SIGNING_SILENCE: Duration = Duration::from_millis(1_400);
pub const SIGNING_SILENCE_PER_ITEM: Duration = Duration::from_millis(30);
/// An honest refusal is expected within this time.
pub const PROMPT_REFUSAL: Duration = Duration::from_millis(400);
/// How long to wait before asking a busy member again.
pub const BUSY_BACKOFF: Duration = Duration::from_millis(50);
/// The maximum total duration of an attempt, however short each silence is, which bounds the time that a Byzantine
/// member can waste. The allowance for many signatures or concurrent sessions is added `MAX_PAUSES` times.
pub const ECDSA_ATTEMPT: Duration = Duration::from_secs(2);
/// How long an attempt runs alone before another starts in parallel.
pub const ROAST_HEDGE: Duration = Duration::from_millis(400);
pub const ROAST_HEDGE_PER_ITEM: Duration = Duration::from_millis(10);
/// How long a failure is remembered.
pub const FAILED_SET_TTL: Duration = Duration::from_secs(10 * 60);
/// How long members may be in different epochs before that is an error.
pub const EPOCH_MISMATCH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The initial retry delay. It doubles each time, because every retry leaves entries in all members' logs.
pub const EPOCH_RETRY_INTERVAL: Duration = Duration::from_millis(25);
pub const MAX_EPOCH_RETRY_INTERVAL: Duration = Duration::from_millis(400);

// Signing, as signer

/// How long a participant waits for other signers before reporting to the coordinator that it is stuck.
pub const SIGNER_STUCK: Duration = Duration::from_millis(900);
/// Extra time per item, because items are computed sequentially.
pub const SIGNER_STUCK_PER_ITEM: Duration = Duration::from_millis(20);
/// Extra time for each other session now using this node's CPU.
pub const PER_ACTIVE_SESSION: Duration = Duration::from_millis(15);
/// The longest session timeout that a coordinator may request.
pub const MAX_SIGNING_TIMEOUT: Duration = Duration::from_secs(100);
/// Poll interval while waiting for a recently broadcast parent transaction to arrive.
pub const PARENT_POLL: Duration = Duration::from_millis(40);
/// How long peers have to report this member's counter. Shorter than a coordinator's timeout for a reply.
pub const COUNTER_REPLY: Duration = Duration::from_millis(1_000);

// Operator approval

/// How often members are polled for their operators' answers. They usually report an answer without being polled.
pub const APPROVAL_POLL: Duration = Duration::from_secs(3);
pub const OWN_APPROVAL_POLL: Duration = Duration::from_millis(250);
/// The minimum time between two rounds of polling all members.
pub const MIN_APPROVAL_POLL: Duration = Duration::from_millis(500);
/// A signing request that has not been repeated for this long counts as abandoned: a waiting coordinator polls every
/// few seconds.
pub const APPROVAL_ABANDONED: Duration = Duration::from_secs(60);
/// How long before an identical refusal of the same transaction is logged again.
pub const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(60);

// Reservations of coins and idempotency keys

/// How long a coin stays reserved while its payment is being signed: the longest timeout that a coordinator may use.
pub const COIN_RESERVED_WHILE_SIGNING: Duration = crate::timeouts::MAX_SIGNING_TIMEOUT;
/// How long a coin stays reserved after signing; by then the payment is in every member's mempool. A member that
/// withholds the transaction can delay others twice this long, once at their coordinator and once at a signer, and that
/// must stay below a payment's timeout.
pub const COIN_RESERVED_AFTER_SIGNING: Duration = Duration::from_secs(4);
/// How long a member is refused coins reserved for another's payment: this base, plus an increment per coin of that
/// payment, up to a maximum. A signed payment gets the base once more, for its broadcast.
pub const COIN_WAIT: Duration = Duration::from_secs(2);
pub const COIN_WAIT_PER_COIN: Duration = Duration::from_millis(30);
pub const MAX_COIN_WAIT: Duration = Duration::from_secs(6);
/// A refused member that has not retried for this long is no longer considered waiting.
pub const COIN_WAITER_TTL: Duration = Duration::from_secs(3);
/// A member stops counting as waiting for a key if it does not repeat its request within this time.
pub const KEY_WAITER_TTL: Duration = Duration::from_secs(5);
pub const KEY_LEASE_REPLY: Duration = Duration::from_millis(1_500);
/// Poll interval for a key that another coordinator holds on too few members to pay.
pub const KEY_LEASE_POLL: Duration = Duration::from_millis(500);

// Address leases

pub const ADDRESS_LEASE_REPLY: Duration = Duration::from_millis(2_500);
/// Extra time per index, because a member derives every script before it answers.
pub const ADDRESS_LEASE_PER_INDEX: Duration = Duration::from_millis(1);
pub const STATUS_REPLY: Duration = Duration::from_millis(1_500);

// All ceremonies

/// Timeout for a session that makes no progress. It grows with the number of members, because each does work for every
/// other.
pub const CEREMONY_SILENCE: Duration = Duration::from_secs(8);
pub const CEREMONY_SILENCE_PER_MEMBER: Duration = Duration::from_secs(3);
/// The time within which a reachable member answers. Together with the answer to the proposal, the total is two
/// seconds.
pub const SURVEY_REPLY: Duration = Duration::from_millis(950);
/// How long members may take to connect to each other after the start of a session that needs all participants.
pub const CONNECT_GRACE: Duration = Duration::from_millis(500);
pub const CONNECT_POLL: Duration = Duration::from_millis(20);
/// Initial retransmission interval in a session that needs all participants. It runs from this member's last new
/// message and doubles after each retransmission.
pub const RETRANSMIT_AFTER: Duration = Duration::from_secs(3);
/// A peer's duplicate triggers no retransmission within this interval of the last one to that peer. The two may have
/// crossed in flight, and members that answered each other's duplicates would loop forever.
pub const MIN_RETRANSMIT_GAP: Duration = Duration::from_secs(1);
/// How long a member may stay disconnected.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(3);
/// Interval between checks for reconnection.
pub const RECONNECT_POLL: Duration = Duration::from_millis(50);
/// How long an abort is remembered: longer than a member continues a ceremony without receiving anything.
pub const ABORTED_CEREMONY_TTL: Duration = Duration::from_secs(120);

// Key generation

/// Time within which every member must answer the invitation.
pub const KEYGEN_PREFLIGHT: Duration = Duration::from_millis(1_900);
/// Timeouts for the other members' commit acknowledgements, and then for their activation of the wallet.
pub const KEYGEN_ACKNOWLEDGEMENT: Duration = Duration::from_secs(10);
pub const KEYGEN_ACTIVATION: Duration = Duration::from_secs(3);
pub const OUTCOME_REPLY: Duration = Duration::from_millis(1_500);

// Refresh, reshare and repair

/// Timeout for answers to a proposal. Together with the survey, it lets an impossible request fail within two seconds.
pub const PROPOSAL_REPLY: Duration = Duration::from_millis(1_000);
/// How long a participant waits for the start message.
pub const RESHARE_BEGIN: Duration = Duration::from_secs(3);
/// How long a passphrase change or a refresh waits for a running reshare to end.
pub const CEREMONY_LOCK_TIMEOUT: Duration = Duration::from_secs(60);
pub const CEREMONY_LOCK_POLL: Duration = Duration::from_millis(10);
/// Timeouts for excluded members to report their status, and then whether they would take part. Both expire well before
/// the coordinator expects this member's own answer.
pub const ABSENTEE_STATUS_REPLY: Duration = Duration::from_millis(350);
pub const ABSENTEE_PROPOSAL_REPLY: Duration = Duration::from_millis(350);
/// Timeout for the other members to announce that they have switched epochs.
pub const EPOCH_SWITCH_ACKNOWLEDGEMENT: Duration = Duration::from_secs(10);
/// How long the member that lost its share waits for the helper that coordinates the repair. A helper that disconnects
/// is detected separately.
pub const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);
/// A helper must acknowledge the request within this time, or the next helper is asked.
pub const REPAIR_ACKNOWLEDGEMENT: Duration = Duration::from_secs(2);
/// How often this member checks whether its share has arrived, because the helper's success message can be lost.
pub const REPAIR_POLL: Duration = Duration::from_secs(1);
/// How often the request is resent while no ceremony is running, because the helper's failure message can be lost too.
pub const REPAIR_RETRANSMIT: Duration = Duration::from_secs(3);
/// The maximum delay between the due times of consecutive members.
pub const REFRESH_HEAD_START: Duration = Duration::from_secs(60);
/// The initial retry delay of a failed automatic operation. It doubles with each attempt.
pub const AUTOMATIC_RETRY: Duration = Duration::from_secs(10);

// Sessions and peers

/// How long a session counts as active after a protocol step: first if this member coordinates it, then if another
/// member does. Another coordinator's steps cost it as much as they cost this member.
pub const OWN_SESSION_ACTIVE: Duration = Duration::from_secs(3);
pub const PEER_SESSION_ACTIVE: Duration = Duration::from_secs(1);
/// How long an id is remembered: longer than any signing session may take.
pub const ENDED_SESSION_TTL: Duration = Duration::from_secs(120);
/// How long a frame is buffered.
pub const EARLY_FRAME_TTL: Duration = Duration::from_secs(5);
/// The minimum time for which a member that missed a deadline is selected last.
pub const SUSPICION_TTL: Duration = Duration::from_secs(30);
/// How long shutdown waits for sessions to end.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of the maintenance tick, which resolves unfinished ceremonies.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(3);

/// How often a stopping co-signer checks whether its background work has ended.
pub const STOP_POLL: Duration = Duration::from_millis(5);

const fn ms(duration: Duration) -> u128 {
    duration.as_millis()
}

const _: () = {
    // A signer reports whom it waits for, or checks its counter, before the coordinator takes it for silent.
    assert!(ms(SIGNER_STUCK) < ms(SIGNING_SILENCE) && ms(SIGNER_STUCK_PER_ITEM) <= ms(SIGNING_SILENCE_PER_ITEM));
    assert!(ms(COUNTER_REPLY) < ms(SIGNING_SILENCE));
    // A second taproot attempt starts before the first is given up.
    assert!(ms(ROAST_HEDGE) < ms(SIGNING_SILENCE));
    // A withheld payment can block a coin twice, at the coordinator and at a signer.
    assert!(2 * ms(COIN_RESERVED_AFTER_SIGNING) < ms(DEFAULT_SIGNING_TIMEOUT));
    // A session id is not reused while frames of its first use can still arrive.
    assert!(ms(MAX_SIGNING_TIMEOUT) < ms(ENDED_SESSION_TTL));
    // A participant asks the absent members before its own reply is due.
    assert!(ms(ABSENTEE_STATUS_REPLY) + ms(ABSENTEE_PROPOSAL_REPLY) < ms(PROPOSAL_REPLY));
    assert!(ms(PROPOSAL_REPLY) < ms(RESHARE_BEGIN));
    // A ceremony survives a lost frame and a short disconnection.
    assert!(ms(RETRANSMIT_AFTER) + ms(RECONNECT_GRACE) < ms(CEREMONY_SILENCE));
    // A coordinator that waits for an operator asks often enough to keep its request open.
    assert!(ms(APPROVAL_POLL) < ms(APPROVAL_ABANDONED));
};
