//! Ceremonies that this member has aborted. A member that was offline at the time is notified when it reconnects, so
//! that it does not continue alone.

use std::collections::{BTreeSet, VecDeque};

use keyless_signer::wire::refusal::Refusal;
use parking_lot::Mutex;
use tss_wallet::MemberId;

use crate::env::Instant;
use crate::timeouts::ABORTED_CEREMONY_TTL;
use crate::wire::SessionHeader;

/// Maximum remembered aborts. The oldest with the same members is evicted, or else the oldest overall, so that a peer
/// cannot flush the list with failing requests.
const MAX_KEPT: usize = 64;

struct Ended {
    at: Instant,
    header: SessionHeader,
    others: BTreeSet<MemberId>,
    why: Refusal,
}

#[derive(Default)]
pub struct AbortedCeremonies(Mutex<VecDeque<Ended>>);

impl AbortedCeremonies {
    pub fn keep(&self, header: &SessionHeader, others: &BTreeSet<MemberId>, why: Refusal) {
        let mut ended = self.0.lock();
        if ended.len() >= MAX_KEPT {
            let alike = ended.iter().position(|one| one.others == *others);
            ended.remove(alike.unwrap_or(0));
        }
        ended.push_back(Ended { at: Instant::now(), header: *header, others: others.clone(), why });
    }

    /// Why a ceremony was aborted, for a member that repeats its request.
    pub fn why(&self, header: &SessionHeader, member: &MemberId) -> Option<Refusal> {
        self.with(member).into_iter().find(|(ended, _)| ended == header).map(|(_, why)| why)
    }

    /// The aborts that a reconnecting member may have missed.
    pub fn with(&self, member: &MemberId) -> Vec<(SessionHeader, Refusal)> {
        let mut ended = self.0.lock();
        ended.retain(|one| one.at.elapsed() < ABORTED_CEREMONY_TTL);
        let with_it = ended.iter().filter(|one| one.others.contains(member));
        with_it.map(|one| (one.header, one.why.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use tss_wallet::{Epoch, SessionId, WalletId};

    use super::*;

    #[test]
    fn whoever_asks_for_much_that_fails_hides_nothing_from_others() {
        let header =
            |number: u8| SessionHeader { wallet: WalletId([1; 32]), epoch: Epoch(0), session: SessionId([number; 32]) };
        let (given_up, [honest, byzantine]) = (AbortedCeremonies::default(), [2, 3].map(|id| MemberId([id; 32])));
        given_up.keep(&header(0), &[honest, byzantine].into(), Refusal::Busy);
        (1..=200).for_each(|number| given_up.keep(&header(number), &[byzantine].into(), Refusal::Locked));
        assert_eq!(given_up.why(&header(0), &honest), Some(Refusal::Busy));
        assert_eq!([1, 200].map(|number| given_up.why(&header(number), &byzantine)), [None, Some(Refusal::Locked)]);
        assert_eq!(given_up.why(&header(200), &honest), None);
    }
}
