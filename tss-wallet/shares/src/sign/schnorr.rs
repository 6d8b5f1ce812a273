//! The Schnorr part of a session: FROST in two rounds, all items side by side.
//!
//! Nonces are made for one session, held in a type that is moved into the one call that uses them, and never leave
//! memory. A share is sent together with a hash of the commitments it was made for, so that a member who sends
//! different commitments to different peers makes the session fail instead of making an honest member look guilty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zeroize::Zeroizing;

use super::error::Stop;
use super::frost::{self, Shares, Transcript};
use super::nonces::{self, COMMITMENT_BYTES, Commitment, Commitments, Nonce};
use super::scalar::{SHARE_BYTES, scalar_bytes};
use super::{Batch, PerPeer, Received, SignError, Step, Task};
use crate::ids::{PartyIndex, tagged_hash};
use crate::keys::KeyShare;

/// A hash of all commitments of a session, as one signer saw them.
pub(super) type View = [u8; 32];

/// The bytes of both rounds about `items` items, to one peer.
pub(super) fn bytes_per_peer(items: usize) -> usize {
    items * (COMMITMENT_BYTES + SHARE_BYTES) + size_of::<View>()
}

#[cfg_attr(test, derive(Clone))]
enum State {
    Committed(Vec<Nonce>),
    Signed { transcript: Transcript, own: Shares, view: View },
    Over,
}

/// All taproot items of one session.
#[cfg_attr(test, derive(Clone))]
pub(super) struct SchnorrBatch {
    share: Arc<KeyShare>,
    peers: BTreeSet<PartyIndex>,
    tasks: Vec<Task>,
    commitments: Vec<Commitment>,
    state: State,
}

impl SchnorrBatch {
    /// Draws the nonces, each hedged by [`frost::hedge`].
    pub fn new(
        share: &Arc<KeyShare>,
        peers: &BTreeSet<PartyIndex>,
        tasks: Vec<Task>,
        seed: &[u8; 32],
    ) -> Result<Self, SignError> {
        let mut hedges = Zeroizing::new(Vec::with_capacity(tasks.len()));
        for task in &tasks {
            hedges.push(*frost::hedge(share, task)?);
        }
        let nonces = nonces::generate("keyless/signing/frost-nonces", seed, &hedges);
        let nonces = nonces.ok_or_else(|| SignError::own("no nonces could be made"))?;
        let commitments = nonces.iter().map(|nonce| nonce.public).collect();
        Ok(Self { share: Arc::clone(share), peers: peers.clone(), tasks, commitments, state: State::Committed(nonces) })
    }

    fn sign(&mut self, nonces: Vec<Nonce>, received: &Received<'_>) -> Result<Step, SignError> {
        let mut all = Commitments::from([(self.share.me(), self.commitments.clone())]);
        for (&from, bytes) in received {
            let list = Commitment::parse_all(bytes).filter(|list| list.len() == self.tasks.len());
            all.insert(from, list.ok_or(SignError::Malformed { culprit: from })?);
        }
        let view = view_of(&all);
        let transcript = Transcript::new(&self.share, &self.tasks, &all)?;
        let own = transcript.sign(&self.share, nonces)?;
        let message: Vec<u8> = view.into_iter().chain(own.iter().flat_map(scalar_bytes)).collect();
        self.state = State::Signed { transcript, own, view };
        Ok(Step::Share(self.to_all(&message)))
    }

    fn aggregate(
        &self,
        transcript: &Transcript,
        own: &Shares,
        view: &View,
        received: &Received<'_>,
    ) -> Result<Step, SignError> {
        let mut theirs = BTreeMap::new();
        for (&from, bytes) in received {
            let (their_view, shares) = bytes.split_first_chunk().ok_or(SignError::Malformed { culprit: from })?;
            if their_view != view {
                return Err(SignError::Equivocation { with: from });
            }
            theirs.insert(from, transcript.parse_shares(from, shares)?);
        }
        let signatures = transcript.aggregate(own, &theirs)?;
        Ok(Step::Done(self.tasks.iter().map(|task| task.position).zip(signatures).collect()))
    }

    fn to_all(&self, message: &[u8]) -> PerPeer {
        self.peers.iter().map(|peer| (*peer, vec![message.to_vec()])).collect()
    }
}

impl Batch for SchnorrBatch {
    fn start(&mut self) -> Result<PerPeer, SignError> {
        Ok(self.to_all(&Commitment::concat(&self.commitments)))
    }

    fn step(&mut self, received: &Received<'_>) -> Result<Step, Stop> {
        let step = match std::mem::replace(&mut self.state, State::Over) {
            State::Committed(nonces) => self.sign(nonces, received),
            State::Signed { transcript, own, view } => self.aggregate(&transcript, &own, &view, received),
            State::Over => Err(SignError::own("a round out of order")),
        };
        Ok(step?)
    }

    #[cfg(test)]
    fn copy(&self) -> Box<dyn Batch> {
        Box::new(self.clone())
    }
}

pub(super) fn view_of(all: &Commitments) -> View {
    let flat: Vec<Vec<u8>> =
        all.iter().map(|(party, list)| [&[party.get()][..], &Commitment::concat(list)].concat()).collect();
    let parts: Vec<&[u8]> = flat.iter().map(Vec::as_slice).collect();
    tagged_hash("keyless/signing/frost-view", &parts)
}
