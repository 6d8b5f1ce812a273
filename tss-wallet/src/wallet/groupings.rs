//! The scripts that past transactions show to have one owner.
//!
//! Scripts are one group when they were spent from together, or when one took the change of the others. Source: Core's
//! `GetAddressGroupings`.

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::{Script, ScriptBuf};

/// Disjoint sets of the wallet's scripts.
#[derive(Debug, Default)]
pub struct Groupings {
    group_of: BTreeMap<ScriptBuf, usize>,
    groups: BTreeMap<usize, BTreeSet<ScriptBuf>>,
    next: usize,
}

/// An output that pays the wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnOutput<'a> {
    pub script: &'a Script,
    pub is_change: bool,
}

impl Groupings {
    /// Takes in one transaction: the wallet's scripts that it spends from, and its outputs that pay the wallet.
    pub fn add_transaction(&mut self, mut spent: BTreeSet<ScriptBuf>, outputs: &[OwnOutput<'_>]) {
        if !spent.is_empty() {
            spent.extend(outputs.iter().filter(|output| output.is_change).map(|output| output.script.to_owned()));
            self.join(spent);
        }
        for output in outputs {
            self.join(BTreeSet::from([output.script.to_owned()]));
        }
    }

    /// The groups, in the order of their latest use.
    pub fn into_groups(self) -> impl Iterator<Item = BTreeSet<ScriptBuf>> {
        self.groups.into_values()
    }

    /// These scripts, and all that are in a group with one of them, are one group.
    fn join(&mut self, scripts: BTreeSet<ScriptBuf>) {
        let touched: BTreeSet<usize> = scripts.iter().filter_map(|script| self.group_of.get(script).copied()).collect();
        let mut merged = scripts;
        for group in touched {
            merged.append(&mut self.groups.remove(&group).unwrap_or_default());
        }
        let id = self.next;
        self.next += 1;
        for script in &merged {
            self.group_of.insert(script.clone(), id);
        }
        self.groups.insert(id, merged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups after transactions given as (spent, change, received), with one letter for each script.
    fn groups(transactions: &[(&str, &str, &str)]) -> Vec<String> {
        fn outputs(letters: &str, is_change: bool) -> impl Iterator<Item = OwnOutput<'_>> {
            letters.as_bytes().chunks(1).map(move |letter| OwnOutput { script: Script::from_bytes(letter), is_change })
        }
        let mut groupings = Groupings::default();
        for (spent, change, received) in transactions {
            let own: Vec<_> = outputs(change, true).chain(outputs(received, false)).collect();
            groupings.add_transaction(spent.bytes().map(|letter| vec![letter].into()).collect(), &own);
        }
        let letters =
            |group: BTreeSet<ScriptBuf>| group.iter().map(|script| char::from(script.as_bytes()[0])).collect();
        groupings.into_groups().map(letters).collect()
    }

    #[test]
    fn a_deposit_joins_nothing() {
        assert_eq!(groups(&[("", "a", "bc")]), ["a", "b", "c"]);
    }

    #[test]
    fn inputs_join_their_change_and_no_other_output() {
        assert_eq!(groups(&[("ab", "c", "d")]), ["abc", "d"]);
    }

    #[test]
    fn a_common_spend_merges_whole_groups() {
        assert_eq!(groups(&[("a", "b", ""), ("c", "d", ""), ("", "", "e"), ("bd", "", "")]), ["e", "abcd"]);
    }
}
