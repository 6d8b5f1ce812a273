//! A payment as both its payer and its approvers see it: first what decides the answer, then the recipients.

use std::collections::HashMap;

use bitcoin::Amount;
use keyless_api::approvals::Answer;
use keyless_api::payments::{Finding, Payment, Recipient, Replaces, Unusual};
use maud::{Markup, html};

use super::member::{Name, person};
use super::replacement::{self, payee};
use crate::markup::format::{address, btc, count, relative_time};
use crate::markup::{Tone, badge, banner};
use crate::page::{Page, url};

/// A longer note is folded, so that a payer cannot push anything off the screen with it.
const NOTE_CHARACTERS: usize = 90;

/// The record of a request lists no more recipients than this.
pub const RECORDED_RECIPIENTS: usize = 100;

pub fn sum(payments: &[Payment]) -> Amount {
    payments.iter().map(|payment| payment.output.amount).sum()
}

pub struct Summary<'a> {
    pub page: &'a Page,
    pub wallet: Option<&'a str>,
    pub payments: &'a [Payment],
    pub fee: Option<Amount>,
    pub fee_remark: String,
    pub note: &'a str,
    pub replaces: Option<&'a Replaces>,
    pub unusual: &'a [Finding],
    /// The payer's own list, with its names and memos.
    pub listed: &'a [Recipient],
}

/// The gravest finding about a recipient, and the address that it was compared with.
type Mark<'a> = (Unusual, Option<&'a str>);

impl<'a> Summary<'a> {
    /// `warnings` are the page's own, and `facts` are further entries of the description list.
    pub fn head(&self, warnings: Markup, facts: Markup) -> Markup {
        let paid = sum(self.payments);
        // A graver finding about an address implies that this is the first payment to it.
        let marks = self.marks();
        let adds_news = |finding: &&Finding| {
            finding.kind != Unusual::FirstPayment
                || marks.is_empty()
                || marks.values().any(|(kind, _)| *kind == finding.kind)
        };
        html! {
            div {
                @if self.payments.is_empty() { p { "Every output returns to this wallet." } } @else { p.value.large { (btc(paid)) } }
                @if let [payment] = self.payments {
                    (self.recipient(payment, self.listed.first(), marks.values().next().copied().filter(|(_, known)| known.is_some())))
                } @else if !self.payments.is_empty() { p.muted { "to " (count(self.payments.len(), "recipient")) } }
            }
            div.findings {
                (warnings)
                @if let Some(replaces) = self.replaces { (replacement::notice(self.wallet, replaces)) }
                @for finding in self.unusual.iter().filter(adds_news) { (self.finding(finding)) }
                @if paid > Amount::ZERO && self.fee.is_some_and(|fee| fee * 10 > paid) {
                    (banner(Tone::Warn, html! { "The fee is more than a tenth of the amount." }))
                }
            }
            dl.facts {
                dt { "Fee" }
                @if let Some(fee) = self.fee {
                    dd.fee { (btc(fee)) " " small.nowrap { (self.fee_remark) } }
                    dt { "Total leaving" } dd.total { strong { (btc(paid + fee)) } }
                } @else { dd { (badge(Tone::Bad, "Unknown: it could be any amount")) } }
                (facts)
                @if !self.note.is_empty() { dt { "Payer's words" } dd.note { (note(self.note)) } }
            }
        }
    }

    fn finding(&self, finding: &Finding) -> Markup {
        let content = html! {
            (finding.message)
            @if let Some((txid, time)) = finding.txid.as_deref().zip(finding.time) {
                " " a href=(url("/wallet/transaction", self.wallet, &[("txid", txid)])) { "Paid " (relative_time(time)) }
            }
            @if let Some(other) = &finding.request {
                " Asked by " (person(self.page, &other.coordinator, other.user.as_deref())) " " (relative_time(other.asked)) "."
            }
        };
        banner(describe(finding.kind).0, content)
    }

    fn marks(&self) -> HashMap<&'a str, Mark<'a>> {
        let mut marks = HashMap::new();
        for finding in self.unusual {
            for recipient in &finding.recipients {
                marks.entry(recipient.address.as_str()).or_insert((finding.kind, recipient.known_address.as_deref()));
            }
        }
        marks
    }

