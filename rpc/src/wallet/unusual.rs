//! What is unusual about a payment, by this member's own ledger, address book and record of requests.
//!
//! The ledger and the address book are read through indexes, and all of the history counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bitcoin::{Amount, Network, Script, ScriptBuf, Transaction, TxOut, Txid};
use keyless_api::payments::{Finding, OtherRequest, SingledOut, Unusual};
use tss_wallet::text::escape_controls;
use tss_wallet::wallet::ledger::{AddressEnds, Lookalikes};

use super::backend::{Ledger, Payment, RequestCourse, RequestState, WalletHandle};
use super::params::address_text;
use super::replacements::{is_live, spenders};

/// How many addresses of one name are considered.
const MAX_NAMESAKES: usize = 64;
/// An identical payment is recent for about two weeks.
const RECENT_BLOCKS: i64 = 2_016;
const SHOWN_NAME_CHARACTERS: usize = 40;
/// How many of a wallet's newest requests are compared.
const COMPARED_REQUESTS: u64 = 100;
/// The record of a request lists no more recipients than this.
const RECORDED_RECIPIENTS: usize = 100;

/// Ways to pay twice that the ledger cannot show: a request that still waits, and a gap in the history.
pub(super) struct OutsideLedger {
    requests: Vec<RequestCourse>,
    has_gap: bool,
}

impl OutsideLedger {
    pub(super) async fn read(wallet: &dyn WalletHandle) -> Self {
        // A wallet without a share has no requests.
        let requests = wallet.request_courses(false, COMPARED_REQUESTS, 0).await.unwrap_or_default();
        Self { requests, has_gap: wallet.balance_warning().is_some() }
    }

    /// Whether a request for this very transaction waits.
    pub(super) fn is_waiting(&self, txid: Txid) -> bool {
        self.requests.iter().any(|request| request.state == RequestState::Waiting && request.txid == Some(txid))
    }

    fn also_waiting(&self, txid: Txid, payments: &[Payment]) -> Option<Finding> {
        let wanted = output_set(payments);
        let is_other = |request: &&RequestCourse| request.state == RequestState::Waiting && request.txid != Some(txid);
        let same = self.requests.iter().filter(is_other).find(|request| {
            let recorded = output_set(&request.payments);
            recorded == wanted || (request.payments.len() >= RECORDED_RECIPIENTS && recorded.is_subset(&wanted))
        })?;
        let message = "The same payment is waiting in another request. Approving both can pay twice.";
        let RequestCourse { id, coordinator, user, asked, .. } = same.clone();
        let request = Some(OtherRequest { id, coordinator, user, asked });
        Some(Finding { request, ..finding(Unusual::AlsoWaiting, message.to_owned(), Vec::new()) })
    }

    fn incomplete_history(&self) -> Option<Finding> {
        let message =
            "This node's history may be incomplete, so it can miss a repeated payment or a lookalike address.";
        self.has_gap.then(|| finding(Unusual::IncompleteHistory, message.to_owned(), Vec::new()))
    }
}

fn output_set(payments: &[Payment]) -> BTreeSet<(&Script, Amount)> {
    payments.iter().map(|paid| (paid.script.as_script(), paid.amount)).collect()
}

/// The wallet's payments that bear on a new one, and have confirmed or still can.
#[derive(Default)]
struct Past {
    paid: BTreeSet<ScriptBuf>,
    /// The latest that pays the same amounts to the same addresses, and its time.
    repeated: Option<(Txid, u64)>,
}

impl Past {
    /// `wanted` is sorted. Also finds out which of the `namesakes` were paid.
    fn read(
        ledger: &dyn Ledger,
        tx: &Transaction,
        wanted: &[(&Script, Amount)],
        namesakes: &BTreeSet<ScriptBuf>,
    ) -> Self {
        // A transaction that spends one of the same coins cannot pay beside this one.
        let rivals: BTreeSet<Txid> =
            tx.input.iter().flat_map(|input| ledger.spenders(&input.previous_output)).collect();
        let scripts =
            Vec::from_iter(wanted.iter().map(|(script, _)| *script).chain(namesakes.iter().map(ScriptBuf::as_script)));
        let mut past = Self::default();
        ledger.outlines_for_payees(wanted, &scripts, &mut |outline| {
            // Anyone can put an address into a deposit or a joint transaction.
            let is_own = outline.own_funding(ledger).is_some_and(|funding| !funding.has_foreign_input);
            if is_own
                && (outline.is_confirmed || ledger.transaction(&outline.txid, false).is_some_and(|tx| is_live(&tx)))
            {
                let all =
                    outline.outputs.iter().map(|TxOut { script_pubkey, value }| (script_pubkey.as_script(), *value));
                let paid = to_others(ledger, all);
                let is_recent = || ledger.confirmations(&outline.txid).is_some_and(|depth| depth <= RECENT_BLOCKS);
                if past.repeated.is_none() && paid == wanted && !rivals.contains(&outline.txid) && is_recent() {
                    past.repeated = Some((outline.txid, outline.time));
                }
                past.paid.extend(paid.into_iter().map(|(script, _)| script.to_owned()));
            }
            ControlFlow::Continue(())
        });
        past
    }
}

