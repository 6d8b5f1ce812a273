//! What a co-signer reports to metrics and to its operator.

use std::time::Duration;

use keyless_signer::schema::approval::Question;
use tss_wallet::MemberId;

/// Receives events. A call must return at once, and cannot make a signature fail.
pub trait Observer: Send + Sync + 'static {
    /// A signature that this member coordinated has ended. `took` leaves out waits for operators.
    fn signing_ended(&self, _result: &'static str, _took: Duration) {}

    /// This member has decided on a request: `sign`, `ask` or `refuse`.
    fn decided(&self, _decision: &'static str) {}

    /// This member has stored an accusation.
    fn accused(&self, _member: &MemberId, _kind: &str) {}

    /// A frame was dropped because its sender exceeded a limit.
    fn frame_dropped(&self) {}

    /// A request has begun to wait for the operator of `member`.
    fn approval_requested(&self, _wallet: &str, _member: &MemberId, _id: &[u8; 32], _approval: &Question) {}

    /// A wallet transaction is new or has changed its state. The wallet's ledger is locked during the call.
    fn transaction_changed(&self, _wallet: &str, _txid: bitcoin::Txid) {}
}

/// Ignores every event.
pub struct Unobserved;

impl Observer for Unobserved {}
