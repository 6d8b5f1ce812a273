//! What is unusual about a payment, by this member's own ledger and address book.
//!
//! The work is bounded: the history is read only as far as [`MAX_TRANSACTIONS`] and [`MAX_OUTPUTS`], and the address book
//! through its indexes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;

use bitcoin::{Amount, Network, Script, ScriptBuf, Transaction, TxOut, Txid};
use tss_wallet::text::escape_controls;

use crate::json::Value;

use super::backend::{Ledger, Payment};
use super::params::address_of;
use super::replacements::is_live;

const MAX_TRANSACTIONS: usize = 5_000;
const MAX_OUTPUTS: usize = 20_000;
/// How many addresses of one name are considered.
const MAX_NAMESAKES: usize = 64;
/// An identical payment is recent for about two weeks.
const RECENT_BLOCKS: i64 = 2_016;
/// Two addresses resemble each other if this many characters at their two ends are equal: by chance, one pair in 10^8.
const ALIKE_CHARACTERS: usize = 6;
const SHOWN_NAME_CHARACTERS: usize = 40;

/// The wallet's recent payments that have confirmed or still can.
#[derive(Default)]
struct Past {
    paid: BTreeSet<ScriptBuf>,
    /// The latest that pays the same amounts to the same addresses, and its time.
    repeated: Option<(Txid, u64)>,
    /// How many transactions were read, if older ones were not.
    cut_at: Option<usize>,
}

impl Past {
    /// `wanted` is sorted.
    fn read(ledger: &dyn Ledger, tx: &Transaction, wanted: &[(&Script, Amount)]) -> Self {
        // A transaction that spends one of the same coins cannot pay beside this one.
        let rivals: BTreeSet<Txid> =
            tx.input.iter().flat_map(|input| ledger.spenders(&input.previous_output)).collect();
        let (mut past, mut transactions, mut outputs) = (Self::default(), 0, 0);
        ledger.outlines(&mut |outline| {
            if transactions >= MAX_TRANSACTIONS || outputs >= MAX_OUTPUTS {
                past.cut_at = Some(transactions);
                return ControlFlow::Break(());
            }
            transactions += 1;
            // Anyone can put an address into a deposit or a joint transaction.
            let is_own = outline.own_funding(ledger).is_some_and(|funding| !funding.has_foreign_input);
            if is_own
                && (outline.is_confirmed || ledger.transaction(&outline.txid, false).is_some_and(|tx| is_live(&tx)))
            {
                outputs += outline.outputs.len();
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

/// Every way to take [`ALIKE_CHARACTERS`] from the ends of an address, after the start that its type dictates.
fn ends(address: &str) -> impl Iterator<Item = (&str, &str)> {
    let fixed =
        ["bc1", "tb1", "bcrt1"].into_iter().find(|start| address.starts_with(start)).map_or(1, |start| start.len() + 1);
    (0..=ALIKE_CHARACTERS).filter_map(move |leading| {
        let tail = address.len().checked_sub(ALIKE_CHARACTERS - leading)?;
        address.get(fixed..fixed + leading).zip(address.get(tail..))
    })
}

/// Each new address that resembles a known one, with that one.
fn lookalikes(new: &[String], known: impl Iterator<Item = String>) -> BTreeMap<&String, String> {
    let mut by_ends: HashMap<(&str, &str), Vec<usize>> = HashMap::new();
    for (position, address) in new.iter().enumerate() {
        ends(address).for_each(|key| by_ends.entry(key).or_default().push(position));
    }
    let mut found = BTreeMap::new();
    for address in known {
        for position in ends(&address).filter_map(|key| by_ends.get(&key)).flatten() {
            found.entry(&new[*position]).or_insert_with(|| address.clone());
        }
    }
    found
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
            names.get(*script).cloned().into_iter().chain(self.ledger.label(script)).find_map(|name| {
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
        let new = self.addresses();
        let found = lookalikes(&new, known.filter_map(|script| self.address(script)));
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
        let scope = self.past.cut_at.map(|read| format!(" within the newest {read} transactions")).unwrap_or_default();
        let rows = self.addresses().into_iter().map(|address| Value::obj().with("address", address));
        Some(finding("first_payment", format!("First payment to {whom}{scope}."), rows.collect()))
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
    let past = Past::read(ledger, tx, &wanted);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_resemble_by_their_ends_but_not_by_their_type() {
        for (new, is_alike) in [
            ("bc1qacd00000000xyz", true),
            ("bc1qacdefg00000000", true),
            ("bc1q00000000uvwxyz", true),
            ("bc1qacd000000000yz", false),
            ("bc1q0cdefg22uvwxy0", false),
            ("bc1", false),
        ] {
            let known = ["bc1qacdefg22uvwxyz".to_owned()];
            assert_eq!(lookalikes(&[new.to_owned()], known.into_iter()).len(), usize::from(is_alike), "{new}");
        }
    }
}