    fn recipient(&self, payment: &Payment, listed: Option<&Recipient>, mark: Option<Mark<'_>>) -> Markup {
        let label = payment.label.as_ref().filter(|label| !label.text.is_empty());
        let other_name = listed
            .and_then(|listed| listed.name.as_ref())
            .filter(|name| label.is_none_or(|label| label.text != **name));
        html! {
            p.payee {
                @if let Some(wallet) = &payment.successor { strong { bdi { (wallet) } } " " (badge(Tone::Good, "This wallet's successor")) " " }
                @if let Some(name) = other_name { strong { bdi { (name) } } @if label.is_some() { small { " known as " } } }
                @if let Some(label) = label {
                    strong title=(label.text) { bdi { (label.text) } }
                    // Any member can call its own address "Supplier".
                    @if !label.confirmed {
                        " " small {
                            "unchecked name"
                            @if let Some(author) = &label.author { ", by " bdi { (Name::of(self.page, author).short()) } }
                        }
                    }
                }
                @if let Some((tone, text)) = mark.map(|(kind, _)| describe(kind)) { " " (badge(tone, text)) }
            }
            p { (payee(&payment.output)) }
            @if let Some((_, Some(known))) = mark { p.muted { small { "The known address is" } br; (address(known)) } }
            @if let Some(memo) = listed.and_then(|listed| listed.note.as_ref()) { p.muted { bdi { (memo) } } }
        }
    }

    /// The table of several recipients. The unusual ones come first.
    pub fn recipients(&self) -> Markup {
        let marks = self.marks();
        let listed: HashMap<&str, &Recipient> = self.listed.iter().map(|row| (row.address.as_str(), row)).collect();
        let mut rows = Vec::from_iter(self.payments.iter().map(|payment| {
            let address = payment.output.address.as_deref().unwrap_or_default();
            (payment, listed.get(address).copied(), marks.get(address).copied())
        }));
        rows.sort_by_key(|(.., mark)| mark.map_or(u8::MAX, |(kind, _)| kind as u8));
        // A mark that every row has tells nothing.
        let are_all_new = marks.len() == rows.len();
        html! {
            @if rows.len() > 1 {
                table.recipients {
                    thead { tr { th { "Recipient" } th.right { "Amount" } } }
                    tbody { @for (payment, listed, mark) in rows {
                        tr {
                            td { (self.recipient(payment, listed, mark.filter(|(kind, _)| !are_all_new || *kind != Unusual::FirstPayment))) }
                            td.right { (btc(payment.output.amount)) }
                        }
                    } }
                }
            }
        }
    }
}

fn describe(kind: Unusual) -> (Tone, &'static str) {
    match kind {
        Unusual::Lookalike => (Tone::Bad, "Lookalike"),
        Unusual::NewAddress => (Tone::Bad, "New address"),
        Unusual::Repeated => (Tone::Warn, "Paid recently"),
        Unusual::AlsoWaiting => (Tone::Warn, "Also waiting"),
        Unusual::IncompleteHistory => (Tone::Warn, "Incomplete history"),
        Unusual::FirstPayment => (Tone::Plain, "First payment"),
        Unusual::Other => (Tone::Warn, "Unusual"),
    }
}

/// A payer's note, in quotation marks.
pub fn note(text: &str) -> Markup {
    html! {
        @match text.char_indices().nth(NOTE_CHARACTERS) {
            None => q { bdi { (text) } },
            Some((end, _)) => details { summary { q { bdi { (text[..end]) "…" } } } q { bdi { "…" (text[end..]) } } },
        }
    }
}

pub fn answers<'a>(page: &Page, answers: impl IntoIterator<Item = &'a Answer>) -> Markup {
    html! {
        @for answer in answers {
            p {
                (person(page, &answer.member, answer.user.as_deref()))
                @if answer.approved { " approved" } @else { " " strong { "rejected" } }
                @if let Some(reason) = answer.reason.as_ref().filter(|reason| !reason.is_empty()) { ": " bdi { (reason) } }
            }
        }
    }
}