/// The outputs that pay someone else, sorted.
fn to_others<'a>(
    ledger: &dyn Ledger,
    outputs: impl Iterator<Item = (&'a Script, Amount)>,
) -> Vec<(&'a Script, Amount)> {
    let mut paid = Vec::from_iter(outputs.filter(|(script, _)| !script.is_op_return() && !ledger.is_mine(script)));
    paid.sort_unstable();
    paid
}

/// The payer's name for a recipient, and its label.
fn names_of(ledger: &dyn Ledger, names: &BTreeMap<ScriptBuf, String>, script: &Script) -> Vec<String> {
    names.get(script).cloned().into_iter().chain(ledger.label(script)).collect()
}

fn finding(kind: Unusual, message: String, recipients: Vec<SingledOut>) -> Finding {
    Finding { kind, message, recipients, ..Finding::default() }
}

/// The recipients that were not paid before.
struct Newcomers<'a> {
    ledger: &'a dyn Ledger,
    network: Network,
    past: &'a Past,
    scripts: BTreeSet<&'a Script>,
}

impl Newcomers<'_> {
    fn address(&self, script: &Script) -> Option<String> {
        address_text(script, self.network)
    }

    fn addresses(&self) -> Vec<String> {
        self.scripts.iter().filter_map(|script| self.address(script)).collect()
    }

    fn with_known_names(&self, names: &BTreeMap<ScriptBuf, String>) -> Option<Finding> {
        let moved = |script: &&Script| {
            names_of(self.ledger, names, script).into_iter().find_map(|name| {
                let namesakes = self.ledger.recipients_named(&name, MAX_NAMESAKES).into_iter();
                let others = namesakes.filter(|other| !self.scripts.contains(other.as_script()));
                let known = others.max_by_key(|other| self.past.paid.contains(other))?;
                Some((name, SingledOut { address: self.address(script)?, known_address: self.address(&known) }))
            })
        };
        let (names, rows): (Vec<String>, Vec<SingledOut>) = self.scripts.iter().filter_map(moved).unzip();
        let first: String = escape_controls(names.first()?).chars().take(SHOWN_NAME_CHARACTERS).collect();
        let subject = match names.len() - 1 {
            0 => format!("\"{first}\" has a new address"),
            others => format!("\"{first}\" and {others} more have new addresses"),
        };
        Some(finding(Unusual::NewAddress, format!("{subject}. Check with them by phone."), rows))
    }

    fn like_known_addresses(&self) -> Option<Finding> {
        self.scripts.first()?;
        let near = BTreeSet::from_iter(self.scripts.iter().flat_map(|script| self.ledger.book_neighbours(script)));
        let known = self.past.paid.iter().chain(&near).filter(|script| !self.scripts.contains(script.as_script()));
        let new = Vec::from_iter(self.scripts.iter().copied());
        let lookalikes = Lookalikes::among(new.iter().map(|script| AddressEnds::of(script, self.network)));
        let mut found = BTreeMap::new();
        for script in known {
            let alike = lookalikes.of(AddressEnds::of(script, self.network));
            for (new, known) in alike.filter_map(|position| self.address(new[position]).zip(self.address(script))) {
                found.entry(new).or_insert(known);
            }
        }
        let subject = match found.len() {
            0 => return None,
            1 => "An address looks like a known one, but differs".to_owned(),
            several => format!("{several} addresses look like known ones, but differ"),
        };
        let rows = found.into_iter().map(|(address, known)| SingledOut { address, known_address: Some(known) });
        Some(finding(Unusual::Lookalike, format!("{subject}. Compare every character."), rows.collect()))
    }

    fn first_payments(&self, recipients: usize) -> Option<Finding> {
        let whom = match self.scripts.len() {
            0 => return None,
            _ if recipients == 1 => "this address".to_owned(),
            new => format!("{new} of {recipients} addresses"),
        };
        let rows = self.addresses().into_iter().map(|address| SingledOut { address, known_address: None });
        Some(finding(Unusual::FirstPayment, format!("First payment to {whom}."), rows.collect()))
    }
}

