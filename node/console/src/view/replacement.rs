//! What a transaction replaces, as this node's own wallet sees it, for its payer and its approvers.

use maud::{Markup, html};
use serde_json::Value;

use crate::json::Fields as _;
use crate::markup::format::{abbreviated, address, btc};
use crate::markup::{Tone, banner};
use crate::page::url;

/// The title of a transaction with this `replaces` field.
pub fn title(replaces: &Value) -> &'static str {
    match replaces["effect"].text() {
        "" => "Payment",
        "feebump" => "Fee bump",
        "cancellation" => "Cancellation",
        _ => "Changed payment",
    }
}

/// The address or the script of an output.
pub fn payee(payment: &Value) -> Markup {
    html! {
        @match payment["address"].as_str() {
            Some(text) => (address(text)),
            None => { "the script " code { (payment["scriptPubKey"].text()) } },
        }
    }
}

/// Explains a `replaces` field. Empty if there is none.
pub fn notice(wallet: Option<&str>, replaces: &Value) -> Markup {
    let (tone, text) = match replaces["effect"].text() {
        "" => return html! {},
        _ if replaces["confirmed"].is_true() => {
            (Tone::Bad, "A confirmed transaction has spent the same coins, so this one can never confirm.")
        }
        _ if replaces["may_pay_twice"].is_true() => {
            (Tone::Bad, "Another version of this payment spends other coins, so the recipient may be paid twice.")
        }
        "feebump" => (Tone::Plain, "This changes only the fee of an earlier transaction. Nobody is paid twice."),
        "cancellation" => (Tone::Warn, "This cancels a payment. Its coins return to the wallet."),
        _ => (Tone::Bad, "This replaces a payment, and its recipients or amounts are different."),
    };
    let content = html! {
        strong { (text) }
        p.replaces {
            "It replaces "
            @for txid in replaces["txids"].items() {
                a href=(url("/wallet/transaction", wallet, &[("txid", txid.text())])) { (abbreviated(txid.text())) } " "
            }
            @if !replaces["extra_fee"].is_null() {
                "at an extra fee of " strong { (btc(replaces["extra_fee"].amount())) } "."
            }
        }
        @if replaces["effect"] != "feebump" {
            @for payment in replaces["payments"].items() {
                p { "That was to pay " (btc(payment["amount"].amount())) " to " (payee(payment)) }
            }
        }
    };
    banner(tone, content)
}
