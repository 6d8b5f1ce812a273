//! Phases 1 to 3 of the DKLs23 library over a list of items, spread over the cores.
//!
//! All keys of a wallet share a pair's long-lived state. A child differs in share, public key and chain code, which go into a
//! working copy of the party for each call. The library erases that copy, and what it keeps between phases, on drop.
//!
//! A batch gets one verdict, after an amount of work that does not depend on which item failed a check. Phase 2 tests the
//! pair's OT secret, so [`Decoy`] work evens out a failure. Phase 3 tests per-item values and runs every item.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use dkls23_secp256k1::protocols::derivation::DerivData;
use dkls23_secp256k1::protocols::signing::{SignData, TransmitPhase1to2, TransmitPhase2to3};
use dkls23_secp256k1::protocols::{PartiesMessage, PartyIndex as DklsIndex};
use k256::elliptic_curve::group::GroupEncoding;
use k256::{AffinePoint, ProjectivePoint, Secp256k1};
use secp256k1::PublicKey;
use zeroize::Zeroizing;

use super::decoy::Decoy;
use super::item::{Item, Kept1, Kept2, encode_each, phase2_of, run_as_child};
use super::messages::{Encoded, PHASE1_BYTES, by_item, decode, join};
use super::shares::Partial;
use crate::ids::PartyIndex;
use crate::keys::{DklsParty, KeyShare};
use crate::sign::error::Stop;
use crate::sign::parallel::{self, Cost};
use crate::sign::{PerPeer, Received, SignError, Task, Verdict};

/// Items whose OT checks run side by side. No check runs after a group with a failure. The size is fixed, so that the
/// verdict does not depend on the number of cores.
const CHECK_GROUP: usize = 16;

/// The secrets of each item between two phases. The next phase consumes them.
pub struct Kept<T>(Vec<T>);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Clone for Kept<T> {
    fn clone(&self) -> Self {
        Self(postcard::from_bytes(&postcard::to_allocvec(&self.0).unwrap()).unwrap())
    }
}

/// This member's DKLs23 state with the other signers of a session.
#[cfg_attr(test, derive(Clone))]
pub struct Signer {
    peers: BTreeSet<PartyIndex>,
    counterparties: Vec<DklsIndex>,
    party: Box<DklsParty>,
}

impl Signer {
    pub fn new(share: &KeyShare, peers: &BTreeSet<PartyIndex>) -> Result<Self, SignError> {
        let index = |peer: &PartyIndex| DklsIndex::new(peer.get()).map_err(|error| SignError::own(&error.to_string()));
        let counterparties = peers.iter().map(index).collect::<Result<Vec<_>, _>>()?;
        let mut party = Box::new(share.dkls().clone());
        party.mul_senders.retain(|index, _| counterparties.contains(index));
        party.mul_receivers.retain(|index, _| counterparties.contains(index));
        Ok(Self { peers: peers.clone(), counterparties, party })
    }

    pub fn peers(&self) -> &BTreeSet<PartyIndex> {
        &self.peers
    }

    pub fn item(&self, share: &KeyShare, task: &Task, binding: &[u8; 32]) -> Result<Item, SignError> {
        let unusable = || SignError::own("a child key cannot be made");
        let secret = task.child.secret_share(share).ok_or_else(SignError::no_share)?;
        let derived = DerivData {
            depth: task.child.depth,
            child_number: task.child.child_number,
            parent_fingerprint: task.child.parent_fingerprint,
            poly_point: *secret,
            pk: crate::keys::affine(&task.child.public_key).ok_or_else(unusable)?,
            chain_code: task.child.chain_code,
        };
        let counterparties = self.counterparties.clone();
        let data = SignData { sign_id: Vec::new(), counterparties, message_hash: task.item.message };
        let mut item = Item { position: task.position, public_key: task.child.public_key, data, derived };
        item.bind(binding, 0);
        Ok(item)
    }

    /// Draws the nonces, commits to them and starts the multiplications.
    pub fn phase1(&self, items: &[Item]) -> Result<(Kept<Kept1>, PerPeer), SignError> {
        let outputs = parallel::try_map(Cost::ObliviousTransfer, items, |item| {
            let (unique, keep, transmit) = run_as_child(&self.party, item, DklsParty::sign_phase1)?;
            Ok(((unique, keep), encode_each(&transmit, PHASE1_BYTES, |message| &message.parties)?))
        });
        outputs.and_then(collect_outputs)
    }

