//! Ways to pay twice that the wallet's history cannot show: a request that still waits, and a gap in that history.

use std::collections::BTreeSet;

use bitcoin::SignedAmount;
use maud::{Markup, html};
use serde_json::json;

use super::member::person;
use crate::markup::format::relative_time;
use crate::markup::{Tone, banner};
use crate::page::Page;
use crate::results::payment::{Course, Payment, RECORDED_RECIPIENTS};
use crate::results::wallet::WalletInfo;

/// How many of a wallet's newest requests are compared.
const COMPARED_REQUESTS: usize = 100;

pub struct Duplicates {
    waiting: Vec<Course>,
    has_gap: bool,
}

impl Duplicates {
    /// Leaves out what the user may not read.
    pub async fn load(page: &Page, wallet: Option<&str>) -> Self {
        let rpc = page.rpc.for_wallet(wallet);
        let listed = rpc.if_allowed::<Vec<Course>>("listpaymentrequests", json!([COMPARED_REQUESTS])).await;
        let info = rpc.if_allowed::<WalletInfo>("getwalletinfo", json!([])).await;
        let mut waiting = listed.ok().flatten().unwrap_or_default();
        waiting.retain(|course| course.state == "waiting");
        Self { waiting, has_gap: info.ok().flatten().is_some_and(|info| !info.warnings.is_empty()) }
    }

    /// The warnings for a transaction that replaces no other.
    pub fn warnings(&self, page: &Page, txid: &str, payments: &[Payment]) -> Markup {
        if payments.is_empty() {
            return html! {};
        }
        let wanted = outputs(payments);
        let twin = self.waiting.iter().filter(|course| course.txid.as_deref() != Some(txid)).find(|course| {
            let recorded = outputs(&course.payments);
            recorded == wanted || (course.payments.len() >= RECORDED_RECIPIENTS && recorded.is_subset(&wanted))
        });
        html! {
            @if let Some(twin) = twin {
                (banner(Tone::Warn, html! {
                    strong { "The same payment is waiting in another request." }
                    " Approving both can pay twice. Asked by "
                    (person(page, &twin.coordinator, twin.user.as_deref())) " " (relative_time(twin.asked)) "."
                }))
            }
            @if self.has_gap {
                (banner(Tone::Warn, html! {
                    "This node's history may be incomplete, so it can miss a repeated payment or a lookalike address."
                }))
            }
        }
    }
}

fn outputs(payments: &[Payment]) -> BTreeSet<(&str, SignedAmount)> {
    payments.iter().map(|paid| (paid.address.as_deref().unwrap_or(&paid.script), paid.amount)).collect()
}
