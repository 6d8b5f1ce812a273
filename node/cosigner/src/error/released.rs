//! Recognizes the refusals that a member without `Feature::Withdrawals` relays, which arrive only as text.
//!
//! The texts are those of 0.2.0, and do not follow this version's wording.

use keyless_signer::wire::refusal::Refusal;
use tss_wallet::policy::Denial;

pub(super) fn refusals_in(text: &str) -> Vec<Refusal> {
    let known = [
        ("another co-signer is paying under this name", Refusal::KeyHeld),
        ("its operator has not approved this yet", Refusal::NeedsApproval),
        ("its operator rejected this", Refusal::Policy(Denial::Rejected(String::new()))),
    ];
    known.into_iter().filter(|(wording, _)| text.contains(wording)).map(|(_, refusal)| refusal).collect()
}
