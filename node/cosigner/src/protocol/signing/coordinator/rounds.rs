//! Multi-round signing: ECDSA signatures, and any others in the same request.
//!
//! Tries one signer set after another, each in its own session with new nonces. A member that stalls an attempt is
//! identified, either for a single silence or for the total time it has taken. A member's claims about other members
//! are believed only as far as they can be true.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tss_wallet::sign::Verdict;
use tss_wallet::{Epoch, MemberId, PartyIndex, SignError, SignItem, SignParams, Signature, SigningSession};

use crate::context::Core;
use crate::env::{Instant, entropy, sleep};
use crate::error::{Missing, QuorumError};
use crate::protocol::signing::authorize::{self, Allowed};
use crate::protocol::signing::coordinator::Request;
use crate::protocol::signing::coordinator::selection::{Failure, Fault, Field};
use crate::protocol::signing::pairs::Pairs;
use crate::protocol::signing::signer::{members_of, needs_ecdsa, note_failure, post, sign_items};
use crate::session::channel::{Heard, Link};
use crate::timeouts::{BUSY_BACKOFF, ECDSA_ATTEMPT, PER_ACTIVE_SESSION, SIGNING_SILENCE, SIGNING_SILENCE_PER_ITEM};
use crate::wire::Message;
use crate::wire::refusal::Refusal;

const MAX_PAUSES: u32 = 4;
/// The factor by which other members may be slower than this member at the same work.
const SLOWER: u32 = 3;

/// How long the signers may compute between two messages. The work is per signature and per other signer.
fn computing(items: usize, partners: usize) -> Duration {
    SIGNING_SILENCE_PER_ITEM * u32::try_from(items.saturating_mul(partners)).unwrap_or(u32::MAX)
}

/// The extra time that ECDSA signing gets, to allow for slow machines.
pub(crate) fn allowance(items: &[SignItem], threshold: u8) -> Duration {
    let partners = usize::from(threshold).saturating_sub(1);
    if needs_ecdsa(items) { computing(items.len(), partners) * MAX_PAUSES } else { Duration::ZERO }
}

/// Estimates how long the signers may compute between two messages. If this member's steps are slow, its machine is
/// slow or busy, and theirs may be too.
struct Pace {
    expected: Duration,
    own: Duration,
}

impl Pace {
    fn of(items: usize, partners: usize) -> Self {
        Self { expected: computing(items, partners), own: Duration::ZERO }
    }

    /// Runs and times one step of this member's own computation.
    fn time<T>(&mut self, step: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = step();
        self.own = self.own.max(began.elapsed());
        result
    }

    fn pause(&self) -> Duration {
        self.expected.max(self.own * SLOWER)
    }
}

