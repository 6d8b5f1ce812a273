//! What a payment under way pays, to whom and why. Its signing session says none of that.

use bitcoin::Amount;
use keyless_api::approvals::PaymentRequest;
use keyless_api::books::Entry;
use keyless_api::payments::Payment;
use keyless_api::quorum::Session;
use maud::{Markup, Render, html};
use serde_json::json;

use super::draft::Reviewed;
use crate::markup::format::{address, btc, count};
use crate::page::Page;
use crate::view::payment::{RECORDED_RECIPIENTS, note};
use crate::view::replacement;

/// How many of the wallet's newest requests are searched.
const SEARCHED_REQUESTS: usize = 25;

struct Payee {
    name: String,
    address: String,
    amount: Amount,
}

impl Payee {
    fn of(payment: &Payment) -> Self {
        let name = payment.label.as_ref().map(|label| label.text.clone()).unwrap_or_default();
        let output = &payment.output;
        Self { name, address: output.address.as_ref().unwrap_or(&output.script).clone(), amount: output.amount }
    }
}

#[derive(Default)]
pub struct Subject {
    /// The kind of replacement, if it is known to be one.
    title: Option<&'static str>,
    payees: Vec<Payee>,
    /// There may be further payees.
    is_cut: bool,
    note: String,
}

impl Subject {
    /// From the draft that this login confirmed, or else the history's row, or else the request for approval.
    pub async fn find(page: &Page, payment: &Session, row: Option<&Entry>) -> Option<Self> {
        for outcome in page.session.outcomes() {
            let Some(kept) = outcome.shown::<Reviewed>() else { continue };
            if kept.session.lock().await.as_ref() == Some(&payment.id) {
                return Some(Self::of_draft(kept, outcome.fields.get("comment")));
            }
        }
        if let Some(row) = row {
            return Some(Self::of_row(row));
        }
        let txid = payment.txid.as_ref()?;
        let requests: Vec<PaymentRequest> =
            page.rpc.if_allowed("listpaymentrequests", json!([SEARCHED_REQUESTS])).await.ok()??;
        let request = requests.into_iter().rfind(|request| request.txid == *txid)?;
        Some(Self {
            title: None,
            payees: request.payments.iter().map(Payee::of).collect(),
            is_cut: request.payments.len() >= RECORDED_RECIPIENTS,
            note: request.comment.unwrap_or_default(),
        })
    }

    fn of_draft(Reviewed { draft, review, .. }: &Reviewed, note: &str) -> Self {
        let mut payees = Vec::from_iter(review.payments.iter().map(Payee::of));
        if let ([payee], [listed]) = (payees.as_mut_slice(), draft.list.recipients.as_slice())
            && let Some(name) = &listed.name
        {
            payee.name.clone_from(name);
        }
        let title = review.replaces.as_ref().map(|replaces| replacement::title(Some(replaces)));
        Self { title, payees, is_cut: false, note: note.to_owned() }
    }

    fn of_row(row: &Entry) -> Self {
        let paid = row.details.iter().filter(|detail| detail.amount.is_negative());
        let payees = paid.map(|paid| Payee {
            name: paid.label.clone().unwrap_or_default(),
            address: paid.address.clone().unwrap_or_default(),
            amount: paid.amount.unsigned_abs(),
        });
        Self { payees: payees.collect(), note: row.comment.clone().unwrap_or_default(), ..Self::default() }
    }
}

impl Render for Subject {
    fn render(&self) -> Markup {
        let total: Amount = self.payees.iter().map(|payee| payee.amount).sum();
        html! {
            section #subject .card.narrow { div {
                @if let Some(title) = self.title { h2 { (title) } }
                @if !self.payees.is_empty() { p.value { @if self.is_cut { "At least " } (btc(total)) } }
                @match self.payees.as_slice() {
                    [] => { p { "Every output returns to this wallet." } },
                    [payee] => {
                        @if !payee.name.is_empty() { p.payee { strong { bdi { (payee.name) } } } }
                        p { (address(&payee.address)) }
                    },
                    all => { p.muted { "to " (count(all.len(), "recipient")) @if self.is_cut { " or more" } } },
                }
                @if !self.note.is_empty() { div.note { (note(&self.note)) } }
            } }
        }
    }
}
