//! What a transaction replaces, as this node's own wallet sees it, for its payer and its approvers.

use bitcoin::Amount;
use keyless_api::payments::{Effect, Output, Replaces};
use maud::{Markup, html};

use crate::markup::format::{abbreviated, address, btc};
use crate::markup::{Tone, banner};
use crate::page::url;

/// The title of a transaction with this `replaces` field.
pub fn title(replaces: Option<&Replaces>) -> &'static str {
    match replaces.map(|replaces| replaces.effect) {
        None => "Payment",
        Some(Effect::FeeBump) => "Fee bump",
        Some(Effect::Cancellation) => "Cancellation",
        Some(Effect::Different) => "Changed payment",
    }
}

/// The address or the script of an output.
pub fn payee(payment: &Output) -> Markup {
    html! {
        @match payment.address.as_deref() {
            Some(text) => (address(text)),
            None => { "the script " code { (payment.script) } },
        }
    }
}

/// Explains a `replaces` field.
pub fn notice(wallet: Option<&str>, replaces: &Replaces) -> Markup {
    let (tone, text) = match replaces.effect {
        _ if replaces.confirmed => {
            (Tone::Bad, "A confirmed transaction has spent the same coins, so this one can never confirm.")
        }
        _ if replaces.may_pay_twice => {
            (Tone::Bad, "Another version of this payment spends other coins, so the recipient may be paid twice.")
        }
        Effect::FeeBump => (Tone::Plain, "This changes only the fee of an earlier transaction. Nobody is paid twice."),
        Effect::Cancellation => {
            (Tone::Warn, "This cancels a payment, if it confirms first. The coins return to the wallet.")
        }
        Effect::Different => (Tone::Bad, "This replaces a payment, and its recipients or amounts are different."),
    };
    let content = html! {
        strong { (text) }
        p.replaces {
            "It replaces "
            @for txid in &replaces.txids {
                a href=(url("/wallet/transaction", wallet, &[("txid", txid)])) { (abbreviated(txid)) } " "
            }
            @if let Some(extra) = replaces.extra_fee {
                "at an extra fee of " strong { (btc(extra)) } "."
            }
        }
        @if replaces.effect != Effect::FeeBump {
            details open[replaces.payments.len() == 1] {
                summary { "That was to pay " (btc(replaces.payments.iter().map(|paid| paid.amount).sum::<Amount>())) }
                @for payment in &replaces.payments { p { (btc(payment.amount)) " to " (payee(payment)) } }
            }
        }
    };
    banner(tone, content)
}
