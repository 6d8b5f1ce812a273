//! How the co-signer signs with members that speak protocol 13.

use tss_wallet::sign::EcdsaMode;

use crate::timeouts::Timeout;

/// They reach a low R by starting again. A request without a field for another mode means this.
pub const fn mode() -> EcdsaMode {
    crate::wire::default_mode()
}

/// Starting again takes two more messages each time, and half of the inputs need it each time. This covers a full chunk.
pub(crate) const fn attempt(three_rounds: Timeout) -> Timeout {
    Timeout { round_trips: three_rounds.round_trips * 4, ..three_rounds }
}
