//! ECDSA signing as protocol 13 members run it: [`LowR::Restart`](super::LowR::Restart).
//!
//! R is known before any share leaves. Items with a high R run phases 1 to 3 again with fresh nonces, which takes two more
//! messages each time, and the shares are sent once every R is low. The message that follows a phase 3 begins with a hash
//! of the points that its sender saw.

use std::collections::BTreeMap;

use super::ecdsa::{self, Item, Kept, Kept1, Kept2, Partial, Signer, View};
use super::error::Stop;
use super::{Batch, PerPeer, Received, SignError, Step};

/// An item needs more restarts with probability 2⁻⁶¹.
const MAX_RESTARTS: u8 = 60;
/// The most messages that a signer sends to each peer.
pub(super) const MAX_ROUNDS: u8 = ecdsa::ROUNDS + 2 * MAX_RESTARTS;

/// Named after the last phase that ran.
#[cfg_attr(test, derive(Clone))]
enum State {
    New,
    /// After a restart, with the view of the run before.
    Phase1(Kept<Kept1>, Option<View>),
    Phase2(Kept<Kept2>),
    Phase3(Vec<Item>, Vec<Partial>, View),
    Over,
}

/// All ECDSA items of one session.
#[cfg_attr(test, derive(Clone))]
pub(super) struct RestartBatch {
    signer: Signer,
    binding: [u8; 32],
    /// Items without a low R.
    open: Vec<Item>,
    /// Items with a low R, by position.
    ready: BTreeMap<usize, (Item, Partial)>,
    restarts: u8,
    state: State,
}

impl RestartBatch {
    pub fn new(signer: Signer, items: Vec<Item>, binding: &[u8; 32]) -> Self {
        Self { signer, binding: *binding, open: items, ready: BTreeMap::new(), restarts: 0, state: State::New }
    }

    fn phase1(&mut self, view: Option<View>) -> Result<PerPeer, SignError> {
        let (kept, messages) = self.signer.phase1(&self.open)?;
        self.state = State::Phase1(kept, view);
        Ok(messages)
    }

    fn phase2(&mut self, kept: Kept<Kept1>, received: &Received<'_>) -> Result<Step, Stop> {
        let (kept, messages) = self.signer.phase2(&self.open, kept, received)?;
        self.state = State::Phase2(kept);
        Ok(Step::Send(messages))
    }

    fn phase3(&mut self, kept: Kept<Kept2>, received: &Received<'_>) -> Result<Step, Stop> {
        let partials = self.signer.phase3(&self.open, kept, received)?;
        let view = ecdsa::view_of(&partials);
        for (item, partial) in std::mem::take(&mut self.open).into_iter().zip(partials) {
            if ecdsa::is_low(&partial.point) {
                self.ready.insert(item.position, (item, partial));
            } else {
                self.open.push(item);
            }
        }
        if !self.open.is_empty() {
            return Ok(Step::Send(ecdsa::with_view(&view, self.restart(view)?)));
        }
        let (items, partials): (Vec<Item>, Vec<Partial>) = std::mem::take(&mut self.ready).into_values().unzip();
        let messages = ecdsa::release(self.signer.peers(), &partials)?;
        self.state = State::Phase3(items, partials, view);
        Ok(Step::Share(ecdsa::with_view(&view, messages)))
    }

    fn restart(&mut self, view: View) -> Result<PerPeer, SignError> {
        self.restarts += 1;
        if self.restarts > MAX_RESTARTS {
            return Err(SignError::Unattributed("no low R was found".to_owned()));
        }
        self.open.iter_mut().for_each(|item| item.bind(&self.binding, self.restarts));
        self.phase1(Some(view))
    }
}

impl Batch for RestartBatch {
    fn start(&mut self) -> Result<PerPeer, SignError> {
        self.phase1(None)
    }

    fn step(&mut self, received: &Received<'_>) -> Result<Step, Stop> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Phase1(kept, None) => self.phase2(kept, received),
            State::Phase1(kept, Some(view)) => self.phase2(kept, &ecdsa::same_view(received, &view)?),
            State::Phase2(kept) => self.phase3(kept, received),
            State::Phase3(items, partials, view) => {
                Ok(Step::Done(ecdsa::combine(&items, &partials, &ecdsa::same_view(received, &view)?)?))
            }
            State::New | State::Over => Err(SignError::own("a round out of order").into()),
        }
    }

    fn checks_pair_secret_next(&self) -> bool {
        matches!(self.state, State::Phase1(..))
    }

    #[cfg(test)]
    fn copy(&self) -> Box<dyn Batch> {
        Box::new(self.clone())
    }
}
