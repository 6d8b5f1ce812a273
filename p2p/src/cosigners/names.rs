//! The names that one node knows for itself and its co-signers, and their use in text for operators (ADR 26).
//!
//! Protocols, stored rows and hashes use peer IDs only. Names replace them where text leaves the node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bitcoin::hex::DisplayHex;
use libp2p::PeerId;

use super::identity::{fingerprint, public_key_of};
use super::name::Name;

/// Follows the name of a member that another has replaced.
const OLD: &str = " (old)";
/// Two groups of the fingerprint.
const SHORT_FINGERPRINT_CHARS: usize = 9;

/// What a text stands for where a peer ID is expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lookup {
    Member(PeerId),
    /// Only this co-signer itself says that it has the name.
    Announced(PeerId),
    Unknown,
}

#[derive(Debug, Default)]
struct Table {
    own: Option<(PeerId, Name)>,
    /// From setup codes, oldest first. Of several members with one name, the last holds it and the others are old.
    entered: Vec<(PeerId, Name)>,
    /// From hellos, oldest first.
    announced: Vec<(PeerId, Name)>,
}

impl Table {
    /// The names that the operator chose, the holder of a name first.
    fn chosen(&self) -> impl Iterator<Item = &(PeerId, Name)> {
        self.own.iter().chain(self.entered.iter().rev())
    }

    fn holder(&self, name: &str) -> Option<PeerId> {
        self.chosen().find(|(_, known)| known.matches(name)).map(|(peer, _)| *peer)
    }

    fn label(&self, peer: &PeerId) -> Option<String> {
        if let Some((_, name)) = self.chosen().find(|(known, _)| known == peer) {
            let mark = if self.holder(name.as_str()) == Some(*peer) { "" } else { OLD };
            return Some(format!("{name}{mark}"));
        }
        let (_, name) = self.announced.iter().find(|(known, _)| known == peer)?;
        let (first, _) = self.chosen().chain(&self.announced).find(|(_, known)| known.matches(name.as_str()))?;
        (first == peer).then(|| name.to_string())
    }

    fn peers(&self) -> impl Iterator<Item = &PeerId> {
        self.chosen().chain(&self.announced).map(|(peer, _)| peer)
    }
}

/// One node's table of names. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Names(Arc<Mutex<Table>>);

impl Names {
    fn table(&self) -> MutexGuard<'_, Table> {
        // Nothing is logged under this lock, because the log reads the table.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn own(&self) -> Option<Name> {
        self.table().own.clone().map(|(_, name)| name)
    }

    pub fn set_own(&self, me: PeerId, name: Name) {
        self.table().own = Some((me, name));
    }

    /// The name from a co-signer's setup code.
    pub fn entered(&self, peer: &PeerId) -> Option<Name> {
        self.table().entered.iter().find(|(known, _)| known == peer).map(|(_, name)| name.clone())
    }

    /// Records the name in a setup code, or that it has none. A co-signer that had the name becomes old.
    pub fn enter(&self, peer: PeerId, name: Option<Name>) {
        let mut table = self.table();
        table.entered.retain(|(known, _)| *known != peer);
        table.entered.extend(name.map(|name| (peer, name)));
    }

    /// Records the name in a member's hello.
    pub(crate) fn announce(&self, peer: PeerId, name: Option<Name>) {
        let mut table = self.table();
        table.announced.retain(|(known, old)| *known != peer || Some(old) == name.as_ref());
        if !table.announced.iter().any(|(known, _)| *known == peer) {
            table.announced.extend(name.map(|name| (peer, name)));
        }
    }

    /// Forgets a co-signer. If it had replaced another, that one gets the name back.
    pub fn forget(&self, peer: &PeerId) {
        self.enter(*peer, None);
        self.announce(*peer, None);
    }

    /// This node or the co-signer to which the operator gave the name.
    pub fn holder(&self, name: &Name) -> Option<PeerId> {
        self.table().holder(name.as_str())
    }

    /// `alice`, or `alice (old)` for a member that was replaced.
    pub fn label(&self, peer: &PeerId) -> Option<String> {
        self.table().label(peer)
    }

    /// Finds a member by its label.
    pub fn lookup(&self, text: &str) -> Lookup {
        let table = self.table();
        if let Some(name) = text.trim().strip_suffix(OLD) {
            let old: Vec<_> = table.chosen().filter(|(_, known)| known.matches(name)).skip(1).collect();
            return if let [(peer, _)] = old[..] { Lookup::Member(*peer) } else { Lookup::Unknown };
        }
        let announced = || table.announced.iter().find(|(_, name)| name.matches(text));
        match table.holder(text) {
            Some(peer) => Lookup::Member(peer),
            None => announced().map_or(Lookup::Unknown, |(peer, _)| Lookup::Announced(*peer)),
        }
    }

    /// Replaces the peer ID or hex key of each named member by `alice (1a2b 3c4d)`. An ID that is quoted, or is part of
    /// an address or a path, stays: it repeats what the operator typed, or is meant to be copied.
    pub fn describe(&self, text: &str) -> String {
        let table = self.table();
        let mut text = text.to_owned();
        for peer in table.peers() {
            let Some(key) = public_key_of(peer) else { continue };
            for id in [peer.to_string(), key.to_lower_hex_string()] {
                if text.contains(&id)
                    && let Some(label) = table.label(peer)
                {
                    let short: String = fingerprint(key).chars().take(SHORT_FINGERPRINT_CHARS).collect();
                    text = replace_word(&text, &id, &format!("{label} ({short})"));
                }
            }
        }
        text
    }
}