impl Request<'_> {
    /// Makes one attempt with the currently preferred signers. Returns `None` if other signers should be tried.
    pub(crate) async fn one_set(
        &self,
        field: &mut Field,
        allowed: &Allowed,
    ) -> Result<Option<Vec<Signature>>, QuorumError> {
        let partners = self.choose(field)?;
        if Instant::now() >= self.deadline.get() {
            return Err(self.timed_out(field));
        }
        let began = Instant::now();
        let result = self.attempt(&partners, allowed, field).await;
        if let Err(Failure::Pair(..) | Failure::Set(_) | Failure::Silence(_)) = &result {
            self.holding.failures().note(&partners, Instant::now());
            self.make_up_for(began.elapsed());
        }
        match result {
            Ok(signatures) => {
                self.holding.failures().disprove(&partners, Instant::now());
                return Ok(Some(signatures));
            }
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::Pair(one, other)) => field.apart(one, other),
            Err(Failure::Set(why)) => {
                tracing::warn!(wallet = self.holding.name(), why, "attempt failed; trying other signers");
                field.set_failed(partners);
            }
            Err(Failure::Silence(why)) => {
                tracing::warn!(wallet = self.holding.name(), why, "attempt failed; trying other signers first");
                field.set_silent(partners);
            }
            Err(Failure::Members(members)) => {
                if members.iter().any(|(_, fault)| *fault == Fault::Busy) {
                    sleep(BUSY_BACKOFF).await;
                }
                for (missing, fault) in members {
                    tracing::warn!(wallet = self.holding.name(), %missing, "signer replaced");
                    field.leave_out(missing, fault);
                }
            }
        }
        Ok(None)
    }

    /// Runs one signing session with these partners.
    async fn attempt(
        &self,
        partners: &[MemberId],
        allowed: &Allowed,
        field: &Field,
    ) -> Result<Vec<Signature>, Failure> {
        let Self { core, holding, .. } = *self;
        let topic = core.peers.fresh_topic(holding.wallet(), holding.epoch());
        let mut signers: Vec<PartyIndex> = partners.iter().filter_map(|member| holding.index_of(member)).collect();
        signers.push(holding.me());
        signers.sort_unstable();
        let mut info = self.session_info(&topic);
        info.signers = members_of(holding, &signers);
        let inbox = core.sessions.open(info).map_err(|_| Failure::Final(QuorumError::Busy))?;
        let link = Link::new(&core.peers, topic, inbox, partners.iter().copied());
        let result = self.drive(&link, signers, allowed, field).await;
        if result.is_err() {
            link.send_all(0, &Message::Refuse(Refusal::Aborted("the attempt failed".to_owned())));
        }
        result
    }

    async fn drive(
        &self,
        link: &Link<'_>,
        signers: Vec<PartyIndex>,
        allowed: &Allowed,
        field: &Field,
    ) -> Result<Vec<Signature>, Failure> {
        let Self { core, holding, .. } = *self;
        let (topic, items) = (link.topic(), sign_items(&self.checked));
        let patience = self.deadline.get().saturating_duration_since(Instant::now());
        let asking = self.asking(Some(topic.session));
        let request = Message::Sign(self.sign_request(topic.session, &signers, patience));
        gone(core, link.send_all(0, &request))?;
        let mut pace = Pace::of(items.len(), link.others().len());
        let params = SignParams { session: topic.session, signers, items, banned: holding.bans() };
        let share = self.share().map_err(Failure::Final)?;
        let pairs = Pairs::of(core, holding, link, &params);
        let start = || pairs.check().and_then(|()| SigningSession::start(share, &params, &entropy::bytes()));
        let (mut session, outgoing) = pace.time(start).map_err(|error| self.fault(link, &error))?;
        link.progressed();
        gone(core, post(link, holding, outgoing))?;
        authorize::settle(holding).map_err(own_refusal)?;
        let began = Instant::now();
        let mut heard_at = began;
        let mut stuck: BTreeMap<MemberId, Vec<MemberId>> = BTreeMap::new();
        let mut moved = true;
        loop {
            if let Some(signatures) = session.finished() {
                authorize::signed(core, holding, &asking, allowed, &self.checked, &signatures);
                return Ok(signatures);
            }
            let waiting = members_of(holding, &session.waiting_for());
            link.note("signing", waiting.iter().copied());
            // Cap the total time, so that a member that keeps answering at the last moment still times out.
            let ends = || {
                let work = pace.pause() + PER_ACTIVE_SESSION * link.others_at_work();
                (heard_at + SIGNING_SILENCE + work)
                    .min(began + ECDSA_ATTEMPT + work * MAX_PAUSES)
                    .min(self.deadline.get())
            };
            // Messages that make no progress cannot extend the deadline, however many arrive.
            let heard = if moved || Instant::now() < ends() { link.next(ends()).await } else { Heard::Deadline };
            moved = false;
            // Another session that uses one of these pairs may have failed in the meantime.
            pairs.check().map_err(|error| self.fault(link, &error))?;
            match heard {
                Heard::Message(from, Message::Protocol(bodies)) => {
                    let Some(index) = holding.index_of(&from) else { continue };
                    for body in bodies {
                        match pace.time(|| pairs.receive(&mut session, index, &body.0)) {
                            Ok(outgoing) => {
                                if session.gives_share() {
                                    authorize::release(core, holding, allowed, &self.checked)
                                        .await
                                        .map_err(own_refusal)?;
                                    self.released.set(self.checked.txid.is_some());
                                }
                                if !outgoing.is_empty() {
                                    pairs.check().map_err(|error| self.fault(link, &error))?;
                                }
                                moved = true;
                                link.progressed();
                                gone(core, post(link, holding, outgoing))?;
                            }
                            Err(error) if error.verdict() == Verdict::Dropped => {
                                tracing::warn!(session = %topic.session, %from, %error, "message dropped");
                                // Skip the rest of the batch: an honest peer sends nothing more along with a dropped
                                // message.
                                break;
                            }
                            Err(error) => return Err(self.fault(link, &error)),
                        }
                    }
                    if moved {
                        self.agreed.borrow_mut().insert(index);
                        stuck.remove(&from);
                        heard_at = Instant::now();
                    }
                }
                Heard::Message(from, Message::Refuse(Refusal::Excluded(other))) => {
                    let other = u8::try_from(other).ok().and_then(|index| PartyIndex::new(index).ok());
                    let member = other.and_then(|party| holding.public().roster.member(party).copied());
                    let signs = |member: &MemberId| *member == core.me() || link.others().contains(member);
                    return Err(match member.filter(|member| *member != from && signs(member)) {
                        Some(member) => Failure::Pair(from, member),
                        None => refused(from, &Refusal::Malformed("refusal".to_owned())),
                    });
                }
                Heard::Message(from, Message::Refuse(Refusal::Failed(why))) if link.others().len() > 1 => {
                    return Err(Failure::Set(format!("{from}: {why}")));
                }
                Heard::Message(from, Message::Refuse(refusal)) => {
                    if let Some(taken) = self.taken(&refusal, from, began, field) {
                        return Err(Failure::Final(taken));
                    }
                    if let Refusal::OtherEpoch(theirs) = refusal {
                        holding.later().heard_of_epoch(Epoch(theirs));
                        self.other_epoch.note();
                    }
                    return Err(refused(from, &refusal));
                }
                Heard::Message(from, Message::Stuck(members)) => {
                    let vanished =
                        members.iter().find(|member| link.others().contains(member) && !core.peers.is_online(member));
                    if let Some(member) = vanished {
                        return Err(Failure::Members(vec![(core.peers.unreachable(*member), Fault::Gone)]));
                    }
                    stuck.insert(from, members);
                }
                Heard::Message(..) => {}
                Heard::Down(member) => {
                    return Err(Failure::Members(vec![(core.peers.unreachable(member), Fault::Gone)]));
                }
                Heard::Stop => return Err(Failure::Final(QuorumError::Stopped)),
                // More sessions are active than before, which has extended the deadline.
                Heard::Deadline if Instant::now() < ends() => {}
                Heard::Deadline => return Err(silent(core, &waiting, &stuck, link.others().len())),
            }
        }
    }

    fn fault(&self, link: &Link<'_>, error: &SignError) -> Failure {
        note_failure(self.core, self.holding, link.topic().session, error, || link.evidence());
        let culprit = error.culprit().and_then(|party| self.holding.public().roster.member(party).copied());
        Failure::of(error, culprit, self.core.me())
    }
}

