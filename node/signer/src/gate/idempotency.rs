//! Keeps one idempotency key from paying twice, by this member's own record of what it has signed.

use crate::node::Node;
use crate::records::lineage::related_signers;
use crate::state::epoch::EpochSigner;
use crate::validate::checked::Checked;
use crate::wire::idempotency::PaymentClaim;
use crate::wire::refusal::Refusal;

/// Refuses the first payment under an idempotency key under which this member has signed for a relative. The two wallets share no
/// coin, so both payments could confirm.
pub(crate) fn check_key_unused(node: &dyn Node, signer: &EpochSigner, checked: &Checked) -> Result<(), Refusal> {
    let Some((key, _)) = &checked.named else { return Ok(()) };
    let is_used = |signer: &EpochSigner| {
        signer.payments().payment(key).map(|known| known.is_some()).map_err(|error| Refusal::Storage(error.to_string()))
    };
    if is_used(signer)? {
        return Ok(());
    }
    for relative in related_signers(node, signer) {
        if is_used(&relative)? {
            return Err(Refusal::OtherTransaction);
        }
    }
    Ok(())
}

/// Checks that a payment is the one that this member already signed under its idempotency key, or spends a wallet coin
/// that all earlier ones spend, so that at most one can confirm. Inputs that do not belong to the wallet do not count.
pub fn check_consistent(signer: &EpochSigner, checked: &Checked) -> Result<(), Refusal> {
    let Some((name, txid)) = &checked.named else { return Ok(()) };
    let excludes =
        |known: &PaymentClaim| known.txid == *txid || checked.own.iter().any(|coin| known.inputs.contains(coin));
    let known = signer.payments().payment(name).map_err(|error| Refusal::Storage(error.to_string()))?;
    if known.is_none_or(|known| excludes(&known)) { Ok(()) } else { Err(Refusal::OtherTransaction) }
}