/// The field `unusual`, the gravest finding first. `names` are the payer's names for recipients, beside their labels.
pub(super) fn describe(
    ledger: &dyn Ledger,
    outside: &OutsideLedger,
    tx: &Transaction,
    payments: &[Payment],
    names: &BTreeMap<ScriptBuf, String>,
    network: Network,
) -> Vec<Finding> {
    let wanted = to_others(ledger, payments.iter().map(|paid| (paid.script.as_script(), paid.amount)));
    if wanted.is_empty() {
        return Vec::new();
    }
    let all_names = wanted.iter().flat_map(|(script, _)| names_of(ledger, names, script));
    let namesakes = all_names.flat_map(|name| ledger.recipients_named(&name, MAX_NAMESAKES)).collect();
    let past = Past::read(ledger, tx, &wanted, &namesakes);
    let scripts = wanted.iter().map(|(script, _)| *script).filter(|script| !past.paid.contains(*script)).collect();
    let new = Newcomers { ledger, network, past: &past, scripts };
    let repeated = past.repeated.map(|(txid, time)| {
        let what =
            if wanted.len() == 1 { "The same amount was paid to this address" } else { "The same list was paid" };
        let found = finding(Unusual::Repeated, format!("{what} recently. This pays it again."), Vec::new());
        Finding { txid: Some(txid.to_string()), time: Some(time), ..found }
    });
    // A replacement takes the place of a payment, and adds none.
    let (waiting, gap) = if spenders(ledger, tx).others.is_empty() {
        (outside.also_waiting(tx.compute_txid(), payments), outside.incomplete_history())
    } else {
        (None, None)
    };
    [new.like_known_addresses(), new.with_known_names(names), repeated, waiting, gap, new.first_payments(wanted.len())]
        .into_iter()
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use bitcoin::hashes::Hash;

    use super::*;
    use crate::wallet::backend::ApprovalKind;

    fn payments(count: u8, sats: u64) -> Vec<Payment> {
        (0..count)
            .map(|number| Payment { script: ScriptBuf::from(vec![number]), amount: Amount::from_sat(sats) })
            .collect()
    }

    #[test]
    fn a_waiting_request_for_the_same_list_is_pointed_out() {
        let [own, other] = [2, 3].map(|byte| Txid::from_byte_array([byte; 32]));
        for (txid, state, recorded, count, is_told) in [
            (other, RequestState::Waiting, payments(2, 500), 2, true),
            (other, RequestState::Waiting, payments(100, 500), 150, true),
            (own, RequestState::Waiting, payments(2, 500), 2, false),
            (other, RequestState::Rejected, payments(2, 500), 2, false),
            (other, RequestState::Waiting, payments(2, 400), 2, false),
            (other, RequestState::Waiting, payments(1, 500), 2, false),
        ] {
            let request = RequestCourse {
                id: "01".to_owned(),
                kind: ApprovalKind::Transaction,
                coordinator: "B".to_owned(),
                user: None,
                state,
                reason: None,
                txid: Some(txid),
                payments: recorded,
                fee: None,
                quorum: None,
                waiting_for: Vec::new(),
                answers: Vec::new(),
                asked: 0,
                expires: 0,
                ended: None,
            };
            let outside = OutsideLedger { requests: vec![request], has_gap: false };
            assert_eq!(outside.also_waiting(own, &payments(count, 500)).is_some(), is_told, "{:?}", outside.requests);
        }
    }

    #[test]
    fn a_node_with_a_gap_says_that_it_can_miss_a_repeated_payment() {
        for has_gap in [false, true] {
            let found = OutsideLedger { requests: Vec::new(), has_gap }.incomplete_history();
            assert_eq!(found.map(|found| found.kind), has_gap.then_some(Unusual::IncompleteHistory));
        }
    }
}