fn refused(from: MemberId, refusal: &Refusal) -> Failure {
    Failure::Members(vec![(Missing::refused(from, refusal), Fault::of(refusal))])
}

fn own_refusal(refusal: Refusal) -> Failure {
    Failure::Final(QuorumError::OwnRefusal(refusal))
}

fn gone(core: &Core, unreachable: BTreeSet<MemberId>) -> Result<(), Failure> {
    if unreachable.is_empty() {
        return Ok(());
    }
    let missing = unreachable.into_iter().map(|member| (core.peers.unreachable(member), Fault::Gone));
    Err(Failure::Members(missing.collect()))
}

/// Attributes a timeout to the members that sent nothing. A member that reported whom it is waiting for is not blamed.
/// If all reported, no culprit can be identified, because a member may be silent toward just one other.
fn silent(core: &Core, waiting: &[MemberId], stuck: &BTreeMap<MemberId, Vec<MemberId>>, partners: usize) -> Failure {
    let silent: Vec<MemberId> = waiting.iter().filter(|member| !stuck.contains_key(member)).copied().collect();
    if silent.is_empty() && partners > 1 {
        return Failure::Silence("the signers wait for each other".to_owned());
    }
    let silent = if silent.is_empty() { waiting.to_vec() } else { silent };
    let missing = silent.into_iter().map(|member| {
        core.peers.suspect(member);
        (Missing::silent(member), Fault::Silent)
    });
    Failure::Members(missing.collect())
}

#[cfg(test)]
mod tests {
    use crate::timeouts::MAX_SIGNING_TIMEOUT;
    use tss_wallet::roster::MAX_MEMBERS;
    use tss_wallet::wallet::keychain::{AddressType, Branch, ChainId, KeyId};

    use super::*;
    use crate::protocol::signing::coordinator::CHUNK;
    use crate::timeouts::DEFAULT_SIGNING_TIMEOUT;

    fn items(address_type: AddressType) -> Vec<SignItem> {
        let chain = ChainId { address_type, branch: Branch::External };
        vec![SignItem { key: KeyId { chain, index: 0 }, message: [0; 32] }; CHUNK]
    }

    #[test]
    fn the_largest_ceremony_has_time_on_a_machine_that_takes_four_times_as_long() {
        let ecdsa = items(AddressType::Bech32);
        // The slowest times measured with `contrib/bench signing`; see tests/RESULTS.md.
        for (threshold, ms) in [(2, 1_897), (3, 5_849)] {
            assert!(allowance(&ecdsa, threshold) > Duration::from_millis(4 * ms), "{threshold}");
        }
        assert_eq!(allowance(&items(AddressType::Bech32m), 3), Duration::ZERO);
        let majority = (MAX_MEMBERS / 2 + 1) as u8;
        assert!(DEFAULT_SIGNING_TIMEOUT + allowance(&ecdsa, majority) < MAX_SIGNING_TIMEOUT, "the others wait as long");
    }

    #[test]
    fn where_this_member_computes_for_long_the_others_may_too() {
        let mut pace = Pace::of(2, 1);
        assert_eq!(pace.pause(), SIGNING_SILENCE_PER_ITEM * 2);
        let long = SIGNING_SILENCE_PER_ITEM * 2;
        let began = Instant::now();
        pace.time(|| {
            while began.elapsed() <= long * 2 {
                std::hint::spin_loop();
            }
        });
        pace.time(|| ());
        assert!(pace.pause() >= long * SLOWER);
    }
}
