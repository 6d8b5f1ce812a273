//! How members are named on the terminal.

use super::CliError;
use super::node::{Node, items, text};
use crate::json::Value;

/// The end of a peer ID tells it from the others as well as the whole does.
const SHORT_ID: usize = 8;
/// The first two of a fingerprint's four groups.
const SHORT_FINGERPRINT: usize = 9;

/// This node and its co-signers, as `getcosignerinfo` and `enumeratecosigners` describe them.
#[derive(Default)]
pub struct Members {
    pub own: Value,
    pub others: Vec<Value>,
}

impl Members {
    pub fn load(node: &Node<'_>) -> Result<Self, CliError> {
        Ok(Self { own: node.get("getcosignerinfo")?, others: items(&node.get("enumeratecosigners")?).to_vec() })
    }

    pub fn other(&self, peer_id: &str) -> Option<&Value> {
        self.others.iter().find(|peer| text(peer, "peerid") == peer_id)
    }

    pub fn is_own(&self, peer_id: &str) -> bool {
        text(&self.own, "peerid") == peer_id
    }

    fn find(&self, peer_id: &str) -> Option<&Value> {
        if self.is_own(peer_id) { Some(&self.own) } else { self.other(peer_id) }
    }

    /// The name with a short fingerprint, if the member has a name.
    pub fn named(&self, peer_id: &str) -> Option<String> {
        let member = self.find(peer_id)?;
        let fingerprint: String = text(member, "fingerprint").chars().take(SHORT_FINGERPRINT).collect();
        Some(format!("{} ({fingerprint})", member.member("name").as_str()?))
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
        self.find(peer_id).map_or_else(|| peer_id.to_owned(), with_fingerprint)
    }

    /// The short names of an array of peer IDs.
    pub fn list(&self, peer_ids: &Value) -> String {
        items(peer_ids).iter().map(|id| self.short(id.val_str())).collect::<Vec<_>>().join(", ")
    }
}

/// A member's name, or its peer ID, with its whole fingerprint.
pub fn with_fingerprint(member: &Value) -> String {
    let name = member.member("name").as_str().unwrap_or_else(|| text(member, "peerid"));
    format!("{name}, fingerprint {}", text(member, "fingerprint"))
}
