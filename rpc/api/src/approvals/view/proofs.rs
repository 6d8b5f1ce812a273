//! What an approver is told about a proof (BIP322), and about a transaction that only looks like one.

use bitcoin::Amount;

use super::{Level, Purpose};
use crate::approvals::Request;

impl Request {
    /// The amount of a proof of funds. `None` for any other request.
    pub fn proven_funds(&self) -> Option<Amount> {
        self.proven.filter(|amount| *amount > Amount::ZERO)
    }
}

pub(super) fn purpose_of_text(request: &Request) -> Purpose {
    match request.proven {
        None => Purpose::Message,
        Some(Amount::ZERO) => Purpose::AddressProof,
        Some(_) => Purpose::FundsProof,
    }
}

pub(super) fn banner(request: &Request, purpose: Purpose) -> Option<(Level, &'static str)> {
    match purpose {
        _ if request.foreign_address => Some((
            Level::Caution,
            "The address is not this wallet's own, but has one of its keys. Others may control it alone, and any proven \
             coins may be theirs. The signature vouches for the text, and moves no coin.",
        )),
        Purpose::AddressProof => {
            Some((Level::Information, "This signs the text in the name of the address. It moves no coin."))
        }
        Purpose::FundsProof => Some((
            Level::Information,
            "This signs the text in the name of the address. It moves no coin, but reveals the proven coins to whoever \
             gets the proof.",
        )),
        _ => request.unknown_text.then_some((
            Level::Caution,
            "This has the form of a proof or a signet block, and this node was not given its text. The signature could \
             vouch for any statement.",
        )),
    }
}