    /// Checks the peers' OT extensions against the pair secrets, and answers their multiplications.
    pub fn phase2(
        &self,
        items: &[Item],
        kept: Kept<Kept1>,
        received: &Received<'_>,
    ) -> Result<(Kept<Kept2>, PerPeer), Stop> {
        let entries = by_item(items.len(), received)?;
        let decoy = LazyLock::new(|| Decoy::new(&self.party, items.first()?));
        let mut jobs = items.iter().zip(kept.0).zip(entries);
        let mut outputs = Vec::with_capacity(items.len());
        while jobs.len() > 0 {
            let group = jobs.by_ref().take(CHECK_GROUP);
            let results = parallel::map(Cost::ObliviousTransfer, group, |((item, kept), entries)| {
                let messages = decode(&entries, |one: &TransmitPhase1to2, from| self.is_routed(&one.parties, from));
                let result = messages.and_then(|messages| phase2_of(&self.party, item, kept, &messages));
                if result.is_err() {
                    decoy.iter().for_each(Decoy::pass);
                }
                result
            });
            let failed_checks = results.iter().filter(|result| result.as_ref().is_err_and(is_ban)).count();
            // Whichever checks failed, the batch costs one passing check for each item and a fixed number of failing ones.
            if failed_checks > 0
                && let Some(decoy) = &*decoy
            {
                let missing_failures = CHECK_GROUP.min(items.len()) + 1 - failed_checks;
                parallel::map(Cost::ObliviousTransfer, 0..missing_failures, |_| decoy.fail());
                while jobs.len() > 0 {
                    parallel::map(Cost::ObliviousTransfer, jobs.by_ref().take(CHECK_GROUP), |_| decoy.pass());
                }
            }
            outputs.extend(one_verdict(results)?);
        }
        Ok(collect_outputs(outputs)?)
    }

    /// Checks the multiplications, and computes R and this member's share of each signature.
    pub fn phase3(&self, items: &[Item], kept: Kept<Kept2>, received: &Received<'_>) -> Result<Vec<Partial>, Stop> {
        let is_valid = |message: &TransmitPhase2to3<Secp256k1>, from| {
            let points = [message.instance_point, message.public_share, message.gamma_u, message.gamma_v];
            self.is_routed(&message.parties, from) && !points.contains(&AffinePoint::IDENTITY)
        };
        let jobs = items.iter().zip(kept.0).zip(by_item(items.len(), received)?);
        one_verdict(parallel::map(Cost::ObliviousTransfer, jobs, |((item, (unique, keep)), entries)| {
            let messages = decode(&entries, is_valid)?;
            let mask = Zeroizing::new(unique.inversion_mask);
            let own_point = ProjectivePoint::from(unique.instance_point);
            let (_, share) =
                run_as_child(&self.party, item, |party, data| party.sign_phase3(data, unique, keep, &messages))?;
            // The library returns only the x coordinate of R, the sum of the points that it has just checked.
            let point = messages.iter().fold(own_point, |sum, message| sum + message.instance_point);
            let point = PublicKey::from_slice(&point.to_affine().to_bytes()).map_err(|_| SignError::InvalidResult)?;
            Ok(Partial { point, share, mask })
        }))
    }

    fn is_routed(&self, parties: &PartiesMessage, from: PartyIndex) -> bool {
        parties.sender.as_u8() == from.get() && parties.receiver == self.party.party_index
    }
}

fn collect_outputs<T>(outputs: Vec<(T, Encoded)>) -> Result<(Kept<T>, PerPeer), SignError> {
    let (kept, messages): (Vec<T>, Vec<Encoded>) = outputs.into_iter().unzip();
    Ok((Kept(kept), join(messages)?))
}

/// All outputs, or the first error. A ban outranks other errors, so that a harmless one cannot hide a failed check.
fn one_verdict<T>(results: Vec<Result<T, SignError>>) -> Result<Vec<T>, Stop> {
    let bans: Vec<&SignError> =
        results.iter().filter_map(|result| result.as_ref().err()).filter(|error| is_ban(error)).collect();
    match bans.first() {
        Some(&first) => Err(Stop { error: first.clone(), bans: bans.iter().filter_map(|ban| ban.culprit()).collect() }),
        None => Ok(results.into_iter().collect::<Result<_, _>>()?),
    }
}

fn is_ban(error: &SignError) -> bool {
    error.verdict() == Verdict::Ban
}