fn replace_word(text: &str, word: &str, replacement: &str) -> String {
    let joins = |character: char| character.is_ascii_alphanumeric() || matches!(character, '/' | '@');
    let (mut out, mut copied) = (String::new(), 0);
    for (start, _) in text.match_indices(word) {
        let end = start + word.len();
        let is_literal = text[..start].ends_with(|character| joins(character) || matches!(character, '.' | '"' | '\''));
        if !is_literal && !text[end..].starts_with(joins) {
            out.extend([&text[copied..start], replacement]);
            copied = end;
        }
    }
    out + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cosigners::Identity;

    fn peers<const N: usize>() -> [PeerId; N] {
        std::array::from_fn(|index| Identity::from_seed([index as u8; 32]).peer_id())
    }

    fn name(text: &str) -> Option<Name> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn a_replaced_member_is_old_until_its_successor_is_removed() {
        let (names, [old, new]) = (Names::default(), peers());
        names.enter(old, name("carol"));
        names.enter(new, name("Carol"));
        assert_eq!([old, new].map(|peer| names.label(&peer).unwrap()), ["carol (old)", "Carol"]);
        assert_eq!(["carol (old)", "CAROL"].map(|text| names.lookup(text)), [old, new].map(Lookup::Member));
        names.forget(&new);
        assert_eq!(names.label(&old).unwrap(), "carol");
        assert_eq!(names.lookup("carol (old)"), Lookup::Unknown);
    }

    #[test]
    fn an_announced_name_yields_to_all_others_and_selects_nobody() {
        let (names, [me, first, second, coded]) = (Names::default(), peers());
        names.set_own(me, name("alice").unwrap());
        names.announce(first, name("Alice"));
        assert_eq!(names.label(&first), None);
        for peer in [first, second, first] {
            names.announce(peer, name("bob"));
        }
        assert_eq!([first, second].map(|peer| names.label(&peer)), [Some("bob".to_owned()), None]);
        assert_eq!(names.lookup("bob"), Lookup::Announced(first));
        names.enter(coded, name("bob"));
        names.announce(coded, name("mallory"));
        assert_eq!([first, coded].map(|peer| names.label(&peer)), [None, Some("bob".to_owned())]);
    }

    #[test]
    fn only_free_standing_ids_of_named_members_are_replaced() {
        let (names, [bob, unnamed]) = (Names::default(), peers());
        names.enter(bob, name("bob"));
        let key = public_key_of(&bob).unwrap();
        let shown = format!("bob ({})", &fingerprint(key)[..9]);
        assert_eq!(
            names.describe(&format!("{bob}, {unnamed} peer={bob}. from={}", key.as_hex())),
            format!("{shown}, {unnamed} peer={shown}. from={shown}")
        );
        let literal = format!("'{bob}' \"{bob}\" {bob}@host /p2p/{bob} identity.{bob} {bob}x");
        assert_eq!(names.describe(&literal), literal);
    }
}
