//! One item in the DKLs23 library: its child key, the call of a phase with that key, and the library's errors.

use std::collections::BTreeMap;

use dkls23_secp256k1::protocols::derivation::DerivData;
use dkls23_secp256k1::protocols::signing::{
    KeepPhase1to2, KeepPhase2to3, SignData, TransmitPhase1to2, UniqueKeep1to2, UniqueKeep2to3,
};
use dkls23_secp256k1::protocols::{Abort, AbortKind, AbortReason, PartiesMessage, PartyIndex as DklsIndex};
use k256::Secp256k1;
use secp256k1::PublicKey;
use serde::Serialize;

use super::messages::{Encoded, PHASE2_BYTES, encode};
use crate::entropy;
use crate::ids::{PartyIndex, tagged_hash};
use crate::keys::DklsParty;
use crate::sign::SignError;

pub type Kept1 = (UniqueKeep1to2<Secp256k1>, BTreeMap<DklsIndex, KeepPhase1to2<Secp256k1>>);
pub type Kept2 = (UniqueKeep2to3<Secp256k1>, BTreeMap<DklsIndex, KeepPhase2to3<Secp256k1>>);

/// One signature to make, with its child key.
#[derive(Clone)]
pub struct Item {
    pub position: usize,
    pub public_key: PublicKey,
    pub(super) data: SignData,
    pub(super) derived: DerivData<Secp256k1>,
}

impl Item {
    /// Gives the item the id of its `run`-th execution in the session, to which the library binds nonces and checks.
    pub fn bind(&mut self, binding: &[u8; 32], run: u8) {
        let position = self.position.to_be_bytes();
        self.data.sign_id = tagged_hash("keyless/signing/item", &[binding, &position, &[run]]).to_vec();
    }
}

/// Phase 2 of one item.
pub(super) fn phase2_of(
    party: &DklsParty,
    item: &Item,
    (unique, keep): Kept1,
    messages: &[TransmitPhase1to2],
) -> Result<(Kept2, Encoded), SignError> {
    let (unique, keep, transmit) =
        run_as_child(party, item, |party, data| party.sign_phase2(data, unique, keep, messages))?;
    Ok(((unique, keep), encode_each(&transmit, PHASE2_BYTES, |message| &message.parties)?))
}

/// Runs a library phase on the current thread, with a copy of `party` that holds the item's child key.
pub(super) fn run_as_child<T>(
    party: &DklsParty,
    item: &Item,
    phase: impl FnOnce(&DklsParty, &SignData) -> Result<T, Abort>,
) -> Result<T, SignError> {
    let mut child = party.clone();
    child.poly_point = item.derived.poly_point;
    child.pk = item.derived.pk;
    child.derivation_data = item.derived.clone();
    entropy::reseed().map_err(SignError::OwnState)?;
    let output = phase(&child, &item.data).map_err(|abort| sign_error(&abort))?;
    // The thread outlives the session, and its generator's key could reproduce the nonces.
    entropy::reseed().map_err(SignError::OwnState)?;
    Ok(output)
}

pub(super) fn encode_each<T: Serialize>(
    messages: &[T],
    bytes: usize,
    parties: impl Fn(&T) -> &PartiesMessage,
) -> Result<Encoded, SignError> {
    let one = |message| Ok((ours(parties(message).receiver).ok_or(SignError::InvalidResult)?, encode(message, bytes)?));
    messages.iter().map(one).collect()
}

fn ours(index: DklsIndex) -> Option<PartyIndex> {
    PartyIndex::new(index.as_u8()).ok()
}

fn sign_error(abort: &Abort) -> SignError {
    let what = abort.description();
    if let AbortKind::BanCounterparty(party) = abort.kind {
        return match ours(party) {
            Some(culprit) => SignError::Ban { culprit, what },
            None => SignError::OwnState(what),
        };
    }
    let named = match &abort.reason {
        AbortReason::CommitmentMismatch { counterparty }
        | AbortReason::TrivialInstancePoint { counterparty }
        | AbortReason::ProofVerificationFailed { counterparty } => ours(*counterparty),
        AbortReason::UnexpectedSender { sender } | AbortReason::DuplicateSender { sender } => ours(*sender),
        AbortReason::MissingMulState { .. } | AbortReason::InvalidLocalState { .. } => {
            return SignError::OwnState(what);
        }
        _ => None,
    };
    match named {
        Some(culprit) => SignError::InvalidShare { culprit, what },
        None => SignError::Unattributed(what),
    }
}
