//! Decides whether a transaction is a true replacement: one that conflicts with every version of its payment.
//!
//! A signed transaction stays valid after it is replaced. If one version adds a coin and the next drops the first coin, the first
//! and the last can both confirm. Versions are found by following shared coins through the ledger, this member's own signatures,
//! and the replacements that any operator has approved, which a coordinator may be holding back.

use std::collections::BTreeSet;

use bitcoin::{Amount, OutPoint, ScriptBuf};
use tss_wallet::invoice::{Invoice, Likeness};

use crate::node::Node;
use crate::records::entries::{Published, read};
use crate::state::epoch::EpochSigner;
use crate::wire::request_facts::{VERSION, Version};

/// A version that blocks have ruled out for longer than any request stays open no longer links its coins.
const FORGOTTEN_AFTER_BLOCKS: i64 = 288;

/// A known transaction, compared with the one in question.
#[derive(Debug, Clone)]
struct Known {
    inputs: Vec<OutPoint>,
    is_loose: bool,
    shares_recipient: bool,
    /// Its confirmations, or minus those of the transaction that has ruled it out.
    depth: i64,
}

struct Sources<'a> {
    node: &'a dyn Node,
    signer: &'a EpochSigner,
    request: Option<&'a [u8; 32]>,
    recipients: &'a [(ScriptBuf, Amount)],
    approved: Vec<Published<Version>>,
}

impl<'a> Sources<'a> {
    fn new(node: &'a dyn Node, signer: &'a EpochSigner, request: Option<&'a [u8; 32]>, version: &'a Version) -> Self {
        let mut approved = read(signer, VERSION, None);
        let suspended = signer.suspended();
        approved.retain(|entry| Some(&entry.id) != request && !suspended.contains(&entry.author));
        Self { node, signer, request, recipients: &version.recipients, approved }
    }

    /// The known transactions that spend any of these coins.
    fn spending(&self, coins: &BTreeSet<OutPoint>) -> Vec<Known> {
        let in_ledger = |coins: &[OutPoint]| self.node.spenders(self.signer.wallet(), coins);
        let invoice = Invoice::paid(self.recipients, None);
        // A replacement may change amounts, so any common recipient counts.
        let overlaps = |other: Invoice| invoice.compare(&other).likeness != Likeness::Different;

        // A confirmed spender of one of its coins rules such a version out. If that is the version itself, the ledger lists it too.
        let unsent = |inputs: &[OutPoint], is_loose, shares_recipient| {
            let deepest_spender = in_ledger(inputs).iter().map(|(_, depth)| *depth).fold(0, i64::max);
            let depth = -deepest_spender;
            Known { inputs: inputs.to_vec(), is_loose, shares_recipient, depth }
        };

        let mut found = Vec::new();
        for (tx, depth) in in_ledger(&Vec::from_iter(coins.iter().copied())) {
            found.push(Known {
                inputs: tx.input.iter().map(|input| input.previous_output).collect(),
                is_loose: false,
                shares_recipient: overlaps(Invoice::of_outputs(&tx.output, None, |_| false)),
                depth,
            });
        }
        for signed in self.signer.enforcer().signed_spends(coins, self.request) {
            found.push(unsent(&signed.inputs, signed.is_loose, signed.pays(self.recipients)));
        }
        for Version { inputs, recipients, is_loose } in self.approved.iter().map(|entry| &entry.value) {
            if inputs.iter().any(|coin| coins.contains(coin)) {
                found.push(unsent(inputs, *is_loose, overlaps(Invoice::paid(recipients, None))));
            }
        }
        found
    }
}

/// Whether a transaction overlaps a known payment to one of its recipients, and could confirm beside a version of that payment.
pub fn may_pay_twice(node: &dyn Node, signer: &EpochSigner, request: Option<&[u8; 32]>, version: &Version) -> bool {
    let sources = Sources::new(node, signer, request, version);
    escapes_a_version(version, |coins| sources.spending(coins))
}

/// Whether a known transaction spends one of the coins of this request's transaction.
pub fn is_replacement(node: &dyn Node, signer: &EpochSigner, request: &[u8; 32], version: &Version) -> bool {
    let coins = version.inputs.iter().copied().collect();
    !Sources::new(node, signer, Some(request), version).spending(&coins).is_empty()
}

/// Follows shared coins from `version`, and tells whether any version that it reaches could confirm beside it.
fn escapes_a_version(version: &Version, spending: impl Fn(&BTreeSet<OutPoint>) -> Vec<Known>) -> bool {
    let own_coins: BTreeSet<OutPoint> = version.inputs.iter().copied().collect();
    let is_cancellation = version.recipients.is_empty();

    let mut seen = own_coins.clone();
    let mut to_visit = own_coins.clone();
    while !to_visit.is_empty() {
        let spenders = spending(&std::mem::take(&mut to_visit));
        for other in spenders.iter().filter(|other| other.depth > -FORGOTTEN_AFTER_BLOCKS) {
            // Others can change a loose transaction, so a common coin then proves no conflict.
            let are_fixed = !version.is_loose && !other.is_loose;
            let conflicts = are_fixed && other.inputs.iter().any(|coin| own_coins.contains(coin));

            // A cancellation must stop every version that has not confirmed. A payment must exclude each one that pays one of
            // its recipients and is not ruled out.
            let must_conflict =
                if is_cancellation { other.depth == 0 } else { other.shares_recipient && other.depth >= 0 };
            if must_conflict && !conflicts {
                return true;
            }

            to_visit.extend(other.inputs.iter().filter(|coin| seen.insert(**coin)));
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coins(names: &str) -> Vec<OutPoint> {
        names.bytes().map(|name| OutPoint { vout: name.into(), ..OutPoint::null() }).collect()
    }

    fn live(names: &str) -> Known {
        Known { inputs: coins(names), is_loose: false, shares_recipient: true, depth: 0 }
    }

    #[test]
    fn a_replacement_must_conflict_with_every_version_that_can_pay() {
        let at = |depth, names| Known { depth, ..live(names) };
        for (inputs, is_loose, known, expected) in [
            ("b", false, vec![live("a")], false),
            ("ac", false, vec![live("a"), live("ab")], false),
            ("b", false, vec![live("a"), live("ab")], true),
            ("b", false, vec![at(-1, "a"), live("ab")], false),
            ("b", false, vec![Known { shares_recipient: false, ..live("a") }, live("ab")], false),
            ("c", false, vec![live("a"), Known { shares_recipient: false, ..live("ab") }, live("bc")], true),
            ("b", false, vec![at(287, "a"), at(-287, "ab")], true),
            ("b", false, vec![at(288, "a"), at(-288, "ab")], false),
            ("ab", true, vec![live("a")], true),
            ("a", false, vec![Known { is_loose: true, ..live("ab") }], true),
        ] {
            let version = Version { inputs: coins(inputs), recipients: vec![Default::default()], is_loose };
            let spending = |coins: &BTreeSet<OutPoint>| {
                known.iter().filter(|other| other.inputs.iter().any(|coin| coins.contains(coin))).cloned().collect()
            };
            assert_eq!(escapes_a_version(&version, spending), expected, "{inputs} {known:?}");
        }
    }

    #[test]
    fn a_cancellation_must_conflict_with_every_unconfirmed_version() {
        let cancellation = Version { inputs: coins("b"), recipients: Vec::new(), is_loose: false };
        for depth in [-1, 0, 1] {
            let known = vec![live("ab"), Known { shares_recipient: false, depth, ..live("a") }];
            assert_eq!(escapes_a_version(&cancellation, |_| known.clone()), depth == 0);
        }
    }
}
