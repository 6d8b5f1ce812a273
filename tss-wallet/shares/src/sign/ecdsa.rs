//! The ECDSA part of a session with a protocol 14 signer: the DKLs23 library in three messages, all items side by side.
//!
//! Core signs again until R is low, which keeps a signature within 71 bytes. A quorum's payments should cost and look the
//! same, so the signers re-randomize a high R before they release their shares ([`low_r`]). The shares carry a hash of the
//! points that their sender saw, so a signer that shows different points to different peers frames nobody.

mod decoy;
mod item;
mod low_r;
mod messages;
mod phases;
mod shares;

pub(super) use item::{Item, Kept1, Kept2};
pub(super) use low_r::is_low;
pub(super) use messages::{View, bytes_per_peer, same_view, with_view};
pub(super) use phases::{Kept, Signer};
pub(super) use shares::{Partial, combine, release, view_of};

use super::error::Stop;
use super::parallel::{self, Cost};
use super::{Batch, PerPeer, Received, SignError, Step};

/// Messages that a signer sends to each peer.
pub(super) const ROUNDS: u8 = 3;

/// Named after the last phase that ran.
#[cfg_attr(test, derive(Clone))]
enum State {
    New,
    Phase1(Kept<Kept1>),
    Phase2(Kept<Kept2>),
    Phase3(Vec<Partial>, View),
    Over,
}

/// All ECDSA items of one session.
#[cfg_attr(test, derive(Clone))]
pub(super) struct EcdsaBatch {
    signer: Signer,
    items: Vec<Item>,
    state: State,
}

impl EcdsaBatch {
    pub fn new(signer: Signer, items: Vec<Item>) -> Self {
        Self { signer, items, state: State::New }
    }
}

impl Batch for EcdsaBatch {
    fn start(&mut self) -> Result<PerPeer, SignError> {
        let (kept, messages) = self.signer.phase1(&self.items)?;
        self.state = State::Phase1(kept);
        Ok(messages)
    }

    fn step(&mut self, received: &Received<'_>) -> Result<Step, Stop> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Phase1(kept) => {
                let (kept, messages) = self.signer.phase2(&self.items, kept, received)?;
                self.state = State::Phase2(kept);
                Ok(Step::Send(messages))
            }
            State::Phase2(kept) => {
                let partials = self.signer.phase3(&self.items, kept, received)?;
                let lower = |(item, partial)| low_r::rerandomize(item, partial);
                let partials = parallel::try_map(Cost::Curve, self.items.iter().zip(partials), lower)?;
                let view = view_of(&partials);
                let messages = with_view(&view, release(self.signer.peers(), &partials)?);
                self.state = State::Phase3(partials, view);
                Ok(Step::Share(messages))
            }
            State::Phase3(partials, view) => {
                Ok(Step::Done(combine(&self.items, &partials, &same_view(received, &view)?)?))
            }
            State::New | State::Over => Err(SignError::own("a round out of order").into()),
        }
    }

    fn checks_pair_secret_next(&self) -> bool {
        matches!(self.state, State::Phase1(_))
    }

    #[cfg(test)]
    fn copy(&self) -> Box<dyn Batch> {
        Box::new(self.clone())
    }
}
