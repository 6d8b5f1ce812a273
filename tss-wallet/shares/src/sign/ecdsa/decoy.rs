//! Decoy work that hides which items of a batch failed their OT consistency check.
//!
//! Whether a forged message passes the check depends on the pair's OT secret. A failing check is faster than a passing
//! one, and the items after a failure must not be checked at all, since each would be another guess at the secret. The
//! response time would so reveal the position and the number of the failures. A decoy runs the same library code on public
//! OT state, with messages made here, and its results are discarded.

use std::hint::black_box;

use dkls23_secp256k1::protocols::PartyIndex as DklsIndex;
use dkls23_secp256k1::protocols::signing::{KeepPhase1to2, SignData, TransmitPhase1to2, UniqueKeep1to2};

use super::item::{Item, Kept1, phase2_of, run_as_child};
use super::messages::{Encoded, PHASE1_BYTES, decode, encode};
use crate::ids::PartyIndex;
use crate::keys::DklsParty;

/// The inputs of a phase 2 that tests no secret.
pub(super) struct Decoy<'a> {
    party: DklsParty,
    item: &'a Item,
    kept: Kept1,
    passing: Encoded,
    failing: Encoded,
}

impl<'a> Decoy<'a> {
    /// `None` if the library rejects the decoy. The caller must report its verdict all the same.
    pub fn new(party: &DklsParty, item: &'a Item) -> Option<Self> {
        let me = party.party_index;
        let signers: Vec<DklsIndex> = item.data.counterparties.iter().copied().chain([me]).collect();
        let mut party = without_ot_secrets(party, &signers)?;
        let passing = item.data.counterparties.iter().map(|peer| {
            party.party_index = *peer;
            first_message(&party, item, &signers, me)
        });
        let passing = passing.collect::<Option<Vec<_>>>()?;
        party.party_index = me;
        party.mul_senders.remove(&me);
        party.mul_receivers.remove(&me);
        let (unique, keep, _) = run_as_child(&party, item, DklsParty::sign_phase1).ok()?;
        let mut failing = passing.clone();
        failing.first_mut()?.mul_transmit.verify_t.first_mut()?[0] ^= 1;
        Some(Self { party, item, kept: (unique, keep), passing: by_sender(&passing)?, failing: by_sender(&failing)? })
    }

    /// Spends the time of one item that passes.
    pub fn pass(&self) {
        self.run(&self.passing);
    }

    /// Spends the time of one item that fails.
    pub fn fail(&self) {
        self.run(&self.failing);
    }

    fn run(&self, messages: &Encoded) {
        let (unique, keep) = &self.kept;
        let UniqueKeep1to2 { instance_key, instance_point, inversion_mask, zeta } = *unique;
        let keep = keep.iter().map(|(peer, kept)| {
            (*peer, KeepPhase1to2 { salt: kept.salt.clone(), chi: kept.chi, mul_keep: kept.mul_keep.clone() })
        });
        let kept = (UniqueKeep1to2 { instance_key, instance_point, inversion_mask, zeta }, keep.collect());
        let messages = decode(&messages.iter().map(|(from, bytes)| (*from, &bytes[..])).collect(), |_, _| true);
        drop(black_box(messages.and_then(|messages| phase2_of(&self.party, self.item, kept, &messages))));
    }
}

fn by_sender(messages: &[TransmitPhase1to2]) -> Option<Encoded> {
    let encoded = messages.iter().map(|message| {
        Some((PartyIndex::new(message.parties.sender.as_u8()).ok()?, encode(message, PHASE1_BYTES).ok()?))
    });
    encoded.collect()
}

/// A party with the same all-zero OT state for every signer, so that it can play both ends of each pair.
fn without_ot_secrets(party: &DklsParty, signers: &[DklsIndex]) -> Option<DklsParty> {
    let mut sender = party.mul_senders.values().next()?.clone();
    sender.ote_sender.correlation.fill(false);
    sender.ote_sender.seeds.fill([0; 32]);
    let mut receiver = party.mul_receivers.values().next()?.clone();
    receiver.ote_receiver.seeds0.fill([0; 32]);
    receiver.ote_receiver.seeds1.fill([0; 32]);
    receiver.public_gadget.clone_from(&sender.public_gadget);

    let mut decoy = party.clone();
    decoy.mul_senders = signers.iter().map(|signer| (*signer, sender.clone())).collect();
    decoy.mul_receivers = signers.iter().map(|signer| (*signer, receiver.clone())).collect();
    Some(decoy)
}

fn first_message(from: &DklsParty, item: &Item, signers: &[DklsIndex], to: DklsIndex) -> Option<TransmitPhase1to2> {
    let counterparties = signers.iter().copied().filter(|signer| *signer != from.party_index).collect();
    let data = SignData { sign_id: item.data.sign_id.clone(), counterparties, message_hash: item.data.message_hash };
    let (_, _, messages) = run_as_child(from, item, |party, _| party.sign_phase1(&data)).ok()?;
    messages.into_iter().find(|message| message.parties.receiver == to)
}
