//! What is unusual about a payment, by this member's own ledger and address book.
//!
//! Both are read through indexes, and all of the history counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bitcoin::{Amount, Network, Script, ScriptBuf, Transaction, TxOut, Txid};
use tss_wallet::text::escape_controls;
use tss_wallet::wallet::ledger::{AddressEnds, Lookalikes};

use crate::json::Value;

use super::backend::{Ledger, Payment};
use super::params::address_of;
use super::replacements::is_live;

/// How many addresses of one name are considered.
const MAX_NAMESAKES: usize = 64;
/// An identical payment is recent for about two weeks.
const RECENT_BLOCKS: i64 = 2_016;
const SHOWN_NAME_CHARACTERS: usize = 40;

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

fn finding(kind: &str, message: String, recipients: Vec<Value>) -> Value {
    Value::obj().with("type", kind).with("message", message).with("recipients", recipients)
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
        address_of(script, self.network).map(|address| address.to_string())
    }

    fn addresses(&self) -> Vec<String> {
        self.scripts.iter().filter_map(|script| self.address(script)).collect()
    }

    fn with_known_names(&self, names: &BTreeMap<ScriptBuf, String>) -> Option<Value> {
        let moved = |script: &&Script| {
            names_of(self.ledger, names, script).into_iter().find_map(|name| {
                let namesakes = self.ledger.recipients_named(&name, MAX_NAMESAKES).into_iter();
                let others = namesakes.filter(|other| !self.scripts.contains(other.as_script()));
                let known = others.max_by_key(|other| self.past.paid.contains(other))?;
                let row = Value::obj().with("address", self.address(script)?);
                Some((name, row.with_opt("known_address", self.address(&known))))
            })
        };
        let (names, rows): (Vec<String>, Vec<Value>) = self.scripts.iter().filter_map(moved).unzip();
        let first: String = escape_controls(names.first()?).chars().take(SHOWN_NAME_CHARACTERS).collect();
        let subject = match names.len() - 1 {
            0 => format!("\"{first}\" has a new address"),
            others => format!("\"{first}\" and {others} more have new addresses"),
        };
        Some(finding("new_address", format!("{subject}. Check with them by phone."), rows))
    }

    fn like_known_addresses(&self) -> Option<Value> {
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
        let rows = found.into_iter().map(|(new, known)| Value::obj().with("address", new).with("known_address", known));
        Some(finding("lookalike", format!("{subject}. Compare every character."), rows.collect()))
    }

    fn first_payments(&self, recipients: usize) -> Option<Value> {
        let whom = match self.scripts.len() {
            0 => return None,
            _ if recipients == 1 => "this address".to_owned(),
            new => format!("{new} of {recipients} addresses"),
        };
        let rows = self.addresses().into_iter().map(|address| Value::obj().with("address", address));
        Some(finding("first_payment", format!("First payment to {whom}."), rows.collect()))
    }
}

/// The field `unusual`, the gravest finding first. `names` are the payer's names for recipients, beside their labels.
pub(super) fn describe(
    ledger: &dyn Ledger,
    tx: &Transaction,
    payments: &[Payment],
    names: &BTreeMap<ScriptBuf, String>,
    network: Network,
) -> Vec<Value> {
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
        finding("repeated", format!("{what} recently. This pays it again."), Vec::new())
            .with("txid", txid)
            .with("time", time)
    });
    [new.like_known_addresses(), new.with_known_names(names), repeated, new.first_payments(wanted.len())]
        .into_iter()
        .flatten()
        .collect()
}
