//! Addresses of a member at which another node answers.
//!
//! A dial tries all addresses at once and ends with the first handshake, whoever made it. A member's loopback or private
//! address may lead to a node close by, even this one, which would then win every time.

use libp2p::{Multiaddr, PeerId};

use super::address::without_peer;

/// The addresses that led to another node since the last attempt ended, each with that node.
#[derive(Debug, Default)]
pub(super) struct WrongAddresses(Vec<(Multiaddr, PeerId)>);

impl WrongAddresses {
    fn contains(&self, address: &Multiaddr) -> bool {
        self.0.iter().any(|(wrong, _)| wrong == address)
    }

    /// Returns whether it is worth dialing the rest of `known` at once.
    pub(super) fn add(&mut self, address: &Multiaddr, answered: PeerId, known: &[Multiaddr]) -> bool {
        let address = without_peer(address.clone());
        if self.contains(&address) {
            return false;
        }
        self.0.push((address, answered));
        known.iter().any(|address| !self.contains(address))
    }

    /// Starts afresh. Returns the first other node that answered.
    pub(super) fn clear(&mut self) -> Option<PeerId> {
        self.0.drain(..).next().map(|(_, answered)| answered)
    }

    /// `known` without these addresses and this node's own, unless nothing would be left.
    pub(super) fn others(&self, known: Vec<Multiaddr>, own: &[Multiaddr]) -> Vec<Multiaddr> {
        let others: Vec<_> =
            known.iter().filter(|address| !self.contains(address) && !own.contains(address)).cloned().collect();
        if others.is_empty() { known } else { others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_address_is_skipped_until_the_attempt_ends() {
        let known = [1, 2, 3].map(|port| format!("/ip4/127.0.0.1/tcp/{port}").parse::<Multiaddr>().unwrap());
        let (own, stranger, mut wrong) = (&known[..1], PeerId::random(), WrongAddresses::default());
        assert_eq!(wrong.others(own.to_vec(), own), own);
        assert!(wrong.add(&known[1].clone().with_p2p(PeerId::random()).unwrap(), stranger, &known));
        assert!(!wrong.add(&known[1], stranger, &known));
        assert_eq!(wrong.others(known.to_vec(), own), known[2..]);
        assert_eq!(wrong.clear(), Some(stranger));
        assert_eq!(wrong.others(known.to_vec(), own), known[1..]);
    }
}
