//! The messages of a ceremony that deals shares again.
//!
//! The private message of rounds 1 and 3 is an `Option<PairMessage>`, present if both members will hold a share.

use serde::{Deserialize, Serialize};

use crate::dkg::wire::Dealt;
use crate::pair_setup::PairMessage;

/// To all: what is dealt is committed to before anyone opens.
#[derive(Serialize, Deserialize)]
pub(crate) struct Commit {
    /// Of a dealer.
    pub points: Option<[u8; 32]>,
}

/// f(1)·G … f(n)·G of a dealer's two polynomials.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Points {
    pub ecdsa: Vec<k256::PublicKey>,
    pub schnorr: Vec<k256::PublicKey>,
    pub salt: [u8; 32],
}

/// To all: the points of a dealer.
#[derive(Serialize, Deserialize)]
pub(crate) struct Open {
    pub points: Option<Points>,
}

/// A dealer's polynomials at the receiver's index.
#[derive(Serialize, Deserialize)]
pub(crate) struct Fragments {
    pub ecdsa: Vec<u8>,
    pub schnorr: Vec<u8>,
}

/// To one: fragments from a dealer to a holder, the set-up between two holders.
#[derive(Serialize, Deserialize)]
pub(crate) struct PrivateOpen {
    pub fragments: Option<Dealt>,
    pub pair: Option<PairMessage>,
}
