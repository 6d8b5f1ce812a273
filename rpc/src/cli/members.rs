//! How members are named on the terminal.

use keyless_api::members::{Cosigner, OwnInfo};

use super::CliError;
use super::node::Node;

/// The end of a peer ID tells it from the others as well as the whole does.
const SHORT_ID: usize = 8;
/// The first two of a fingerprint's four groups.
const SHORT_FINGERPRINT: usize = 9;

/// This node and its co-signers, as `getcosignerinfo` and `enumeratecosigners` describe them.
#[derive(Default)]
pub struct Members {
    pub own: OwnInfo,
    pub others: Vec<Cosigner>,
}

impl Members {
    pub fn load(node: &Node<'_>) -> Result<Self, CliError> {
        Ok(Self { own: node.own()?, others: node.read("enumeratecosigners")? })
    }

    pub fn other(&self, peer_id: &str) -> Option<&Cosigner> {
        self.others.iter().find(|peer| peer.peerid == peer_id)
    }

    pub fn is_own(&self, peer_id: &str) -> bool {
        self.own.peerid == peer_id
    }

    /// A member's name, if it has one, and its fingerprint.
    fn find(&self, peer_id: &str) -> Option<(Option<&str>, &str)> {
        if self.is_own(peer_id) {
            return Some((self.own.name.as_deref(), &self.own.fingerprint));
        }
        self.other(peer_id).map(|peer| (peer.name.as_deref(), peer.fingerprint.as_str()))
    }

    /// The name with a short fingerprint, if the member has a name.
    pub fn named(&self, peer_id: &str) -> Option<String> {
        let (name, fingerprint) = self.find(peer_id)?;
        Some(format!("{} ({fingerprint:.SHORT_FINGERPRINT$})", name?))
    }

    /// The name, or else the end of the peer ID.
    pub fn short(&self, peer_id: &str) -> String {
        self.named(peer_id).unwrap_or_else(|| {
            let end = peer_id.get(peer_id.len().saturating_sub(SHORT_ID)..);
            end.map_or_else(|| peer_id.to_owned(), |end| format!("…{end}"))
        })
    }

    /// All that identifies a member, for a decision whether to trust it.
    pub fn full(&self, peer_id: &str) -> String {
        let Some((name, fingerprint)) = self.find(peer_id) else { return peer_id.to_owned() };
        with_fingerprint(name, peer_id, fingerprint)
    }

    /// The short names of these members.
    pub fn list(&self, peer_ids: &[String]) -> String {
        peer_ids.iter().map(|id| self.short(id)).collect::<Vec<_>>().join(", ")
    }
}

/// A member's name, or its peer ID, with its whole fingerprint.
pub fn with_fingerprint(name: Option<&str>, peer_id: &str, fingerprint: &str) -> String {
    format!("{}, fingerprint {fingerprint}", name.unwrap_or(peer_id))
}
